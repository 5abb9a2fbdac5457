namespace Ottla;

/// <summary>One partition of a topic.</summary>
public readonly record struct TopicPartition(string Topic, int Partition);

/// <summary>A place in a partition from which to read.</summary>
public readonly record struct Start
{
    private readonly int kind;
    private readonly long at;

    private Start(int kind, long at = 0) => (this.kind, this.at) = (kind, at);

    /// <summary>The group's committed offset, or else <c>auto.offset.reset</c>.</summary>
    public static Start Committed => default;

    /// <summary>The log start offset.</summary>
    public static Start Earliest => new(1);

    /// <summary>The end of the log.</summary>
    public static Start Latest => new(2);

    /// <summary>This offset.</summary>
    public static Start Offset(long offset) => new(3, offset);

    /// <summary>The first record at or after this time, in milliseconds since the epoch, or else the end.</summary>
    public static Start Timestamp(long ms) => new(4, ms);

    internal Native.PartitionStart Of(TopicPartition partition, Arguments arguments) => new(arguments.Text(partition.Topic), partition.Partition, kind, at);
}

/// <summary>How a consumer's assignment changes.</summary>
public enum RebalanceKind
{
    /// <summary>The consumer now owns the partitions. It has returned none of their records yet.</summary>
    Assigned = 1,
    /// <summary>The consumer gives the partitions up when the handler returns. Until then, it can commit for them.</summary>
    Revoked = 2,
    /// <summary>Another member may already own the partitions. It is too late to commit.</summary>
    Lost = 3,
}

/// <summary>A change of a consumer's assignment.</summary>
public sealed record Rebalance(RebalanceKind Kind, IReadOnlyList<TopicPartition> Partitions)
{
    internal static unsafe Rebalance? Of(BatchHandle batch)
    {
        var change = Native.ottla_batch_rebalance(batch);
        if (change == null) return null;
        var partitions = new ReadOnlySpan<Native.Assigned>((void*)change->Partitions, (int)change->PartitionCount).ToArray();
        return new(change->Kind, [.. partitions.Select(it => new TopicPartition(Interop.Read(it.Topic), it.Partition))]);
    }
}

/// <summary>The offset of the next record to read, and a string that the coordinator stores with it.</summary>
public readonly record struct OffsetCommit(TopicPartition Partition, long Offset, string Metadata = "")
{
    internal static Native.OffsetCommit[] ToNative(IEnumerable<OffsetCommit> offsets, Arguments arguments) =>
        [.. offsets.Select(it => new Native.OffsetCommit(arguments.Text(it.Partition.Topic), it.Partition.Partition, it.Offset, arguments.Text(it.Metadata)))];
}
