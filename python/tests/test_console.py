"""The web console of the embedded broker."""

import urllib.request

import ottla
import pytest


@pytest.mark.kafka(console=True)
def test_console_serves_its_login_page(kafka: ottla.Broker) -> None:
    assert kafka.console_url and "#token=" in kafka.console_url
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(kafka.console_url) as page:
        assert b"Access token" in page.read()


def test_console_is_off_by_default(kafka: ottla.Broker) -> None:
    assert kafka.console_url is None
