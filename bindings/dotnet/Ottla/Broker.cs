namespace Ottla;

/// <summary>A Kafka broker in this process, for tests. It works with any Kafka client. Its methods block.</summary>
public sealed unsafe class Broker : IDisposable
{
    private readonly BrokerHandle handle;

    /// <summary>Starts a broker on a free port of 127.0.0.1. It accepts clients when this returns.</summary>
    /// <param name="settings">Broker settings, with Kafka's names.</param>
    /// <param name="nodes">The number of nodes, at most 9.</param>
    /// <param name="directory">The data directory. By default the data is kept in memory.</param>
    public Broker(IReadOnlyDictionary<string, string>? settings = null, int nodes = 1, string? directory = null)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(nodes);
        using var arguments = new Arguments();
        var options = new Native.BrokerOptions(sizeof(Native.BrokerOptions), directory is null ? 0 : arguments.Text(directory),
            Listen: 0, Topics: 0, TopicCount: 0, arguments.Settings(settings), settings?.Count ?? 0, nodes);
        Interop.Check(Native.ottla_new(options, out handle));
        BootstrapServers = Interop.Read(Native.ottla_bootstrap(handle));
        ConsoleUrl = Url(Native.ottla_console_url(handle));
        SchemaRegistryUrl = Url(Native.ottla_schema_registry_url(handle));
        HttpUrl = Url(Native.ottla_http_url(handle));

        static string? Url(nint text) => text == 0 ? null : Interop.Read(text);
    }

    /// <summary>The value for <c>bootstrap.servers</c>.</summary>
    public string BootstrapServers { get; }

    /// <summary>The URL of the web console, if the settings have <c>console</c>, such as <c>127.0.0.1:0</c>.</summary>
    public string? ConsoleUrl { get; }

    /// <summary>The URL of the Schema Registry, if the settings have <c>schema-registry</c>, such as <c>127.0.0.1:0</c>.</summary>
    public string? SchemaRegistryUrl { get; }

    /// <summary>The URL of the HTTP API, if the settings have <c>http</c>, such as <c>127.0.0.1:0</c>.</summary>
    public string? HttpUrl { get; }

    /// <summary>Creates a topic.</summary>
    public void CreateTopic(string topic, int partitions = 1) => Interop.Check(Native.ottla_create_topic(handle, Interop.Text(topic), partitions, null, 0));

    /// <summary>Shuts down cleanly, and keeps the data and the port for <see cref="Start"/>.</summary>
    public void Stop() => Interop.Check(Native.ottla_stop(handle));

    /// <summary>Stops as if the process had been killed.</summary>
    public void Crash() => Interop.Check(Native.ottla_crash(handle));

    /// <summary>Restarts after <see cref="Stop"/> or <see cref="Crash"/>.</summary>
    public void Start() => Interop.Check(Native.ottla_start(handle));

    /// <summary>Stops responding, but keeps the connections open.</summary>
    public void Pause() => Interop.Check(Native.ottla_pause(handle));

    /// <summary>Continues after <see cref="Pause"/>.</summary>
    public void Resume() => Interop.Check(Native.ottla_resume(handle));

    /// <summary>Resets the broker between tests. <c>ottla_reset</c> in ottla.h describes what it removes.</summary>
    public void Reset() => Interop.Check(Native.ottla_reset(handle));

    /// <summary>Shuts down for good.</summary>
    public void Dispose() => handle.Dispose();
}
