"""Copies the orders of 900 cents or more that have arrived since the last run.

Arguments: the bootstrap servers, and a directory for the checkpoints.
"""

import sys

from pyspark.sql import SparkSession

servers, checkpoints = sys.argv[1:]
spark = SparkSession.builder.appName("large-orders").getOrCreate()

orders = (
    spark.readStream.format("kafka")
    .option("kafka.bootstrap.servers", servers)
    .option("kafka.isolation.level", "read_committed")
    .option("subscribe", "orders")
    .option("startingOffsets", "earliest")
    .option("maxOffsetsPerTrigger", 500)
    .load()
)
query = (
    orders.where("CAST(get_json_object(CAST(value AS STRING), '$.cents') AS INT) >= 900")
    .select("key", "value")
    .writeStream.format("kafka")
    .option("kafka.bootstrap.servers", servers)
    .option("topic", "large-orders")
    .option("checkpointLocation", checkpoints)
    .trigger(availableNow=True)  # without this, the query waits for more orders
    .start()
)
query.awaitTermination()
