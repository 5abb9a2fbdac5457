request DescribeLogEndsRequest
key 24004
listeners broker
versions 0
flexible 0+

ReplicaId int32 0+
Topics []DescribeLogEndsTopic 0+
  TopicId uuid 0+
  Partitions []DescribeLogEndsPartition 0+
    PartitionIndex int32 0+
    CurrentLeaderEpoch int32 0+
    LogStartOffset int64 0+

response DescribeLogEndsResponse
key 24004
versions 0
flexible 0+

Topics []DescribeLogEndsTopicResult 0+
  TopicId uuid 0+
  Partitions []DescribeLogEndsPartitionResult 0+
    PartitionIndex int32 0+
    ErrorCode int16 0+
    LogStartOffset int64 0+ = -1
    HighWatermark int64 0+ = -1
    LogEndOffset int64 0+ = -1
    LastEpoch int32 0+ = -1
    UnconfirmedFrom int64 0+ = -1
    PartnersEpoch int32 0+ = -1
    PartnersFrom int64 0+ = -1
    Partners []int32 0+
