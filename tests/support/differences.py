"""Where our answers differ from Apache Kafka's on purpose.

In: the broker this run is about. Out: the error codes a test may see.
"""

import brokers

# what: (Apache Kafka 4.3.1, ours, why ours is another)
DIFFERENCES = {
    "Metadata with neither id nor name": ({-1}, {42, 100}, "Kafka's handler fails on it; a refusal names the fault"),
    "Metadata that creates a topic": ({3}, {0, 3}, "some clients do not ask again; 3 where it takes longer than a second"),
    "Produce null records": ({None}, {87}, "Kafka's handler fails and no answer ever comes; a client would hang"),
    "Produce unknown codec": ({-1}, {76, 87}, "an unknown codec is the client's fault, not an unknown server error"),
    "the batch after a rejected one": ({0}, {3}, "if it were stored, librdkafka would report the rejected one as delivered"),
    "a torn batch behind a whole one": ({0}, {0, 87}, "Kafka drops the torn part without a word"),
    "an unknown operation on a config": ({-1}, {42}, "Kafka's controller fails on it; a refusal names the fault"),
    "an unknown config of a broker": ({0}, {42}, "no plugin could read it here, so it is a mistake"),
    "more partitions for __consumer_offsets": ({0}, {44}, "committed offsets are found by their number: they would all be lost"),
}


def answers(what):
    return DIFFERENCES[what][0 if brokers.APACHE else 1]
