"""The transactional producer that the bank and the offset committers share."""

import time

from confluent_kafka import KafkaError, KafkaException, Producer

from .clients import PATIENCE_SECONDS, Client, Shared
from .history import ABORTED, COMMITTED, UNKNOWN

# The timeout of one call to the client library.
CALL_SECONDS = 5


class TransactionalClient(Client):
    """A client that uses its name as its transactional id."""

    def __init__(self, name: str, run: Shared) -> None:
        super().__init__(name, run)
        self.transactional_id = name
        self.producer: Producer | None = None

    def begin(self) -> bool:
        """Begins a transaction, with a new producer if necessary. Returns False if that failed."""
        try:
            if self.producer is None:
                self.producer = Producer({**self.options, "transactional.id": self.transactional_id,
                                          "transaction.timeout.ms": 10_000, "linger.ms": 0})
                self.producer.init_transactions(CALL_SECONDS)
            self.producer.begin_transaction()
        except KafkaException:
            self.producer = None
        return self.producer is not None

    def end(self, abort: bool) -> str:
        """Commits or aborts the transaction, and returns its outcome."""
        assert self.producer
        limit = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                if abort:
                    self.producer.abort_transaction(CALL_SECONDS)
                    return ABORTED
                self.producer.commit_transaction(CALL_SECONDS)
                return COMMITTED
            except KafkaException as error:
                # Repeating the call resumes the operation that is in progress.
                if not error.args[0].retriable() or time.monotonic() > limit:
                    raise

    def recover(self, error: KafkaError) -> str:
        """Handles an error in a transaction, and returns the transaction's outcome."""
        if error.txn_requires_abort():
            try:
                return self.end(abort=True)
            except KafkaException:
                pass
        # The next producer fences this one, which completes or aborts the open transaction.
        self.producer = None
        return UNKNOWN
