// Copies each order exactly once, until SIGTERM.
#:package Ottla@*
using System.Runtime.InteropServices;
using Ottla;

await using var consumer = new Consumer(args[0], new() { ["group.id"] = "billing" });
await using var producer = new Producer(args[0], new() { ["transactional.id"] = "billing-1" });
using var sigterm = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
{
    signal.Cancel = true;
    consumer.Stop();
});

consumer.Subscribe("orders");
await foreach (var batch in consumer.Batches())
{
    await using var transaction = await producer.BeginTransactionAsync(batch);
    foreach (var record in batch)
        await producer.EnqueueAsync("invoices", new() { Key = record.Key, Value = record.Value });
    await transaction.CommitAsync();
}
