need spark-submit
download_jars
start_node
ottla topic create orders large-orders --partitions 3

orders() { seq -f '{"cents":%g}' "$1" "$2"; }
run_job() {
    echo "Running the Spark job."
    SPARK_LOCAL_IP=127.0.0.1 spark-submit --master 'local[2]' --driver-class-path "$classpath" \
        --conf spark.ui.enabled=false --conf spark.log.level=ERROR --conf "spark.sql.warehouse.dir=$work/warehouse" \
        large_orders.py "$OTTLA_BOOTSTRAP" "$work/checkpoints"
}

orders 1 1000 | ottla produce orders
run_job
expect "the output has the large orders" "$(orders 900 1000)" "$(records large-orders | sort -t : -k 2n)"

orders 1001 1100 | ottla produce orders
run_job
expect "the second run adds only the new ones" "$(orders 900 1100)" "$(records large-orders | sort -t : -k 2n)"
