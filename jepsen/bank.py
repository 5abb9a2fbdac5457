"""A bank: each transaction takes an amount from one account and gives it to another, which is a partition each.

In: how to reach the cluster. Out: every record and the end of every transaction.
"""

import random
import time
from dataclasses import dataclass

from confluent_kafka import KafkaError, KafkaException, Message

from .clients import BANK, PARTITIONS, PATIENCE_SECONDS, Shared
from .history import COMMITTED, OK, UNKNOWN, Transaction, Write
from .transactions import TransactionalClient


@dataclass(slots=True)
class Sent:
    """A record of the transaction that is open."""

    number: int
    partition: int
    value: str
    began: float
    outcome: str = UNKNOWN
    offset: int = -1

    def told(self, error: KafkaError | None, message: Message) -> None:
        offset = message.offset()
        if not error:
            self.outcome, self.offset = OK, -1 if offset is None else offset


class Teller(TransactionalClient):
    def __init__(self, name: str, run: Shared) -> None:
        super().__init__(name, run)
        self.draw = random.Random(name)
        self.sent = self.transactions = 0

    def turn(self) -> None:
        # Whoever could not even begin does not try again at once.
        self.stopping.wait(0.02 if self.transfer(abort=self.draw.random() < 0.2) else 0.5)

    def transfer(self, abort: bool) -> str:
        """One transaction; how it ended, or nothing when it could not begin."""
        number, began = self.transactions, self.clock()
        if not self.begin():
            return ""
        assert self.producer
        self.transactions += 1
        amount, accounts = self.draw.randrange(1, 100), self.draw.sample(range(PARTITIONS), 2)
        sent = []
        for account, change in zip(accounts, (-amount, amount)):
            sent.append(Sent(self.sent, account, f"{self.name}.{self.sent} {change:+}", self.clock()))
            self.sent += 1
        try:
            for one in sent:
                self.producer.produce(BANK, one.value, partition=one.partition, on_delivery=one.told)
            outcome = self.end(abort)
        except KafkaException as error:
            outcome = self.recover(error.args[0])
        for one in sent:
            self.recorder.note(Write(self.name, one.number, f"{BANK}-{one.partition}", one.value, one.began, self.clock(), one.outcome,
                                     one.offset, number))
        self.recorder.note(Transaction(self.name, number, began, self.clock(), outcome))
        return outcome

    def close(self) -> None:
        limit = time.monotonic() + PATIENCE_SECONDS
        while self.transfer(abort=False) != COMMITTED:
            if time.monotonic() > limit:
                self.surprise(f"cannot commit a transaction {PATIENCE_SECONDS} seconds after the last fault")
                return
            time.sleep(0.1)
