"""The console's SQL page over HTTP: its guards, logins and cancellation. tests/browser covers its script."""

import html
import http.client
import json
import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
from brokers import BINARY, Broker, wait_until
from certificates import Authority, IdentityProvider, password_of
from commands import DEADLINE_SECONDS, Cli
from demos import Demo
from secured import full_access, grant, secure
from sql import SQL_BINARY, fill, record
from sql_workers import BROKER_SETTINGS, Service
from test_console import MARKUP, Browser, standalone  # noqa: F401

SETTINGS = BROKER_SETTINGS
Start = Callable[..., Browser]


@pytest.fixture
def console(standalone: Start) -> Start:  # noqa: F811
    return standalone


@pytest.fixture(scope="module")
def url(broker: Broker, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of a worker that runs one push query at a time."""
    with Service(tmp_path_factory.mktemp("worker"), broker.address) as service:
        fill(broker, "letters", [record({"body": MARKUP}, key="a"), record(None, key="a")])
        yield service.worker("--max-push-queries", 1).url


def run(browser: Browser, sql: str) -> str:
    """The text of all events."""
    response = browser.post("/sql/run", sql=sql)
    assert response.status == 200, response.text
    events = [json.loads(line.removeprefix("data: ")) for line in response.body.split("\n") if line.startswith("data: ")]
    return response._replace(body="".join(events)).text


@contextmanager
def push(browser: Browser, sql: str) -> Iterator[http.client.HTTPResponse]:
    with closing(http.client.HTTPConnection(browser.url.netloc, timeout=DEADLINE_SECONDS)) as connection:
        headers = {"Cookie": browser.cookie, "Origin": f"http://{browser.url.netloc}"}
        connection.request("POST", "/sql/run", urlencode({"csrf": browser.csrf, "sql": sql}), headers)
        with connection.getresponse() as response:
            yield response


def test_page_without_a_worker_explains_how_to_start_one(console: Start, broker: Broker) -> None:
    browser = console("-b", broker.address).log_in()
    assert f"ottla sql serve -b {broker.address}" in browser.sees("No SQL worker", "/sql").text
    assert "no SQL worker" in run(browser, "SELECT 1")


def test_only_a_form_on_a_writable_console_changes_anything(console: Start, broker: Broker, url: str, tmp_path: Path) -> None:
    create = "CREATE STREAM guarded (id INT) WITH (KAFKA_TOPIC='guarded', VALUE_FORMAT='JSON', PARTITIONS=1)"
    Cli(tmp_path, None)("profile", "set", "safe", "-b", broker.address, "--read-only")
    browser, reader = console("-b", broker.address, "--sql", url).log_in(), console("--profile", "safe", "--sql", url).log_in()
    assert create in browser.get("/sql", sql=create).text and MARKUP in browser.get("/sql", sql=MARKUP).text
    assert browser.get("/sql/run", sql=create, csrf=browser.csrf).status == 400
    assert browser.post("/sql/run", sql=create, csrf=reader.csrf).status == 403
    assert "runs only queries" in reader.get("/sql").text
    text = run(reader, f"SELECT body FROM letters; {create}")
    assert MARKUP in text and "read-only" in text and "Finished" not in text
    assert "GUARDED" not in run(browser, "SHOW STREAMS")
    assert "GUARDED" in run(browser, f"{create}; SHOW STREAMS -- {'é' * 20_000}")
    assert browser.post("/sql/run", sql="x" * 300_000).status == 413


def test_push_query_ends_with_its_connection_or_its_session(console: Start, broker: Broker, url: str) -> None:
    browser = console("-b", broker.address, "--sql", url).log_in()
    run(browser, "CREATE TABLE latest (id STRING PRIMARY KEY, body STRING) WITH (KAFKA_TOPIC='letters', VALUE_FORMAT='JSON')")
    one_row = "SELECT body FROM letters EMIT CHANGES LIMIT 1"
    with push(browser, "SELECT * FROM latest EMIT CHANGES") as response:
        assert any(b">deleted<" in line for line in response)
        assert "--max-push-queries" in run(browser, one_row)
    wait_until(lambda: "Finished" in run(browser, one_row), "the worker to end the first query", 60, 0.1)
    with push(browser, "SELECT * FROM latest EMIT CHANGES") as response:
        assert any(b"Live." in line for line in response)
        browser.post("/logout")
        assert b"The session has ended" in response.read()


def test_invalid_settings_are_rejected_without_showing_a_password(broker: Broker, tmp_path: Path) -> None:
    cli = Cli(tmp_path, broker.address)
    for flags, needle in ((["--sql", "http://admin:hunter2@127.0.0.1:1"], "without credentials"), (["--sql", "127.0.0.1:1"], "expected a URL"),
                          (["--sql", "http://127.0.0.1:1", "--sql-truststore", "ca.pem"], "https://"),
                          (["--sql", "https://127.0.0.1:1", "--sql-truststore", "ca.pem"], "ca.pem")):
        of_node = [it.replace("--sql", "--console-sql") for it in flags]
        for error in (cli.error("console", "--listen", "127.0.0.1:0", *flags, code=2),
                      cli.error("serve", "--in-memory", "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", *of_node, code=2)):
            assert needle in error and "hunter2" not in error, error


def test_statements_run_with_the_login_of_the_user(console: Start, own: Any, authority: Authority, provider: IdentityProvider, tmp_path: Path) -> None:
    node = secure(own(settings=SETTINGS), authority, provider).start()
    with node.connect() as admin:
        grant(admin, full_access("alice"))
    fill(node, "alice_letters", [{"body": "top secret"}])
    config = ["--command-config", node.login.java(tmp_path)]
    with Service(tmp_path, node.address) as service:
        worker = service.worker(*config, "--keystore", authority.issue("worker"), "--login-mechanisms", "PLAIN,OAUTHBEARER")

        def text(user: str, *flags: object, mechanism: str = "PLAIN") -> str:
            password = password_of(user) if mechanism == "PLAIN" else provider.token(user, password_of(user))
            browser = console("-b", node.address, *config, *flags).log_in(user=user, password=password, mechanism=mechanism)
            return run(browser, "SELECT body FROM alice_letters")

        trusting = ["--sql", worker.url, "--sql-truststore", authority.certificate]
        assert "top secret" in text("alice", *trusting) and "top secret" in text("alice", *trusting, mechanism="OAUTHBEARER")
        denied = text("bob", *trusting)
        assert "top secret" not in denied and "alice_letters" in denied
        stranger = Authority(tmp_path / "stranger").certificate
        assert "certificate is invalid" in text("alice", "--sql", worker.url, "--sql-truststore", stranger)


def test_demo_has_a_worker_that_ends_with_it(tmp_path: Path) -> None:
    path = f"PATH={SQL_BINARY.absolute().parent}:{os.environ['PATH']}"
    with Demo(tmp_path, ["env", path, "OTTLA_PROFILE=missing", BINARY.absolute(), "demo"]) as demo:
        assert "A SQL worker runs" in demo.wait_until_ready().welcome
        browser = Browser(f"console on {demo.console}").log_in()
        example = html.unescape(re.findall(r'placeholder="(SELECT.*?) EMIT CHANGES;"', browser.get("/sql").body)[0])
        assert "3 gus pen 1 25" in run(browser, example)
        children = Path(f"/proc/{demo.process.pid}/task/{demo.process.pid}/children").read_text().split()
        [worker] = [it for it in children if Path(f"/proc/{it}/comm").read_text() == "ottla-sql\n"]

        def has_ended() -> bool:
            try:
                return not Path(f"/proc/{worker}/cmdline").read_bytes()
            except (FileNotFoundError, ProcessLookupError):
                return True

        demo.process.kill()
        wait_until(lambda: has_ended() and not demo.leftovers(), "the cleanup after SIGKILL", DEADLINE_SECONDS, 0.1)
