using System.Text;

namespace Ottla;

/// <summary>
/// A key or a value: a span that can also be null, which differs from empty. It converts from strings (as UTF-8), arrays,
/// spans and memory, and to a span.
/// </summary>
public readonly ref struct Bytes
{
    private readonly bool hasValue;

    private Bytes(ReadOnlySpan<byte> span)
    {
        Span = span;
        hasValue = true;
    }

    /// <summary>No key, or a tombstone.</summary>
    public static Bytes Null => default;

    /// <summary>The bytes. They are empty for null.</summary>
    public ReadOnlySpan<byte> Span { get; }

    /// <summary>Whether it is null.</summary>
    public bool IsNull => !hasValue;

    /// <summary>Copies the bytes.</summary>
    public byte[]? ToArray() => hasValue ? Span.ToArray() : null;

    /// <summary>Decodes the bytes as UTF-8.</summary>
    public override string? ToString() => hasValue ? Encoding.UTF8.GetString(Span) : null;

    /// <summary>Borrows a span.</summary>
    public static implicit operator Bytes(ReadOnlySpan<byte> bytes) => new(bytes);

    /// <summary>Borrows a span.</summary>
    public static implicit operator Bytes(Span<byte> bytes) => new(bytes);

    /// <summary>Borrows memory.</summary>
    public static implicit operator Bytes(ReadOnlyMemory<byte> bytes) => new(bytes.Span);

    /// <summary>Borrows an array.</summary>
    public static implicit operator Bytes(byte[]? bytes) => bytes is null ? default : new(bytes);

    /// <summary>Encodes a string as UTF-8.</summary>
    public static implicit operator Bytes(string? text) => text is null ? default : new(Encoding.UTF8.GetBytes(text));

    /// <summary>The bytes. They are empty for null.</summary>
    public static implicit operator ReadOnlySpan<byte>(Bytes bytes) => bytes.Span;

    internal static unsafe Bytes At(nint first, nint length) => first == 0 ? default : new(new ReadOnlySpan<byte>((void*)first, (int)length));
}

/// <summary>A record header. A null value differs from an empty one.</summary>
public readonly record struct Header(string Name, byte[]? Value);

/// <summary>A record to produce. The producer copies it before the send method returns.</summary>
public readonly ref struct Message
{
    /// <summary>The key, which selects the partition as in Kafka's Java client.</summary>
    public Bytes Key { get; init; }

    /// <summary>The value. The default, null, is a tombstone.</summary>
    public Bytes Value { get; init; }

    /// <summary>The headers.</summary>
    public IReadOnlyList<Header>? Headers { get; init; }

    /// <summary>Milliseconds since the epoch. The default is now.</summary>
    public long? Timestamp { get; init; }

    /// <summary>Overrides the partitioner.</summary>
    public int? Partition { get; init; }

    internal delegate nint Use<T>(T state, in Native.Message message, out nint output);

    /// <summary>Calls a native function while the message is pinned.</summary>
    internal unsafe nint Pin<T>(T state, Use<T> use, out nint output)
    {
        using var arguments = Headers is { Count: > 0 } ? new Arguments() : null;
        var headers = arguments is null ? 0 : CopyHeaders(Headers!, arguments);
        var (timestamp, partition) = (Timestamp ?? 0, Partition ?? 0);
        // An empty span pins to a null pointer, which C would read as a null value.
        var empty = (nint)(&partition);
        fixed (byte* key = Key.Span, value = Value.Span)
        {
            var message = new Native.Message(sizeof(Native.Message),
                Key.IsNull ? 0 : key == null ? empty : (nint)key, Key.Span.Length,
                Value.IsNull ? 0 : value == null ? empty : (nint)value, Value.Span.Length,
                headers, Headers?.Count ?? 0, Timestamp is null ? 0 : (nint)(&timestamp), Partition is null ? 0 : (nint)(&partition));
            return use(state, message, out output);
        }
    }

    private static nint CopyHeaders(IReadOnlyList<Header> headers, Arguments arguments) =>
        arguments.Array<Native.Header>([.. headers.Select(header => new Native.Header(
            arguments.Text(header.Name), header.Value is null ? 0 : arguments.Array<byte>(header.Value), header.Value?.Length ?? 0))]);
}
