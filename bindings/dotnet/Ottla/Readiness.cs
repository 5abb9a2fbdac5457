// Turns a client's descriptor into tasks. The runtime's socket engine watches it, so waiting takes no thread.
using System.Net.Sockets;
using System.Runtime.CompilerServices;

namespace Ottla;

internal sealed class Readiness(Handle client, int fd, Action<nint> clear) : IAsyncDisposable
{
    private readonly Socket socket = new(new SafeSocketHandle(fd, ownsHandle: false));
    private readonly CancellationTokenSource disposal = new();
    private readonly Lock gate = new();
    private Task wake = Task.CompletedTask;

    /// <summary>Calls <paramref name="isDone"/> now and after every wake, until it returns true.</summary>
    public async ValueTask UntilAsync(Func<bool> isDone, CancellationToken token)
    {
        if (isDone()) return;
        while (true)
        {
            // Taking the task before the check means that no wake after the check can be missed.
            var next = NextWake();
            if (isDone()) return;
            ObjectDisposedException.ThrowIf(next is null, typeof(Client));
            await next.WaitAsync(token).ConfigureAwait(false);
            await YieldAsync();
            token.ThrowIfCancellationRequested();
        }
    }

    /// <summary>Waits for an operation, and frees it.</summary>
    public async Task<Native.Result> RunAsync(OperationHandle operation, CancellationToken token)
    {
        using (operation)
        {
            await UntilAsync(() => Native.ottla_operation_is_done(operation), token).ConfigureAwait(false);
            Interop.Check(Native.ottla_operation_result(operation, out var result));
            return result;
        }
    }

    /// <summary>A wake resumes its waiters on one thread, so a caller that blocks there would hold up the others.</summary>
    private static ConfiguredTaskAwaitable YieldAsync() => Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);

    private Task? NextWake()
    {
        lock (gate) return disposal.IsCancellationRequested ? null : wake.IsCompleted ? wake = WatchAsync() : wake;
    }

    private async Task WatchAsync()
    {
        // The reference keeps the descriptor open, so that its number is not reused while it is watched.
        var isReferenced = false;
        try
        {
            client.DangerousAddRef(ref isReferenced);
            await socket.ReceiveAsync(Memory<byte>.Empty, disposal.Token).ConfigureAwait(false);
            clear(client.DangerousGetHandle());
        }
        catch (Exception) when (disposal.IsCancellationRequested)
        {
            // The waiters check once more, and then throw ObjectDisposedException.
        }
        finally
        {
            if (isReferenced) client.DangerousRelease();
        }
    }

    /// <summary>Completes when the watch has released the client's handle.</summary>
    public async ValueTask DisposeAsync()
    {
        // The asynchronous form keeps the waiters' continuations out of the lock.
        lock (gate) _ = disposal.CancelAsync();
        socket.Dispose();
        await wake.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await YieldAsync();
    }
}
