// Sends a record, and waits until it is stored.
#:package Ottla@*
using Ottla;

await using var producer = new Producer(args[0]);
var position = await producer.SendAsync("orders", new() { Key = "7", Value = "paid", Headers = [new("source", "shop"u8.ToArray())] });
Console.WriteLine($"stored at offset {position.Offset}");
