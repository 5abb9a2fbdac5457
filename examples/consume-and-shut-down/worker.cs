// Prints records until SIGTERM, and then commits them and leaves the group.
#:package Ottla@*
using System.Runtime.InteropServices;
using Ottla;

using var stopping = new CancellationTokenSource(); // in a BackgroundService, use stoppingToken
using var sigterm = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
{
    signal.Cancel = true;
    stopping.Cancel();
});

await using var consumer = new Consumer(args[0], new() { ["group.id"] = "billing" });
consumer.Subscribe("orders");
await foreach (var batch in consumer.Batches(stopping.Token))
    foreach (var record in batch)
        Console.WriteLine($"{record.Offset}: {record.Value.ToString()}");
