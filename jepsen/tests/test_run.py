"""Plans, files and pages."""

import subprocess
import sys
from pathlib import Path

import pytest

from jepsen.checkers import check
from jepsen.faults import COORDINATORS, KINDS, PROCESSES, Planned, links, plan, read, write
from jepsen.history import Commit, Fault, History, Read, Recorder, Write, load
from jepsen.page import page

ALL = tuple(KINDS)


def test_a_seed_is_a_plan() -> None:
    for seed in range(50):
        long = plan(seed, 300, 5, ALL)
        assert {fault.kind for fault in long} == set(ALL)
        assert all(fault.at + fault.seconds <= 300 and set(fault.nodes) <= {1, 2, 3, 4, 5} for fault in long)
        assert all(bool(fault.nodes) != (fault.kind in COORDINATORS) for fault in long)
        assert all(len(fault.nodes) == 1 and fault.by != "pause" for fault in long if fault.kind == "wipe")
        short = plan(seed, 60, 5, ALL)
        assert short == long[:len(short)]
    assert plan(1, 60, 3, ALL) != plan(2, 60, 3, ALL)
    assert plan(1, 60, 3, ()) == []


def test_a_plan_is_read_as_it_was_written() -> None:
    plans = [plan(3, 60, 3, tuple(PROCESSES)), plan(3, 60, 3, ("clock", "split"))]
    assert read(write(plans)) == plans
    assert read("") == [[], []]


def test_which_links_a_fault_cuts() -> None:
    def cut(kind: str, *nodes: int, count: int = 3) -> set[tuple[int, int]]:
        return links(Planned(0, 1, kind, nodes), count)

    assert cut("one-way", 2) == {(2, 1), (2, 3)}
    assert cut("split", 2) == cut("flap", 2) == {(2, 1), (2, 3), (1, 2), (3, 2)}
    assert cut("gone", 2) == cut("split", 2) | {(2, 0), (0, 2)}
    # Only node 1 reaches all.
    assert cut("bridge", 2) == {(2, 3), (3, 2)}
    assert cut("bridge", 1, 4, count=5) == {(one, other) for one in (1, 4) for other in (3, 5)} | {(one, other) for one in (3, 5) for other in (1, 4)}


def test_a_history_is_read_as_it_was_written(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "history.jsonl")
    for operation in (Write("w", 0, "t-1", 'ö"\n', 0.5, 1.5, offset=3), Read("r", 2, [("t-1", 3, 'ö"\n')]), Commit("r", 2, 3, {"t-1": 4}),
                      Fault("kill", [1, 2], 1, 2)):
        recorder.note(operation)
    recorder.close()
    with (tmp_path / "history.jsonl").open(encoding="utf-8") as lines:
        assert load(lines) == recorder.history


WRITE = '{"op":"write","who":"w","number":0,"partition":"t-0","value":"a","began":0,"ended":1,"offset":0}'


@pytest.mark.parametrize(("text", "code", "said"), [
    (f'\ufeff{WRITE}\r\n\r\n{{"op":"read","who":"r","ended":2,"records":[["t-0",0,"a"]],"final":true}}', 0, "all checks passed"),
    (f'{WRITE}\n{{"op":"read","who":"r","ended":2,"records":[],"final":true}}', 1, "is missing"),
    (WRITE, 0, "not checked"),
    (f"{WRITE}\n{WRITE[:30]}", 2, "line 2 is not a valid operation"),
    (WRITE.replace('"ended":1', '"ended":"1"'), 2, '"ended" must be of type float'),
    ("[]", 2, '"op" must be'),
    ("", 2, "no client operations"),
])
def test_a_file_is_judged_or_refused(tmp_path: Path, text: str, code: int, said: str) -> None:
    file = tmp_path / "history.jsonl"
    file.write_bytes(text.encode())
    done = subprocess.run([sys.executable, Path(__file__).parent.parent / "check", file], capture_output=True, text=True)
    assert done.returncode == code and said in done.stdout + done.stderr, done
    assert (tmp_path / "history.jsonl.html").exists() == (code < 2)


def test_a_page_escapes_what_others_say() -> None:
    evil = "</title><script>alert(1)</script>"
    history = History()
    history.add(Write(evil, 0, evil, evil, 0, 1))
    history.add(Read(evil, 2, [(evil, 0, evil + "&")]))
    found = check(history)
    assert found["lost"] and found["invented"]
    text = page(evil, history, found)
    assert "<script" not in text and "&lt;script&gt;" in text
