"""`./test changed` leaves out only what cannot notice a change."""

import pytest

from runner import changed
from runner.changed import Change, Crate, crates
from runner.main import affected_stages

KNOWN = {
    "log": Crate("core/log", frozenset(), frozenset({"disk"})),
    "disk": Crate("tools/disk", frozenset(), frozenset()),
    "codec": Crate("core/codec", frozenset(), frozenset()),
    "server": Crate("server", frozenset({"log", "codec"}), frozenset()),
}


def test_who_is_built_from_a_crate_notices_its_change() -> None:
    change = Change(["core/log/src/lib.rs"], KNOWN)
    assert change.tested() == ["log", "server"]
    assert change.noticed_by(["server"]) and not change.noticed_by(["codec"])


def test_tests_are_noticed_by_their_crate_alone() -> None:
    change = Change(["core/log/tests/crash.rs"], KNOWN)
    assert change.tested() == ["log"] and not change.noticed_by(["server"])
    # but what tests are built from is a crate like others
    assert Change(["tools/disk/src/lib.rs"], KNOWN).tested() == ["log", "disk"]


def test_files_outside_of_crates_are_noticed_by_pattern() -> None:
    change = Change(["tests/node/drive.js", "README.md"], KNOWN)
    assert change.tested() == [] and not change.noticed_by(["server", "tests/test_*"])
    assert change.noticed_by(["tests/node/*"])


def test_the_lock_file_is_noticed_by_all() -> None:
    change = Change(["Cargo.lock"], KNOWN)
    assert change.tested() == list(KNOWN) and change.noticed_by(["log"])


def test_cargo_tells_what_the_server_is_built_from() -> None:
    parts = Change([], crates()).goes_into("ottla-server")
    assert {"ottla-server", "ottla-log", "ottla-protocol"} <= parts and "ottla-testdisk" not in parts


@pytest.mark.parametrize(("path", "stages"), [
    ("bindings/client-scenarios.json", {"rust", "client", "c", "python", "node"}),
    ("crates/console/assets/console.js", {"rust", "browser"}),
    ("docs/cli.md", {"cli"}),
    ("docs/client/rust.md", {"examples"}),
    ("docs/metrics.md", {"rust", "deploy"}),
    ("docs/reference/settings.md", {"rust"}),
    ("examples/embed-a-broker/start.c", {"c", "examples"}),
    ("examples/work-queue/scanner.rs", {"clippy", "examples"}),
    ("jepsen/run", {"lint", "jepsen"}),
    ("python/ottla/aio.py", {"python", "client", "schemas", "jepsen", "examples"}),
    ("sql/engine/src/lib.rs", {"sql-rust", "sql", "tidy"}),
    ("crates/client/src/lib.rs", {"rust", "sql-rust", "sql"}),
    ("tests/browser/sql.test.mjs", {"sql"}),
    ("tests/fuzz-targets/corpus/found.txt", {"rust"}),
    ("tests/support/wire.py", {"protocol", "java", "groups", "compatibility"}),
])
def test_file_selects_the_stages_that_read_it(monkeypatch: pytest.MonkeyPatch, path: str, stages: set[str]) -> None:
    monkeypatch.setattr(changed, "files", lambda: [path])
    assert stages <= set(affected_stages())


def test_change_of_sql_tests_no_crate_of_the_broker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(changed, "files", lambda: ["sql/Cargo.lock", "sql/sink/src/lib.rs"])
    assert not {"rust", "browser", "sim"} & set(affected_stages())


def test_page_that_no_test_reads_selects_only_tidy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(changed, "files", lambda: ["GLOSSARY.md"])
    assert affected_stages() == ["tidy"]
