"""``ottla chaos`` as a function. docs/chaos.md is its manual."""

import json
import math
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple, Self, get_args

from ottla import _arguments, _ottla
from ottla.values import Duration, Guarantee

_UINT32_MAX = 2**32 - 1


class ChaosRecord(NamedTuple):
    """An input record that shows a violation."""

    id: str
    input: str
    """Its position, such as ``orders-1@40``."""
    outputs: tuple[str, ...]
    """The positions of its outputs. A stored row is ``stored``."""
    description: str
    """One sentence with the other fields."""


class ChaosViolation(NamedTuple):
    """A failed run, with the smallest plan that was found for it. A file is missing only if it could not be written."""

    kind: Literal["lost", "duplicated", "reordered", "aborted", "stuck", "wrong-value", "check-failed"]
    records: tuple[ChaosRecord, ...]
    faults: tuple[str, ...]
    """A description of each fault of the plan. It is empty if the service fails without any."""
    attempts: int
    """How often the plan has run."""
    failures: int
    """How many of those runs failed."""
    cause: str | None
    """The cause, if the service's requests show it."""
    fix: str | None
    """The usual fix for that cause."""
    plan: Path | None
    """The file to pass as ``plan`` to run the same faults again."""
    timeline: Path | None
    """An HTML page with the requests and the faults."""
    log: Path | None
    """The service's standard output and error."""
    repeat: str | None
    """The shell command that runs the plan again."""


class ChaosWarning(NamedTuple):
    """Risky behavior of the service, or a gap in the test. ``name`` is stable, such as ``acks``."""

    name: str
    message: str


class ChaosReport(NamedTuple):
    """The result of `chaos`."""

    verdict: Literal["passed", "violated", "undecided"]
    summary: str
    """The result in one sentence, or the reason that the test is undecided."""
    violation: ChaosViolation | None
    """The details, if the verdict is ``"violated"``."""
    warnings: tuple[ChaosWarning, ...]
    """Risks that the test saw, whatever the verdict is."""
    runs: int
    faults: int
    """The number of injected faults."""
    seconds: float
    seed: int
    text: str
    """The text that ``ottla chaos`` prints. `str` returns it too."""

    @property
    def passed(self) -> bool:
        """Whether the verdict is ``"passed"``."""
        return self.verdict == "passed"

    def __str__(self) -> str:
        return self.text


class ChaosError(AssertionError):
    """The verdict of `chaos` is not ``"passed"``. The message is the report's text."""

    # Tracebacks show this name.
    __module__ = "ottla"

    report: ChaosReport

    def __init__(self, report: ChaosReport) -> None:
        super().__init__(report.text)
        self.report = report

    def __reduce__(self) -> tuple[type[Self], tuple[ChaosReport], dict[str, Any]]:
        return type(self), (self.report,), self.__dict__


class ChaosViolationError(ChaosError):
    """The `ChaosError` of a service that violated an expectation."""

    __module__ = "ottla"


class ChaosUndecidedError(ChaosError):
    """The `ChaosError` of a test that could not decide, for example because the service never connected."""

    __module__ = "ottla"


def chaos(
    command: Sequence[str | os.PathLike[str]],
    *,
    input: str | Sequence[str] | None = None,
    feed: str | None = None,
    output: str | Sequence[str] = (),
    expect: Guarantee | Sequence[Guarantee] = (),
    records: str | os.PathLike[str] | None = None,
    schema: str | os.PathLike[str] | None = None,
    id: str | None = None,
    output_id: str | None = None,
    outputs_per_input: int | None = None,
    transactional_input: bool = False,
    partitions: int | None = None,
    instances: int | None = None,
    stored: str | None = None,
    check_command: str | None = None,
    ignore_field: str | Sequence[str] = (),
    inject: str | Sequence[str] = (),
    dependency: str | Sequence[str] = (),
    scram_password: str | None = None,
    setup: str | None = None,
    jobs: int | None = None,
    keep_going: bool = False,
    skip: str | Sequence[str] = (),
    accept: str | Sequence[str] = (),
    config: str | os.PathLike[str] | None = None,
    junit: str | os.PathLike[str] | None = None,
    time: Duration | None = None,
    patience: Duration | None = None,
    outage: Duration | None = None,
    seed: int | None = None,
    plan: str | os.PathLike[str] | None = None,
    report_dir: str | os.PathLike[str] | None = None,
    env: Mapping[str, str | os.PathLike[str]] | None = None,
    progress: Callable[[str], object] | None = None,
    check: bool = True,
) -> ChaosReport:
    """Runs a service under faults, and checks it for lost and duplicated records, as ``ottla chaos`` does.

    An exception from `progress` or from a signal handler, such as `KeyboardInterrupt`, cancels the test. It is raised
    once the service's processes have ended.

    :param command: the service's program and arguments. It finds the cluster in ``KAFKA_BOOTSTRAP_SERVERS``.
    :param input: the topics that the service reads. It is required, unless `plan` names it or there is a `feed`.
    :param feed: a shell command that gives the record on its standard input to the service, and exits with 0 once the service has accepted it.
    :param output: the topics that the service writes.
    :param expect: the guarantees to check. The default is ``"at-least-once"``.
    :param records: a file with one JSON value or record per line. By default, the input is generated.
    :param schema: an ``.avsc``, ``.proto`` or ``.json`` schema that encodes the input's values.
    :param id: where an input has its id: ``value.FIELD``, ``key.FIELD``, ``header.NAME``, ``value`` or ``key``. The default is ``value.id``.
    :param output_id: where an output has the id of its input, if not in the same place.
    :param outputs_per_input: the number of outputs of each input. By default, a run without faults shows it.
    :param transactional_input: writes the input in transactions, and aborts every tenth record.
    :param partitions: the number of partitions of each topic. The default is 3.
    :param instances: the most instances that run at a time. The default is 2.
    :param stored: a shell command that prints the input's id for each row that the service has stored.
    :param check_command: the shell command of ``--check``. It runs after each fault, and exits with 0 if the results are correct.
    :param ignore_field: the fields of the outputs that are not compared, such as ``value.total``.
    :param inject: more faults: ``"repeat"``, ``"malformed"`` and ``"registry"``.
    :param dependency: databases and HTTP servers to make fail, each as ``NAME=ADDRESS``. The service gets a proxy's address in that variable.
    :param scram_password: the password with which the service logs in, if it uses SCRAM.
    :param setup: a shell command to run before each run, for example to empty a database.
    :param jobs: the most runs at a time. The default is 4 to 6, or 1 if runs may share state.
    :param keep_going: reports every violation, not only the first.
    :param skip: the faults to leave out, each as words such as ``"kill EndTxn"``.
    :param accept: the faults whose violations are reported, but do not fail the test.
    :param config: a TOML file with the lists ``skip`` and ``accept``.
    :param junit: where to write the result as JUnit XML.
    :param time: the longest that the test takes. By default, it takes as long as its faults need, up to 900 seconds.
    :param patience: how long the service may make no progress. The default is 65 seconds.
    :param outage: the length of the longest outage. The default is 33 seconds.
    :param seed: the seed of the random faults.
    :param plan: runs only the faults of this file, which an earlier violation has written.
    :param report_dir: where to write the plan, timeline and log of a violation. The default is ``ottla-chaos``.
    :param env: more environment variables for the service and the shell commands.
    :param progress: receives a line about each run and each fault, on the calling thread.
    :param check: with ``False``, the report is returned whatever its verdict is.
    :raises ChaosViolationError: a run violated an expectation.
    :raises ChaosUndecidedError: the test could not decide.
    """
    # pytest would otherwise print this function above the report.
    __tracebackhide__ = True
    options = {
        "command": _command(command),
        "input": None if input is None else ",".join(_one_or_more("input", input)),
        "feed": _arguments.optional_string("feed", feed),
        "output": _one_or_more("output", output),
        "expect": _guarantees(expect),
        "records": _arguments.path("records", records),
        "schema": _arguments.path("schema", schema),
        "id": _arguments.optional_string("id", id),
        "output_id": _arguments.optional_string("output_id", output_id),
        "outputs_per_input": _arguments.optional_integer("outputs_per_input", outputs_per_input, 1),
        "transactional_input": _arguments.boolean("transactional_input", transactional_input),
        "partitions": _arguments.optional_integer("partitions", partitions, 1),
        "instances": _arguments.optional_integer("instances", instances, 1),
        "stored": _arguments.optional_string("stored", stored),
        "check": _arguments.optional_string("check_command", check_command),
        "ignore_field": _one_or_more("ignore_field", ignore_field),
        "inject": _one_or_more("inject", inject),
        "dependency": _one_or_more("dependency", dependency),
        "scram_password": _arguments.optional_string("scram_password", scram_password),
        "setup": _arguments.optional_string("setup", setup),
        "jobs": _arguments.optional_integer("jobs", jobs, 1),
        "keep_going": _arguments.boolean("keep_going", keep_going),
        "skip": _one_or_more("skip", skip),
        "accept": _one_or_more("accept", accept),
        "config": _arguments.path("config", config),
        "junit": _arguments.path("junit", junit),
        "time": _duration("time", time),
        "patience": _duration("patience", patience),
        "outage": _duration("outage", outage),
        "seed": _arguments.optional_integer("seed", seed, 0, _UINT32_MAX),
        "plan": _arguments.path("plan", plan),
        "report_dir": _arguments.path("report_dir", report_dir),
        "env": _environment(env),
    }
    _arguments.optional_function("progress", progress)
    _arguments.boolean("check", check)
    report = _report(json.loads(_ottla.chaos(json.dumps(options), progress)))
    if report.passed or not check:
        return report
    raise ChaosViolationError(report) if report.verdict == "violated" else ChaosUndecidedError(report)


def _word(name: str, value: object) -> str:
    word = _arguments.path(name, value)
    return _arguments.reject(name, "a str or a path", value) if word is None else word


def _command(value: object) -> list[str]:
    expected = "a list of the program and its arguments"
    if isinstance(value, str):
        _arguments.reject("command", expected, value)
    return [_word("each item in command", it) for it in _arguments.items("command", value, expected)]


def _one_or_more(name: str, value: object) -> list[str]:
    return [value] if isinstance(value, str) else _arguments.strings(name, value)


def _guarantees(value: object) -> list[str]:
    guarantees = _one_or_more("expect", value)
    known = get_args(Guarantee)
    for guarantee in guarantees:
        if guarantee not in known:
            raise ValueError(f"expect must be one of {', '.join(map(repr, known))}, or a list of them, not {guarantee!r}")
    return guarantees


def _duration(name: str, value: object) -> float | None:
    if value is None:
        return None
    seconds = _arguments.seconds(name, value)
    if not 0 <= seconds < math.inf:
        raise ValueError(f"{name} must be finite and at least 0 seconds, not {seconds}")
    return seconds


def _environment(value: object) -> dict[str, str]:
    if value is None:
        return {}
    if not isinstance(value, Mapping):
        _arguments.reject("env", "a mapping of names to values", value)
    return {_arguments.string("each name in env", name): _word(f"env[{name!r}]", it) for name, it in value.items()}


def _report(fields: dict[str, Any]) -> ChaosReport:
    if fields["violation"] is not None:
        fields["violation"] = _violation(fields["violation"])
    # Programs may unpack these tuples, so they cannot gain fields. The text has every violation.
    del fields["violations"]
    fields["warnings"] = tuple(ChaosWarning(**it) for it in fields["warnings"])
    return ChaosReport(**fields)


def _violation(fields: dict[str, Any]) -> ChaosViolation:
    fields["records"] = tuple(_record(it) for it in fields["records"])
    fields["faults"] = tuple(fields["faults"])
    for name in ("plan", "timeline", "log"):
        if fields[name] is not None:
            fields[name] = Path(fields[name])
    return ChaosViolation(*(fields[name] for name in ChaosViolation._fields))


def _record(fields: dict[str, Any]) -> ChaosRecord:
    fields["outputs"] = tuple(fields["outputs"])
    return ChaosRecord(**fields)
