"""The child process of a Python function. process.rs describes the requests and the responses."""

import datetime
import decimal
import fcntl
import io
import linecache
import numbers
import os
import signal
import socket
import struct
import sys
import textwrap
import threading
import traceback
import types
from collections.abc import Callable, Mapping
from typing import Any

DATA, RAISED, TEMPORARY = b"D", b"R", b"T"
HEAD = struct.Struct(">cI")
# An error becomes a record of the error topic, and a part of the query's status.
MAX_SUMMARY, MAX_TRACEBACK = 1000, 2000

Converter = Callable[[Any], Any]


class TemporaryError(Exception):
    """A function raises this if no row is the cause of its failure. A worker then retries."""


class ResultError(Exception):
    """A result does not match the declaration."""


class Log(io.TextIOBase):
    """Writes lines to standard error, with the function's name and without the control characters of records."""

    def __init__(self, name: str) -> None:
        self.prefix = f"function {name}: "
        self.unfinished = ""

    def write(self, text: str) -> int:
        *lines, self.unfinished = (self.unfinished + text).split("\n")
        for line in lines:
            printable = "".join(it if it.isprintable() else ascii(it)[1:-1] for it in line)
            os.write(2, f"{self.prefix}{printable}\n".encode())
        return len(text)

    def flush(self) -> None:
        if self.unfinished:
            self.write("\n")

    def fileno(self) -> int:
        return 2


def end_with_parent() -> None:
    """Kills the process group once the parent's end of standard input closes."""
    pipe = os.dup(0)
    # On Linux the kernel sends the signal, so a function that holds the interpreter's lock cannot delay it.
    if set_signal := getattr(fcntl, "F_SETSIG", None):
        fcntl.fcntl(pipe, set_signal, signal.SIGKILL)
        fcntl.fcntl(pipe, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)

    def watch() -> None:
        os.read(pipe, 1)
        os.killpg(0, signal.SIGKILL)

    threading.Thread(target=watch, daemon=True).start()


def checked(expected: str, classes: tuple[type, ...], convert: Converter = lambda it: it) -> Converter:
    """Accepts None and instances of some classes. pyarrow alone would truncate a float, or take an int for a time."""
    def check(value: Any) -> Any:
        if value is None:
            return None
        if isinstance(value, classes):
            return convert(value)
        # These are the values of pyarrow and of NumPy.
        for method in "as_py", "tolist":
            if hasattr(value, method):
                return check(getattr(value, method)())
        raise ResultError(f"returned {type(value).__name__} instead of {expected}")

    return check


def plain_date(value: datetime.date) -> datetime.date:
    """A datetime is also a date, and pyarrow would drop its time."""
    if isinstance(value, datetime.datetime):
        raise ResultError("returned datetime instead of date")
    return value


def utc_time(value: datetime.time) -> datetime.time:
    """pyarrow would ignore the zone."""
    if value.tzinfo is not None and value.utcoffset() != datetime.timedelta():
        raise ResultError(f"returned a time in the zone {value.tzinfo}; convert it to UTC")
    return value


def struct_converter(fields: Mapping[str, Converter]) -> Converter:
    """Matches keys in any case, as SQL does. pyarrow would ignore the others."""
    folded = {name.upper(): name for name in fields}

    def convert(value: Mapping[Any, Any]) -> dict[str, Any]:
        result = {}
        for key, item in value.items():
            name = key if key in fields else folded.get(str(key).upper())
            if name is None:
                raise ResultError(f"returned the key {key!r}, but the STRUCT has the fields {', '.join(fields)}")
            result[name] = fields[name](item)
        return result

    return checked("dict", (Mapping,), convert)


def converter(wanted: Any) -> Converter:
    """Returns the check of the Python values for an Arrow type."""
    from pyarrow import types as kinds

    if kinds.is_struct(wanted):
        return struct_converter({field.name: converter(field.type) for field in wanted})
    if kinds.is_map(wanted):
        key, item = converter(wanted.key_type), converter(wanted.item_type)
        return checked("dict", (Mapping, list), lambda it: [(key(k), item(v)) for k, v in dict(it).items()])
    if kinds.is_list(wanted):
        element = converter(wanted.value_type)
        return checked("list", (list, tuple), lambda it: [element(each) for each in it])
    scalars = [
        (kinds.is_boolean, checked("bool", (bool,))),
        (kinds.is_integer, checked("int", (int, numbers.Integral), int)),
        (kinds.is_floating, checked("float", (float, numbers.Real, decimal.Decimal), float)),
        (kinds.is_decimal, checked("Decimal", (decimal.Decimal, int), decimal.Decimal)),
        (kinds.is_string, checked("str", (str,))),
        (kinds.is_binary, checked("bytes", (bytes, bytearray))),
        (kinds.is_date, checked("date", (datetime.date,), plain_date)),
        (kinds.is_time, checked("time", (datetime.time,), utc_time)),
        (kinds.is_timestamp, checked("datetime", (datetime.datetime,))),
    ]
    return next(check for is_kind, check in scalars if is_kind(wanted))


def load(name: str, source: str) -> Callable[..., Any]:
    """Runs the source as a module, and returns its function with this name, in any case."""
    file = f"<{name}>"
    source = textwrap.dedent(source)
    linecache.cache[file] = (len(source), None, source.splitlines(keepends=True), file)
    module = sys.modules["ottla_function"] = types.ModuleType("ottla_function")
    names = vars(module)
    names["TemporaryError"] = TemporaryError
    exec(compile(source, file, "exec"), names)
    for key in name.lower(), *names:
        if key.upper() == name and callable(names.get(key)):
            return names[key]
    raise ResultError(f"has no `def {name.lower()}(...)` in its source")


class Function:
    """A loaded function, which takes and returns Arrow IPC streams."""

    def __init__(self, request: bytes) -> None:
        import pyarrow

        self.arrow = pyarrow
        schema = pyarrow.ipc.open_stream(request).schema
        self.schema = schema.remove_metadata()
        self.returns = schema.field(0).type
        self.convert = converter(self.returns)
        self.is_per_row = schema.metadata[b"per_row"] == b"true"
        self.function = load(schema.metadata[b"name"].decode(), schema.metadata[b"source"].decode())

    def call(self, request: bytes) -> bytes:
        batch = self.arrow.ipc.open_stream(request).read_next_batch()
        if self.is_per_row:
            columns = [it.to_pylist(maps_as_pydicts="lossy") for it in batch.columns]
            rows = zip(*columns) if columns else [()] * batch.num_rows
            result = self.to_array([self.function(*row) for row in rows])
        else:
            result = self.to_array(self.function(*batch.columns))
        if len(result) != batch.num_rows:
            raise ResultError(f"returned a result of length {len(result)} for arguments of length {batch.num_rows}")
        result.validate(full=True)
        sink = self.arrow.BufferOutputStream()
        with self.arrow.ipc.new_stream(sink, self.schema) as writer:
            writer.write_batch(self.arrow.record_batch([result], schema=self.schema))
        return sink.getvalue().to_pybytes()

    def to_array(self, result: Any) -> Any:
        arrow, kinds = self.arrow, self.arrow.types
        if isinstance(result, (list, tuple)):
            return arrow.array([self.convert(it) for it in result], self.returns)
        if not isinstance(result, (arrow.Array, arrow.ChunkedArray)):
            # NumPy's arrays and pandas' series have this attribute.
            if getattr(result, "ndim", 0) != 1:
                raise ResultError(f"returned {type(result).__name__} instead of an array or a list; "
                                  "for one row at a time, add WITH (PER_ROW=true)")
            result = arrow.array(result)
        if isinstance(result, arrow.ChunkedArray):
            result = result.combine_chunks()
        if result.type == self.returns:
            return result
        if kinds.is_integer(result.type) and kinds.is_integer(self.returns):
            return result.cast(self.returns)
        return self.to_array(result.to_pylist())


def describe(name: str, error: BaseException) -> bytes:
    """The exception in one line, and then the frames of the function."""
    summary = f"{name} {error}" if isinstance(error, ResultError) else f"{name} raised {type(error).__name__}: {error}"
    own_file = describe.__code__.co_filename
    frames = [it for it in traceback.extract_tb(error.__traceback__) if it.filename != own_file]
    lines = "".join(traceback.format_list(frames))[-MAX_TRACEBACK:]
    return f"{summary[:MAX_SUMMARY]}\n{lines}".rstrip().encode(errors="backslashreplace")


def main() -> None:
    name = sys.argv[1]
    end_with_parent()
    channel = socket.socket(fileno=os.dup(1))
    requests = channel.makefile("rb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    log = sys.stdout = sys.stderr = Log(name)
    function = None
    while head := requests.read(HEAD.size):
        request = requests.read(HEAD.unpack(head)[1])
        kind, response = DATA, b""
        try:
            if function is None:
                function = Function(request)
            else:
                response = function.call(request)
        except (ImportError, TemporaryError) as error:
            kind, response = TEMPORARY, describe(name, error)
        except BaseException as error:
            kind, response = RAISED, describe(name, error)
        log.flush()
        channel.sendall(HEAD.pack(kind, len(response)) + response)


if __name__ == "__main__":
    main()
