// Starts a Kafka broker in this process, and prints its address.
#:package Ottla@*
using Ottla;

using var broker = new Broker();
Console.WriteLine($"bootstrap.servers={broker.BootstrapServers}");
