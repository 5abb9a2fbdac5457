// Creates and describes a topic.
#:package Ottla@*
using Ottla;

await using var admin = new Admin(args[0]);
await admin.CreateTopicAsync("payments", partitions: 3);
var topic = await admin.RunAsync("describe_topic", new() { ["topic"] = "payments" });
Console.WriteLine($"payments has {topic!["partitions"]!.AsArray().Count} partitions");
