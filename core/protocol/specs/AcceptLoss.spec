request AcceptLossRequest
key 24002
listeners broker
versions 0
flexible 0+

Topics []AcceptLossTopic 0+
  Name string 0+
  Partitions []AcceptLossPartition 0+
    PartitionIndex int32 0+
    Transactions []AcceptLossTransaction 0+
      FirstOffset int64 0+
      Outcome int8 0+

response AcceptLossResponse
key 24002
versions 0
flexible 0+

ThrottleTimeMs int32 0+
Topics []AcceptLossTopicResult 0+
  Name string 0+
  Partitions []AcceptLossPartitionResult 0+
    PartitionIndex int32 0+
    ErrorCode int16 0+
