request DescribeCorruptionRequest
key 24003
listeners broker
versions 0
flexible 0+

response DescribeCorruptionResponse
key 24003
versions 0
flexible 0+

ThrottleTimeMs int32 0+
ErrorCode int16 0+
Replicas []CorruptReplica 0+
  Topic string 0+
  PartitionIndex int32 0+
  State int8 0+
  Reason string 0+
