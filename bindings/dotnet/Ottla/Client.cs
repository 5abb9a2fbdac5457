using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;

namespace Ottla;

/// <summary>Two background threads that any number of clients can share. They end with the last of those clients.</summary>
public sealed class ClientRuntime : IDisposable
{
    internal readonly RuntimeHandle Handle;

    /// <summary>Starts the threads.</summary>
    public ClientRuntime() => Interop.Check(Native.ottla_runtime_new(out Handle));

    /// <summary>Releases the runtime. Its clients keep working.</summary>
    public void Dispose() => Handle.Dispose();
}

/// <summary>A client's settings, with Kafka's names: <c>new() { ["group.id"] = "billing" }</c>.</summary>
public sealed class Settings : Dictionary<string, string>
{
    /// <summary>The threads to share. By default, a client starts its own.</summary>
    public ClientRuntime? Runtime { get; init; }

    /// <summary>Whether the client prints no warnings to standard error.</summary>
    public bool Quiet { get; init; }

    /// <summary>Supplies the tokens for OAUTHBEARER. The client calls it at the start and before each token expires.</summary>
    public Func<Task<Token>>? TokenProvider { get; init; }
}

/// <summary>What a client is doing. The strings are for people and may change.</summary>
/// <param name="State">The state of the group membership or the transaction, or else <c>running</c>.</param>
/// <param name="Waiting">The reason the client as a whole is waiting, if it is.</param>
/// <param name="BufferedBytes">The bytes of unacknowledged or prefetched records.</param>
/// <param name="Partitions">A consumer's partitions, or a producer's partitions with unacknowledged records.</param>
public sealed record ClientStatus(string State, string? Waiting, long BufferedBytes, IReadOnlyList<PartitionStatus> Partitions);

/// <summary>The state of one partition, and the reason it is waiting, if it is.</summary>
public sealed record PartitionStatus(string Topic, int Partition, int? Leader, long BufferedRecords, long? Position, long? Lag, string? Waiting);

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
[JsonSerializable(typeof(ClientStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;

/// <summary>The base of <see cref="Producer"/>, <see cref="Consumer"/> and <see cref="Admin"/>. A client connects in the background.</summary>
public abstract class Client : IAsyncDisposable, IDisposable
{
    private static readonly TimeSpan DefaultCloseTimeout = TimeSpan.FromSeconds(30);
    private readonly Handle handle;
    private readonly Lock gate = new();
    /// <summary>Set for a rebalance handler that a close is running. It would deadlock if it waited for that close.</summary>
    private readonly AsyncLocal<bool> isInsideClose = new();
    /// <summary>Completes when all closes so far have ended, and never fails. It is null before the first one.</summary>
    private volatile Task? closes;

    private protected delegate nint Create<T>(string servers, in Native.ClientOptions options, out T handle);

    private protected Client(Handle handle, int fd, Action<nint> clear) => (this.handle, Readiness) = (handle, new(handle, fd, clear));

    internal Readiness Readiness { get; }

    private protected static unsafe T Open<T>(Create<T> create, string servers, Settings? settings, uint flags = 0)
    {
        using var arguments = new Arguments();
        var (runtime, isReferenced) = (settings?.Runtime?.Handle, false);
        try
        {
            runtime?.DangerousAddRef(ref isReferenced);
            var options = new Native.ClientOptions(sizeof(Native.ClientOptions), arguments.Settings(settings), settings?.Count ?? 0,
                runtime?.DangerousGetHandle() ?? 0, flags | (settings?.Quiet == true ? Native.Quiet : 0), 0, 0, 0);
            Interop.Check(create(Interop.Text(servers), TokenCallback.With(options, settings?.TokenProvider), out var created));
            return created;
        }
        finally
        {
            if (isReferenced) runtime!.DangerousRelease();
        }
    }

    private protected abstract nint ReadStatus(out JsonHandle json);

    private protected abstract nint ReadMetrics(out JsonHandle json);

    private protected abstract Task ShutDownAsync(TimeSpan timeout);

    /// <summary>What the client is doing, and why each partition is waiting.</summary>
    public ClientStatus Status()
    {
        Interop.Check(ReadStatus(out var json));
        return JsonSerializer.Deserialize(Interop.Read(json), StatusJson.Default.ClientStatus)!;
    }

    /// <summary>The counters and latencies since the client started, such as <c>records_sent</c>.</summary>
    public JsonObject Metrics()
    {
        Interop.Check(ReadMetrics(out var json));
        return JsonNode.Parse(Interop.Read(json))!.AsObject();
    }

    /// <summary>
    /// Closes the client within the timeout, 30 seconds by default. A producer delivers its records first, and throws if
    /// any has failed unobserved. A consumer runs its rebalance handler, commits its finished records and leaves its group.
    /// The timeout starts after the handler, and a concurrent close also waits for the handler.
    /// </summary>
    public Task CloseAsync(TimeSpan? timeout = null)
    {
        _ = Interop.Milliseconds(timeout ?? DefaultCloseTimeout);
        return isInsideClose.Value ? Task.CompletedTask : RunCloseAsync(timeout ?? DefaultCloseTimeout);
    }

    private async Task RunCloseAsync(TimeSpan timeout)
    {
        var ended = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (gate) closes = Task.WhenAll(closes ?? Task.CompletedTask, ended.Task);
        isInsideClose.Value = true;
        try
        {
            await ShutDownAsync(timeout).ConfigureAwait(false);
        }
        finally
        {
            ended.SetResult();
        }
    }

    /// <summary>Calls <see cref="CloseAsync"/>, or waits for the application's call, and frees the client even if that throws.</summary>
    public async ValueTask DisposeAsync()
    {
        try
        {
            if (closes is null) await CloseAsync().ConfigureAwait(false);
        }
        finally
        {
            var freed = FreeAsync();
            if (!isInsideClose.Value) await freed.ConfigureAwait(false);
        }

        async Task FreeAsync()
        {
            await closes!.ConfigureAwait(false);
            await Readiness.DisposeAsync().ConfigureAwait(false);
            handle.Dispose();
        }
    }

    /// <summary>Like <see cref="DisposeAsync"/>, but blocks.</summary>
    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();
}
