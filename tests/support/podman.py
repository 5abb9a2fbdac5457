"""Runs Podman in network and mount namespaces of its own, and builds the image without a registry.

Bridges, firewall rules and published ports stay private, so containers can use their usual ports.
Clients reach them only through `Podman.run`, which enters the namespaces.
"""

import json
import os
import re
import resource
import shutil
import subprocess
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

from brokers import BINARY, ROOT, clean_environment, wait_until

IMAGE = "localhost/ottla:latest"
SECONDS = 180
# `./test containers` installs Podman here.
PREFIX = ROOT / ".cache" / "podman"


class Podman:
    def __init__(self, directory, holder):
        self.directory = directory
        self.enter = ["nsenter", "--net", "--mount", f"--target={holder}"]
        self.environment = {**clean_environment(), "PATH": f"{PREFIX}/bin:{os.environ['PATH']}", "CONTAINERS_CONF": str(directory / "containers.conf"),
                            "CONTAINERS_STORAGE_CONF": str(directory / "storage.conf"), "DOCKER_HOST": f"unix://{directory}/api.sock",
                            "PODMAN_IGNORE_CGROUPSV1_WARNING": "1"}
        # Podman's default limits need CAP_SYS_RESOURCE, and crun 1.8 does not support hybrid cgroups.
        files = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 20000)
        (directory / "containers.conf").write_text(f"""
            [containers]
            log_driver = "k8s-file"
            default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]
            [network]
            network_backend = "netavark"
            firewall_driver = "iptables"
            network_config_dir = "{directory}/networks"
            [engine]
            runtime = "runc"
            helper_binaries_dir = ["{PREFIX}/lib/podman", "/usr/lib/podman"]
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            # The monitor of each exec would otherwise outlive the tests by five minutes.
            exit_command_delay = 1
            tmp_dir = "{directory}/tmp"
        """)
        (directory / "storage.conf").write_text(f'[storage]\ndriver = "overlay"\ngraphroot = "{directory}/root"\nrunroot = "{directory}/run"\n')

    def command(self, *words, cwd=ROOT):
        return [*self.enter, f"--wdns={cwd}", *map(str, words)]

    def run(self, *words, code=0, stdin="", cwd=ROOT, **environment):
        """Runs a program in the namespaces, and asserts its exit code unless `code` is None."""
        done = subprocess.run(self.command(*words, cwd=cwd), input=stdin, capture_output=True, text=True, timeout=SECONDS,
                              env=self.environment | environment)
        assert code in (None, done.returncode), f"{words}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        return done

    def __call__(self, *words, **options):
        return self.run("podman", *words, **options).stdout

    def ottla(self, address, *words, **options):
        """The output of a client command on the containers' host."""
        return self.run(BINARY.absolute(), *words, "--bootstrap", address, HOME=str(self.directory), **options).stdout

    def log(self, name):
        done = self.run("podman", "logs", name)
        return done.stdout + done.stderr

    def start(self, name, *options, command=()):
        """Starts a node, and returns its log once it serves clients or has exited."""
        self("run", "--detach", "--no-healthcheck", "--name", name, *options, IMAGE, *command)
        wait_until(lambda: re.search("^(listening on|ottla: )", self.log(name), re.M), f"the start of {name}", SECONDS, 0.3)
        return self.log(name)

    def remove_all(self):
        self("rm", "--all", "--force", "--time", 0)
        self("volume", "prune", "--force")

    def build(self):
        binary, base = self.directory / "binary", self.directory / "base"
        binary.mkdir()
        subprocess.run(["strip", "-o", binary / "ottla", BINARY], check=True)
        subprocess.run([ROOT / "deploy" / "image" / "base.sh", base], check=True)
        # Only the release binary is static.
        for library in re.findall(r"(/\S+) \(", subprocess.run(["ldd", BINARY], capture_output=True, text=True).stdout):
            target = base / library.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, target)
        self("build", "--layers", "--pull=never", "--format=docker", "--file=deploy/Dockerfile", "--ignorefile=deploy/Dockerfile.dockerignore",
             f"--tag={IMAGE}", f"--build-context=binary={binary}", f"--build-context=certificates={base}", ".")

    @contextmanager
    def health_checks(self):
        """Runs the health checks of starting containers, for which Podman needs systemd's timers."""
        done = threading.Event()

        def check():
            while not done.wait(1):
                # A container may end at any time.
                for container in json.loads(self("ps", "--format=json", code=None) or "[]"):
                    self("healthcheck", "run", container["Id"], code=None)

        thread = threading.Thread(target=check)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


@contextmanager
def engine():
    """Yields a `Podman` that has the image and serves Docker's API. Its storage is deleted afterwards."""
    with ExitStack() as stack:
        def spawn(command, **options):
            process = stack.enter_context(subprocess.Popen(command, **options))
            stack.callback(process.terminate)
            return process

        # The path of a socket must be short.
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="podman-")))
        script = "ip link set lo up && mount -t tmpfs run /run && mount -t tmpfs locks /dev/shm && echo ready && exec cat"
        holder = spawn(["unshare", "--net", "--mount", "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout.readline() == b"ready\n", "cannot create the namespaces"
        podman = Podman(directory, holder.pid)
        podman.build()
        spawn(podman.command("podman", "system", "service", "--time=0", podman.environment["DOCKER_HOST"]), env=podman.environment)
        stack.callback(podman.remove_all)
        wait_until((directory / "api.sock").exists, "Podman's API", SECONDS)
        yield podman
