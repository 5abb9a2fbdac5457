"""How a program of Apache Kafka's is started: its jars, and a JVM that is quick to start.

In: what `./test` has put into .cache/. Out: a command line.
"""

from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ROOT / "tests" / "java"
JARS = ROOT / ".cache" / "kafka-4.3.1"
OLDEST_JARS = ROOT / ".cache" / "kafka-3.9.1"
ZOOKEEPER_JARS = ROOT / ".cache" / "kafka-2.4.1"
NEWEST_JARS = ROOT / ".cache" / "kafka-4.4.0"

# Whoever measures gives the JVM other flags.
QUICK = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
OF_BROKERS = ("kafka.Kafka", "kafka.tools.StorageTool")


def archive(jars: Path, of_brokers: bool) -> Path:
    """Classes that are parsed and verified already: see class_archives.py."""
    return jars.with_name(f"{jars.name}-{'broker' if of_brokers else 'tools'}.jsa")


def java(main: str | Path, *arguments: object, flags: Sequence[str] = QUICK, jars: Path = JARS) -> list[str]:
    """`main`: a class, or a file of tests/java."""
    classes = archive(jars, main in OF_BROKERS)
    if flags == QUICK and classes.exists():
        # The JVM does without an archive that another JVM has made, and would say so among the program's output.
        flags = (*flags, f"-XX:SharedArchiveFile={classes}", "-Xlog:cds*=off")
    return ["java", *flags, f"-Dlog4j2.configurationFile={SOURCES / 'log4j2.properties'}", "-cp", f"{jars}/*", str(main), *map(str, arguments)]
