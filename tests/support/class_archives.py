"""Archives the classes that Apache Kafka's broker and tools load (the JVM's class data sharing): a start then costs 40 % less, and the tests make hundreds.

In: the jars. Out: two archives beside them, which jvm.py hands to every JVM. `./test` runs this when the jars are new.
"""

import tempfile
from pathlib import Path

from brokers import Apache
from clients import Tools
from jvm import JARS, QUICK, archive


def dumping(of_brokers: bool) -> tuple[str, ...]:
    """The flags of a JVM that writes its archive when it ends."""
    archive(JARS, of_brokers).unlink(missing_ok=True)
    return (*QUICK, f"-XX:ArchiveClassesAtExit={archive(JARS, of_brokers)}", "-Xlog:cds*=off")


def exercise(directory: Path) -> None:
    kafka = Apache(directory)
    kafka.format()
    kafka.flags = dumping(of_brokers=True)
    kafka.start(pause=0.2)
    tools, at = Tools(directory, dumping(of_brokers=False)), ("--bootstrap-server", kafka.address, "--topic", "letters")
    tools("TopicCommand", *at, "--create")
    tools("VerifiableProducer", *at, "--max-messages", 1)
    tools("consumer.ConsoleConsumer", *at, "--from-beginning", "--max-messages", 1)
    tools("DumpLogSegments", "--files", next(kafka.data.glob("letters-0/*.log")), "--print-data-log")
    tools.process.communicate()
    kafka.stop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as made:
        exercise(Path(made))
