"""The blocking producer, and the parts that it shares with the asyncio one."""

from collections.abc import Callable
from typing import Any, Self

from ottla import _arguments as check
from ottla import _ottla, _runtime, schemas
from ottla._ottla import Batch
from ottla._settings import Settings
from ottla.values import ArrowTable, ClientSetting, ClientSettings, Data, Duration, Servers, Status

Serializer = Callable[[Any], Data | None] | schemas.Serializer


class BaseProducer(_ottla.Producer):
    """The methods that never wait."""

    _is_async = False

    def __init__(
        self,
        servers: Servers | None = None,
        settings: ClientSettings | None = None,
        *,
        key_serializer: Serializer | None = None,
        value_serializer: Serializer | None = None,
        **keywords: ClientSetting,
    ) -> None:
        for name, serializer in ("key_serializer", key_serializer), ("value_serializer", value_serializer):
            if not (serializer is None or isinstance(serializer, schemas.Serializer) or callable(serializer)):
                check.reject(name, "a function or the result of registry.serializer()", serializer)
        self._serializers = key_serializer, value_serializer
        self._serializes = self._serializers != (None, None)
        self._tried: dict[str, list[schemas.Pending]] = {}
        """The requests for schemas that `try_send` has started, by topic."""
        self._settings = Settings(servers, settings, keywords)
        self._open()

    def status(self) -> Status:
        """Returns what the producer is doing, and why each partition is waiting."""
        return _runtime.status(self._status())

    def _open(self) -> None:
        with self._settings.starting(self._is_async) as settings:
            self._start(_runtime.current(), settings, self._serializes)
        self._lifetime = _runtime.Lifetime(self, self._close(_runtime.HURRIED_CLOSE_SECONDS))
        _runtime.flush_at_worker_exit(self)

    def _restart(self) -> None:
        """The native class calls this in a forked child. A transactional producer would fence its parent."""
        is_transactional = any(name.replace("_", ".") == "transactional.id" and value for name, value in self._settings.pairs)
        with _runtime.lock:
            if self._lifetime.is_inherited and not self._lifetime.is_closed and not is_transactional:
                self._open()

    def _start_serializing(self, topic: str, key: object, value: object) -> list[object]:
        """Returns the serialized key and value. One whose schema is not cached is a `Pending`."""
        results = [key, value]
        for index, serializer in enumerate(self._serializers):
            if serializer is not None and (it := results[index]) is not None:
                results[index] = serializer._start(topic, it, index == 0) if isinstance(serializer, schemas.Serializer) else serializer(it)
        return results

    def _serialize(self, topic: str, key: object, value: object) -> tuple[object, object]:
        """The native `send` calls this if there is a serializer."""
        key, value = self._start_serializing(topic, key, value)
        return key.wait() if isinstance(key, schemas.Pending) else key, value.wait() if isinstance(value, schemas.Pending) else value

    def _try_serialize(self, topic: str, key: object, value: object) -> tuple[object, object]:
        """The same for `try_send`, which reports the failure of a request that an earlier call has started."""
        for earlier in self._tried.pop(topic, ()):
            if earlier.load.has_ended:
                earlier.load.result()
        key, value = self._start_serializing(topic, key, value)
        if pending := [it for it in (key, value) if isinstance(it, schemas.Pending)]:
            self._tried[topic] = pending
            raise _runtime.transient("full", f"cannot send to {topic} yet: the producer is waiting for the Schema Registry")
        return key, value

    @staticmethod
    def _rows(table: ArrowTable, **columns: str | None) -> _ottla.ArrowRows:
        if not hasattr(table, "__arrow_c_stream__"):
            check.reject("table", "a table with __arrow_c_stream__, such as a Polars or pandas DataFrame", table)
        names = [check.optional_string(role, columns[role]) for role in ("value", "key", "headers", "timestamp", "partition")]
        return _ottla.ArrowRows(table.__arrow_c_stream__(), names)


class Producer(_ottla.BlockingProducer, BaseProducer):
    """Sends records. By default, an acknowledged record is stored once, in the order of the calls. Any thread may use it.

    :param servers: ``"HOST:PORT,HOST:PORT"``, a list of addresses, a `Broker` or a `Cluster`.
    :param settings: settings with Kafka's names, such as ``{"linger.ms": 5}``.
    :param key_serializer: converts each key except ``None`` to `bytes` or a `str`. It is a function or a `ottla.Serializer`.
    :param value_serializer: the same for values, such as `json.dumps`.
    :param keywords: settings with underscores, such as ``linger_ms=5``. ``token_provider`` is a function that returns an OAuth token.
    """

    def send_arrow(
        self,
        topic: str,
        table: ArrowTable,
        *,
        value: str | None = "value",
        key: str | None = None,
        headers: str | None = None,
        timestamp: str | None = None,
        partition: str | None = None,
    ) -> int:
        """Sends a record for each row and returns their number. The keywords name columns. `flush` reports failures."""
        topic, total = check.string("topic", topic), 0
        rows = self._rows(table, value=value, key=key, headers=headers, timestamp=timestamp, partition=partition)
        while count := self._send_rows(topic, rows).wait():
            total += count
        return total

    def flush(self, timeout: Duration | None = None) -> None:
        """Waits for all records sent so far. Raises if any has failed whose `Delivery` has not reported that."""
        self._flush(check.optional_timeout(timeout)).wait()

    def transaction(self, batch: Batch[Any, Any] | None = None) -> "Transaction":
        """Returns a transaction for a ``with`` block. It also commits the offsets of `batch`."""
        return Transaction(self, batch)

    def close(self, timeout: Duration = _runtime.CLOSE_SECONDS) -> None:
        """Delivers the remaining records and aborts an open transaction. It returns by the timeout, and raises as `flush` does."""
        seconds = check.timeout(timeout)
        if self._lifetime.needs_close:
            with self._lifetime:
                self._close(seconds).wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with _runtime.Cleanup("close the producer", error) as timeout:
            self.close(timeout)


class BaseTransaction:
    """The state of a transaction."""

    committed = False
    """Whether it is known to have committed. After a ``with`` block that raised nothing, ``False`` means a rebalance or `abort`."""

    def __init__(self, producer: BaseProducer, batch: Batch[Any, Any] | None) -> None:
        if batch is not None and not isinstance(batch, Batch):
            check.reject("batch", "a Batch from a consumer's batches() or poll()", batch)
        self._producer, self._batch = producer, batch
        self._native: _ottla.Transaction | None = None

    def _begin(self) -> _ottla.Call[_ottla.Transaction]:
        if self._native is not None:
            raise RuntimeError("the transaction has already begun: call producer.transaction() for another one")
        return self._producer._begin(self._batch)

    def _begun(self) -> _ottla.Transaction:
        if self._native is None:
            raise RuntimeError("the transaction has not begun: use it in a with block, or call producer.transaction().begin()")
        return self._native

    def _remains_open(self, error: BaseException | None) -> bool:
        """Starts an abort after Ctrl-C or a cancellation, which must not wait for the broker."""
        if self._begun().is_open and not isinstance(error, Exception | None):
            self._begun().abort().cancel()
        return self._begun().is_open


class Transaction(BaseTransaction):
    """Contains all records that the producer sends until it ends.

    A ``with`` block commits it, or aborts it after an exception. Unless it commits, the consumer
    returns the records of its batch again.
    """

    def begin(self) -> Self:
        """Begins the transaction without a ``with`` block."""
        self._native = self._begin().wait()
        return self

    def commit(self) -> bool:
        """Delivers the records and commits. Returns ``False`` if a rebalance has aborted the transaction."""
        self.committed = self._begun().commit().wait()
        return self.committed

    def abort(self) -> None:
        """Aborts the transaction and rewinds the consumer."""
        self._begun().abort().wait()

    def __enter__(self) -> Self:
        return self.begin()

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if not self._remains_open(error):
            return
        if error is None:
            self.commit()
        else:
            with _runtime.Cleanup("confirm the abort of the transaction", error):
                self.abort()
