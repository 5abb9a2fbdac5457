"""The console with 5,000 topics and 500 groups. `pytest -s` prints the figures of docs/benchmarks.md."""

import os
import statistics
import time
from pathlib import Path
from typing import Any

import pytest
from brokers import wait_until
from commands import Cli
from consoles import read_announcement
from test_console import Browser

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]

TOPICS, GROUPS, IDLE_SECONDS = 5000, 500, 45
PAGES = ["/", "/brokers", "/topics", "/topics?q=topic-49&sort=-size", "/topics?sort=-rate&page=50", "/topic?name=topic-1",
         "/groups?sort=-lag", "/group?id=group-1"]


def cpu_seconds(pid: int) -> float:
    return sum(int((task / "schedstat").read_text().split()[0]) for task in Path(f"/proc/{pid}/task").iterdir()) / 1e9


def test_pages_stay_small_and_the_sampler_completes(own: Any, tmp_path: Path) -> None:
    node = own().start()
    cli = Cli(tmp_path, node.address)
    cli("topic", "create", "--timeout", "5m", *(f"topic-{index}" for index in range(TOPICS)))
    with node.connect(120) as raw:
        def commit(group: int) -> bool:
            topics = [{"name": f"topic-{index}", "partitions": [{"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}]}
                      for index in range(group, TOPICS, GROUPS)]
            response = raw.ask("OffsetCommit", 8, group_id=f"group-{group}", generation_id_or_member_epoch=-1, member_id="", topics=topics)
            return not any(it.partitions[0].error_code for it in response.topics)

        raw.ask("FindCoordinator", 3, key="group-0", key_type=0)
        for group in range(GROUPS):
            wait_until(lambda: commit(group), "the coordinator", 300, 0.1)

    with cli.start("console", "--listen", "127.0.0.1:0") as console:
        try:
            assert console.stdout
            browser = Browser(read_announcement(console.stdout)).log_in()
            browser.until(lambda it: "Topics 5,000" in it.text and "in 500 groups" in it.text and "Not checked" not in it.text, "/")
            for page in PAGES:
                seconds = []
                for _ in range(50):
                    start = time.monotonic()
                    response = browser.request("GET", page)
                    seconds.append(time.monotonic() - start)
                    assert response.status == 200 and len(response.body) < 100_000, page
                print(f"{page}: median {statistics.median(seconds) * 1000:.1f} ms, slowest {max(seconds) * 1000:.0f} ms")

            before = [cpu_seconds(pid) for pid in (console.pid, node.pid)]
            for _ in range(IDLE_SECONDS):
                browser.get("/status")
                time.sleep(1)
            shares = [(cpu_seconds(pid) - used) / IDLE_SECONDS for pid, used in zip((console.pid, node.pid), before)]
            resident = int(Path(f"/proc/{console.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE")
            print(f"sampling: {shares[0]:.1%} of a core and {resident / 1e6:.0f} MB in the console, {shares[1]:.1%} in the broker")
        finally:
            console.kill()
