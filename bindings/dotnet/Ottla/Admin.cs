using System.Text.Json.Nodes;

namespace Ottla;

/// <summary>Manages topics, configs, groups, reassignments and transactions. Any thread may use it.</summary>
public sealed class Admin : Client
{
    private readonly AdminHandle handle;

    /// <summary>Creates an admin client for <paramref name="servers"/>, a comma-separated list of <c>HOST:PORT</c>.</summary>
    public Admin(string servers, Settings? settings = null) : this(Open<AdminHandle>(Native.ottla_admin_new, servers, settings)) { }

    private Admin(AdminHandle handle) : base(handle, Native.ottla_admin_fd(handle), Native.ottla_admin_clear_fd) => this.handle = handle;

    /// <summary>Runs an operation, with retries for up to <c>default.api.timeout.ms</c>. It continues after a cancellation.</summary>
    /// <param name="name">Such as <c>describe_group</c>. The exception for an unknown name lists all names.</param>
    /// <param name="arguments">Its fields, such as <c>new() { ["group"] = "billing" }</c>.</param>
    /// <param name="token">Cancels the wait.</param>
    public async Task<JsonNode?> RunAsync(string name, JsonObject? arguments = null, CancellationToken token = default)
    {
        token.ThrowIfCancellationRequested();
        Interop.Check(Native.ottla_admin_run_start(handle, Interop.Text(name), arguments?.ToJsonString() ?? "{}", out var operation));
        var result = await Readiness.RunAsync(operation, token).ConfigureAwait(false);
        return JsonNode.Parse(Interop.Read(Interop.Own<JsonHandle>(result.Json)));
    }

    /// <summary>Creates a topic with the broker's default replication factor.</summary>
    public Task CreateTopicAsync(string topic, int partitions, IReadOnlyDictionary<string, string>? configs = null, CancellationToken token = default)
    {
        var all = new JsonObject(configs?.Select(it => KeyValuePair.Create(it.Key, (JsonNode?)it.Value)) ?? []);
        return RunAsync("create_topic", new() { ["topic"] = topic, ["partitions"] = partitions, ["configs"] = all }, token);
    }

    /// <summary>Deletes a topic.</summary>
    public Task DeleteTopicAsync(string topic, CancellationToken token = default) => RunAsync("delete_topic", new() { ["topic"] = topic }, token);

    /// <summary>The names of the topics.</summary>
    public async Task<IReadOnlyList<string>> ListTopicsAsync(CancellationToken token = default) =>
        [.. (await RunAsync("list_topics", null, token).ConfigureAwait(false))!.AsArray().Select(it => (string)it!["name"]!)];

    private protected override nint ReadStatus(out JsonHandle json) => Native.ottla_admin_status(handle, out json);

    private protected override nint ReadMetrics(out JsonHandle json) => Native.ottla_admin_metrics(handle, out json);

    private protected override Task ShutDownAsync(TimeSpan timeout) =>
        Native.ottla_admin_close(handle) is not 0 and var error ? Task.FromException(OttlaException.Take(error)) : Task.CompletedTask;
}
