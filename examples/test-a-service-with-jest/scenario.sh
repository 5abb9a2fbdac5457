need_node
need jest
KAFKAJS_NO_PARTITIONER_WARNING=1 jest --verbose
