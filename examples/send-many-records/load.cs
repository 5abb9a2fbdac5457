// Sends each line of standard input, without waiting for each record.
#:package Ottla@*
using Ottla;

await using var producer = new Producer(args[0], new() { ["compression.type"] = "lz4" });
while (await Console.In.ReadLineAsync() is { } line)
    await producer.EnqueueAsync("events", new() { Value = line });
await producer.CloseAsync(TimeSpan.FromSeconds(30)); // throws unless every record is stored
