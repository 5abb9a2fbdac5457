namespace Ottla;

/// <summary>An open transaction. Disposing it without a commit aborts it.</summary>
public sealed class Transaction : IAsyncDisposable
{
    private readonly Producer producer;
    private readonly TransactionHandle handle;

    internal Transaction(Producer producer, TransactionHandle handle) => (this.producer, this.handle) = (producer, handle);

    /// <summary>Adds offsets to a transaction that has begun with a consumer. Each replaces an earlier one of its partition.</summary>
    public void SendOffsets(params IEnumerable<OffsetCommit> offsets)
    {
        using var arguments = new Arguments();
        var all = OffsetCommit.ToNative(offsets, arguments);
        Interop.Check(Native.ottla_transaction_send_offsets(handle, all, (nuint)all.Length));
    }

    /// <summary>
    /// Delivers the records and commits. After an exception, the transaction is aborted if the outcome is
    /// <see cref="Outcome.NotWritten"/>. After any other exception or a cancellation, it may still commit.
    /// </summary>
    /// <returns>False if the group has rebalanced. The transaction is then aborted and its batch is read again, so just continue.</returns>
    public async Task<bool> CommitAsync(CancellationToken token = default)
    {
        token.ThrowIfCancellationRequested();
        Interop.Check(Native.ottla_transaction_commit_start(handle, out var operation));
        return (await producer.Readiness.RunAsync(operation, token).ConfigureAwait(false)).Committed != 0;
    }

    /// <summary>Aborts, and waits until the coordinator has confirmed that. Even after an exception, the transaction never commits.</summary>
    public async Task AbortAsync(CancellationToken token = default)
    {
        token.ThrowIfCancellationRequested();
        Interop.Check(Native.ottla_transaction_abort_start(handle, out var operation));
        await producer.Readiness.RunAsync(operation, token).ConfigureAwait(false);
    }

    /// <summary>Aborts an open transaction in the background. The next transaction reports a failure of the abort.</summary>
    public ValueTask DisposeAsync()
    {
        handle.Dispose();
        return default;
    }
}
