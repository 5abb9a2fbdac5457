"""Renders the compose files and the Helm chart, and runs their containers as local processes.

Every address of a container becomes a free port on 127.0.0.1, and every mount a directory. The
settings, arguments and probes are otherwise the rendered ones.
"""

import functools
import json
import os
import re
import subprocess
import urllib.request
from pathlib import Path

from brokers import BINARY, ROOT, Broker, clean_environment, free_port

DEPLOY = ROOT / "deploy"
CHART = DEPLOY / "helm" / "ottla"
# `./test deploy-tools` installs the tools here.
TOOLS = Path(os.environ.get("OTTLA_DEPLOY_TOOLS", ROOT / ".cache" / "deploy"))
HELM, COMPOSE = TOOLS / "conda" / "bin" / "helm", TOOLS / "conda" / "bin" / "docker-compose"
PROMETHEUS, PROMTOOL = TOOLS / "debian" / "usr" / "bin" / "prometheus", TOOLS / "debian" / "usr" / "bin" / "promtool"
VENV, KUBERNETES = TOOLS / "venv" / "bin", TOOLS / "kubernetes" / "bin"
HOST_IP = "${env:HOST_IP}"
DNS_NAME = "external-dns.alpha.kubernetes.io/hostname"


def run(*command, stdin="", code=0):
    """The output of a command that must exit with `code`; that of a failure includes standard error."""
    done = subprocess.run([str(word) for word in command], input=stdin, capture_output=True, text=True, timeout=300, env=clean_environment())
    assert done.returncode == code, f"{command}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr * bool(code)


def get(url):
    """The body of a successful response, or None."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
            return response.read().decode()
    except OSError:
        return None


def parse_yaml(text):
    program = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"
    return [document for document in json.loads(run(VENV / "python", "-c", program, stdin=text)) if document]


def example(*names):
    """The values of these examples in the manual, merged as by Helm."""
    values = {}
    for name in names:
        text = re.search(rf"```yaml {name}\n(.*?)```", (ROOT / "docs" / "kubernetes.md").read_text(), re.S)[1]
        for key, value in parse_yaml(text)[0].items():
            values[key] = values[key] | value if key in values else value
    return values


def template(values, release="ottla", code=0):
    values = json.dumps({"image": {"repository": "example/ottla"}, **values})
    return run(HELM, "template", release, CHART, "--namespace", "data", "--values", "-", stdin=values, code=code)


class Network:
    """The local ports of the containers' addresses."""

    def __init__(self):
        self._own_port = functools.cache(lambda host, port: free_port())
        # The container address behind each address of a Service.
        self.routes = {}

    def port(self, host, port):
        return self._own_port(*self.routes.get((host, port), (host, port)))

    def localize(self, text, host, published=None):
        """Rewrites the addresses in a setting of the container `host`.

        A loopback address is the container's own, unless it is in `published`.
        """
        def local(found):
            name, port = found[1], int(found[2])
            if name == HOST_IP:
                return f"{name}:{self.port(name, port)}"
            if name in ("127.0.0.1", "localhost"):
                return f"{name}:{self.port(*(published or {}).get(port, (host, port)))}"
            return f"127.0.0.1:{self.port(host if name in ('', '0.0.0.0') else name, port)}"
        return re.sub(rf"({re.escape(HOST_IP)}|[a-z0-9.-]*):(\d{{4,5}})\b", local, text)


class Container(Broker):
    """A process of the image. It counts as serving when all its probes pass."""

    def __init__(self, directory):
        super().__init__(directory)
        self.commands, self.urls = [], []

    def command(self):
        return [str(BINARY.absolute()), *self.arguments]

    def execute(self, arguments):
        environment = {"HOME": "/", **self.environment}
        return subprocess.run([BINARY.absolute(), *arguments], capture_output=True, text=True, timeout=300, env=environment, cwd=self.directory)

    def ready(self):
        return all(self.execute(it).returncode == 0 for it in self.commands) and all(get(url) for url in self.urls)


def compose(file, make):
    """The services of a compose file by name, and the local port of each published port."""
    services = json.loads(run(COMPOSE, "--file", DEPLOY / file, "config", "--format", "json"))["services"]
    ports = [(name, port) for name, service in services.items() for port in service.get("ports", ())]
    assert {port["host_ip"] for _, port in ports} == {"127.0.0.1"}
    published = {int(port["published"]): (name, port["target"]) for name, port in ports}
    dockerfile = (DEPLOY / "Dockerfile").read_text()
    health_check = json.loads(re.search(r"^HEALTHCHECK .* CMD (.*)", dockerfile, re.M)[1])[1:]
    network, containers = Network(), {}
    for name, service in services.items():
        container = containers[name] = make(name, Container)
        variables = {**dict(re.findall(r"(OTTLA_\w+)=(\S+)", dockerfile)), **service.get("environment", {})}
        container.environment = {key: network.localize(value, name, published) for key, value in variables.items()}
        defaults = container.directory / "ottla.toml"
        defaults.write_text(network.localize((DEPLOY / "image" / "ottla.toml").read_text(), name))
        container.environment["OTTLA_CONFIG"] = str(defaults)
        container.arguments = [network.localize(word, name, published) for word in service["command"] or ["serve"]]
        if not service.get("healthcheck", {}).get("disable"):
            container.commands = [[network.localize(word, name) for word in health_check]]
    return containers, {port: network.port(*target) for port, target in published.items()}


class Release:
    """A Helm release. `pods` is the list of the StatefulSet's pods, which `apply` does not start."""

    def __init__(self, make, mounts=None):
        self.make, self.mounts = make, mounts or {}
        self.network, self.pods = Network(), []

    def apply(self, values):
        """Renders the chart. A running pod gets its new settings at its next start."""
        self.objects = {(it["kind"], it["metadata"]["name"]): it for it in parse_yaml(template(values))}
        stateful_set = self.objects["StatefulSet", "ottla"]["spec"]
        self.domain = f"{stateful_set['serviceName']}.data.svc.cluster.local"
        self._route_external_services()
        for ordinal in range(stateful_set["replicas"]):
            if ordinal == len(self.pods):
                self.pods.append(self.make(f"ottla-{ordinal}", Container))
            self._configure(self.pods[ordinal], stateful_set["template"]["spec"]["containers"][0])
        return self

    def _route_external_services(self):
        """A node port is open on the Kubernetes node, and a load balancer has the name in its annotation."""
        for (kind, _), service in self.objects.items():
            if kind == "Service" and (pod := service["spec"]["selector"].get("statefulset.kubernetes.io/pod-name")):
                (port,) = service["spec"]["ports"]
                address = (HOST_IP, port["nodePort"]) if "nodePort" in port else (service["metadata"]["annotations"][DNS_NAME], port["port"])
                self.network.routes[address] = (f"{pod}.{self.domain}", port.get("targetPort", port["port"]))

    def _configure(self, pod, container):
        name = pod.directory.name
        host = f"{name}.{self.domain}"
        mounts = {it["mountPath"]: self.mounts.get(it["name"], pod.directory / it["name"]) for it in container["volumeMounts"]}

        def localize(text):
            text = self.network.localize(text.replace("$(POD_NAME)", name), host)
            return re.sub("|".join(mounts), lambda found: str(mounts[found[0]]), text)

        (pod.directory / "settings").mkdir(exist_ok=True)
        for file, text in self.objects["ConfigMap", "ottla"]["data"].items():
            (pod.directory / "settings" / file).write_text(localize(text))
        pod.ports = {it["name"]: self.network.port(host, it["containerPort"]) for it in container["ports"]}
        pod.port = pod.ports["internal"]
        pod.environment = {it["name"]: "127.0.0.1" for it in container["env"] if it.get("valueFrom") == {"fieldRef": {"fieldPath": "status.hostIP"}}}
        pod.environment |= {it["name"]: localize(it["value"]) for it in container["env"] if "value" in it}
        pod.arguments = [localize(word) for word in container["args"]]
        probes = (container[kind]["httpGet"] for kind in ("startupProbe", "readinessProbe", "livenessProbe"))
        pod.urls = [f"http://{pod.address_of(probe['port'])}{probe['path']}" for probe in probes]

    def upgrade_check(self):
        """Runs the pre-upgrade hook. The headless Service resolves to all pods."""
        container = self.objects["Job", "ottla-check"]["spec"]["template"]["spec"]["containers"][0]
        assert f"{self.domain}:9094" in container["args"]
        addresses = ",".join(pod.address_of("internal") for pod in self.pods)
        arguments = [word.replace(f"{self.domain}:9094", addresses) for word in container["args"]]
        for mount in container.get("volumeMounts", ()):
            arguments = [word.replace(mount["mountPath"], str(self.mounts[mount["name"]])) for word in arguments]
        return self.pods[0].execute(arguments)
