"""One Podman engine with the image, for all tests in this folder. `./test containers` installs the tools."""

import os

import pytest
from podman import engine


@pytest.fixture(scope="session")
def shared_podman():
    if os.geteuid() != 0:
        pytest.skip("Podman needs root for these namespaces")
    with engine() as podman:
        yield podman


@pytest.fixture
def podman(shared_podman):
    yield shared_podman
    # Pytest shows the logs if the test has failed.
    for name in shared_podman("ps", "--all", "--format={{.Names}}").split():
        print(f"container {name}:\n{shared_podman.log(name)[-3000:]}")
    shared_podman.remove_all()
