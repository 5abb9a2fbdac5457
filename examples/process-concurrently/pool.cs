// Processes up to 16 records at once, and marks each one as done.
#:package Ottla@*
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Ottla;

// Without the second setting, the loop would finish the records that tasks still process.
await using var consumer = new Consumer(args[0], new() { ["group.id"] = "billing", ["enable.auto.offset.store"] = "false" });
using var sigterm = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
{
    signal.Cancel = true;
    consumer.Stop();
});

async IAsyncEnumerable<(TopicPartition Partition, long Offset, string? Value)> Jobs([EnumeratorCancellation] CancellationToken token = default)
{
    await foreach (var batch in consumer.Batches(token))
        foreach (var record in batch) // copies, because the loop frees the batch
            yield return (new(record.Topic, record.Partition), record.Offset, record.Value.ToString());
}

consumer.Subscribe("orders");
await Parallel.ForEachAsync(Jobs(), new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (job, _) =>
{
    await Console.Out.WriteLineAsync(job.Value);
    consumer.MarkDone(job.Partition, job.Offset);
});
