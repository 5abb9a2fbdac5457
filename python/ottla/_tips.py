"""Makes the error for one of confluent-kafka's methods name its counterpart here."""

from typing import NoReturn

from ottla._ottla import Batch, ConsumerRecord, KafkaError
from ottla.admin import BaseAdmin
from ottla.consumer import BaseConsumer
from ottla.producer import BaseProducer

_TRANSACTION = "use `with producer.transaction(batch):`, which begins, commits and aborts"
_TOPICS = "call Admin.list_topics() or Admin.describe_topic(topic)"
_ALL_CLIENTS = {
    "cluster_id": "call Admin.describe_cluster()",
    "set_sasl_credentials": "create a client with the new password, or pass a token_provider for OAuth",
}
_TIPS: dict[type, dict[str, str]] = {
    BaseProducer: {
        **_ALL_CLIENTS,
        "produce": "call send(topic, value, key=key, on_delivery=callback)",
        "produce_batch": "call send for each record; the producer batches them",
        "poll": "remove the call; delivery callbacks run without it, and flush() waits for them",
        "purge": "call close(0), which fails the remaining records",
        "list_topics": _TOPICS,
        "init_transactions": "remove the call; the first producer.transaction() does that",
        **dict.fromkeys(("begin_transaction", "send_offsets_to_transaction", "commit_transaction", "abort_transaction"), _TRANSACTION),
    },
    BaseConsumer: {
        **_ALL_CLIENTS,
        "consume": "call poll(timeout, max_records=count)",
        "store_offsets": "call mark_done(record) for every record",
        "get_watermark_offsets": "call watermarks((topic, partition))",
        "offsets_for_times": "call seek((topic, partition), datetime) or Admin.list_offsets",
        "list_topics": _TOPICS,
        "memberid": "read member_id",
        "unassign": "call assign([])",
        "consumer_group_metadata": "pass the batch or the consumer to producer.transaction",
        **dict.fromkeys(("incremental_assign", "incremental_unassign"), "remove the call; the consumer applies each rebalance itself"),
    },
    BaseAdmin: {
        **_ALL_CLIENTS,
        "list_consumer_groups": "call list_groups",
        "describe_consumer_groups": "call describe_group",
        "delete_consumer_groups": "call delete_group",
        "list_consumer_group_offsets": "call list_group_offsets",
        "alter_consumer_group_offsets": "call alter_group_offsets",
        "incremental_alter_configs": "call alter_configs",
        "describe_acls": "call list_acls",
        "describe_user_scram_credentials": "call list_scram_credentials",
        "alter_user_scram_credentials": "call set_scram_password or delete_scram_credential",
        "poll": "remove the call; each operation returns its result",
    },
    Batch: dict.fromkeys(
        ("error", "value", "key", "topic", "partition", "offset", "headers", "timestamp"),
        "poll returns a batch and raises its errors; write `for record in batch:`, and read record.value without parentheses",
    ),
    ConsumerRecord: {
        "error": "remove the check, because a poll raises its errors; read record.value and record.key without parentheses",
        "deserialized_key": "read record.key, which the consumer's key_deserializer has converted",
        "deserialized_value": "read record.value, which the consumer's value_deserializer has converted",
        "latency": "call the producer's metrics()",
        "leader_epoch": "remove the call; the consumer tracks leader epochs itself",
        **dict.fromkeys(("set_error", "set_headers", "set_key", "set_topic", "set_value"), "construct another ConsumerRecord(topic, value)"),
    },
    KafkaError: {
        "name": "read error.code, which is Kafka's name of the error",
        "retriable": 'check error.recovery == "retry"',
        "txn_requires_abort": 'check error.recovery == "abort"',
        "fatal": 'check error.recovery == "fatal"',
        "str": "call str(error)",
    },
}


class _Tip:
    """An attribute that is missing. Unlike `__getattr__`, it does not slow down the access to the others."""

    def __init__(self, name: str, advice: str) -> None:
        self._name, self._advice = name, advice

    def __get__(self, instance: object, owner: type) -> NoReturn:
        raise AttributeError(f"{owner.__name__!r} object has no attribute {self._name!r}, unlike in confluent-kafka: {self._advice}")


def install() -> None:
    for cls, tips in _TIPS.items():
        for name, advice in tips.items():
            setattr(cls, name, _Tip(name, advice))
