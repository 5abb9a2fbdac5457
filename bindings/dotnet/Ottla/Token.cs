using System.Runtime.InteropServices;

namespace Ottla;

/// <summary>An OAuth token for SASL/OAUTHBEARER.</summary>
/// <param name="value">The token.</param>
/// <param name="expiresAt">Its expiry. A JWT does not need one.</param>
/// <param name="extensions">SASL extensions.</param>
public sealed class Token(string value, DateTimeOffset? expiresAt = null, IReadOnlyDictionary<string, string>? extensions = null)
{
    internal void Set(nint reply)
    {
        using var arguments = new Arguments();
        var expiresAtMs = expiresAt is { } at ? Math.Max(1, at.ToUnixTimeMilliseconds()) : 0;
        Interop.Check(Native.ottla_token_set(reply, Interop.Text(value), expiresAtMs, arguments.Settings(extensions), extensions?.Count ?? 0));
    }
}

/// <summary>The functions through which the native library calls a <see cref="Settings.TokenProvider"/>.</summary>
internal static unsafe class TokenCallback
{
    /// <summary>Adds a provider to the options. The native library releases it, even if the client cannot be created.</summary>
    public static Native.ClientOptions With(Native.ClientOptions options, Func<Task<Token>>? provider) => provider is null ? options : options with
    {
        TokenProvider = (nint)(delegate* unmanaged<nint, nint, void>)&Provide,
        TokenContext = GCHandle.ToIntPtr(GCHandle.Alloc(provider)),
        TokenRelease = (nint)(delegate* unmanaged<nint, void>)&Release,
    };

    /// <summary>Runs on a thread that does nothing else, so it may block.</summary>
    [UnmanagedCallersOnly]
    private static void Provide(nint context, nint reply)
    {
        try
        {
            ((Func<Task<Token>>)GCHandle.FromIntPtr(context).Target!)().GetAwaiter().GetResult().Set(reply);
        }
        catch (Exception error)
        {
            Native.ottla_token_fail(reply, $"{error.GetType().Name}: {error.Message}");
        }
    }

    [UnmanagedCallersOnly]
    private static void Release(nint context) => GCHandle.FromIntPtr(context).Free();
}
