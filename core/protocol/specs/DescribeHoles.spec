request DescribeHolesRequest
key 24001
listeners broker
versions 0
flexible 0+

Topics []DescribeHolesTopic 0+
  Name string 0+
  Partitions []DescribeHolesPartition 0+
    PartitionIndex int32 0+

response DescribeHolesResponse
key 24001
versions 0
flexible 0+

ThrottleTimeMs int32 0+
Topics []DescribeHolesTopicResult 0+
  Name string 0+
  Partitions []DescribeHolesPartitionResult 0+
    PartitionIndex int32 0+
    ErrorCode int16 0+
    HasFailed bool 0+
    AwaitsReplicas bool 0+
    HasUnconfirmedEnd bool 0+
    AcceptsLoss bool 0+
    Holes []DescribedHole 0+
      StartOffset int64 0+
      EndOffset int64 0+
    Transactions []DescribedTransaction 0+
      ProducerId int64 0+
      ProducerEpoch int16 0+
      FirstOffset int64 0+
      LastTimestamp int64 0+
      IsOutcomeRejected bool 0+
