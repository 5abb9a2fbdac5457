"""Creates and describes a topic, sets a group's offset, and prints its lag."""

import sys

import ottla

with ottla.Admin(sys.argv[1]) as admin:
    admin.create_topic("payments", partitions=3, configs={"retention.ms": 86_400_000})
    print("payments has", len(admin.describe_topic("payments").partitions), "partitions")

    admin.alter_group_offsets("audit", {("payments", 0): 0})
    for topic, partition, _, lag in admin.list_group_lag("audit"):
        print(f"{topic}-{partition} has a lag of {lag}")
