"""Installs and upgrades the chart on Kubernetes' API server and controllers. There are no nodes, so no pod starts."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from brokers import ROOT, free_port, wait_until
from deployments import HELM, KUBERNETES, example, run

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]

SECONDS = 180
UPGRADE = "helm upgrade ottla deploy/helm/ottla --reuse-values"
CONTROLLERS = "statefulset,garbagecollector,persistentvolume-binder,serviceaccount"


class Kubernetes:
    """A shell whose `kubectl` and `helm` know only the test's API server."""

    def __init__(self, directory: Path) -> None:
        self.env = {"HOME": str(directory), "KUBECONFIG": str(directory / "kubeconfig"), "PATH": f"{KUBERNETES}:{HELM.parent}:{os.environ['PATH']}"}

    def __call__(self, script: str, stdin: Any = None, succeeds: bool | None = True) -> str:
        done = subprocess.run(["sh", "-ec", script], input=json.dumps(stdin), env=self.env, cwd=ROOT, capture_output=True, text=True, timeout=SECONDS)
        assert succeeds in (None, done.returncode == 0), f"{script}\n{done.stdout}{done.stderr}"
        return done.stderr if done.returncode else done.stdout

    def get(self, kind: str) -> dict[str, Any]:
        return {it["metadata"]["name"]: it for it in json.loads(self(f"kubectl get {kind} -o json"))["items"]}


@pytest.fixture
def kubernetes(tmp_path: Path) -> Iterator[Kubernetes]:
    shell, port, store, peer = Kubernetes(tmp_path), free_port(), f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", tmp_path / "key.pem")
    token = os.urandom(16).hex()
    (tmp_path / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    (tmp_path / "kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{port}", "certificate-authority": "apiserver.crt"}}],
        "users": [{"name": "test", "user": {"token": token}}], "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    with ExitStack() as processes:
        def start(program: str, *arguments: str) -> None:
            log = processes.enter_context((tmp_path / f"{program}.log").open("w"))
            process = subprocess.Popen([KUBERNETES / program, *arguments], env=shell.env, cwd=tmp_path, stdout=log, stderr=log)
            processes.enter_context(process)
            processes.callback(process.kill)

        start("etcd", "--data-dir=etcd", "--unsafe-no-fsync", f"--listen-client-urls={store}", f"--advertise-client-urls={store}",
              f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        start("kube-apiserver", f"--etcd-servers={store}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={port}",
              "--endpoint-reconciler-type=none", "--cert-dir=.", "--token-auth-file=tokens.csv", "--service-cluster-ip-range=10.0.0.0/24",
              "--service-account-issuer=test", "--service-account-key-file=key.pem", "--service-account-signing-key-file=key.pem")
        wait_until((tmp_path / "apiserver.crt").exists, "the API server's certificate", SECONDS, 0.2)
        wait_until(lambda: shell("kubectl get --raw /readyz", succeeds=None) == "ok", "the API server", SECONDS, 2)
        start("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", f"--controllers={CONTROLLERS}",
              "--flex-volume-plugin-dir=plugins")
        yield shell


def test_volumes_grow_without_replacing_pods_and_external_services_are_accepted(kubernetes: Kubernetes) -> None:
    kubernetes("kubectl create -f -", {"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disk"},
         "provisioner": "example.org/disk", "allowVolumeExpansion": True},
        *({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"disk-{it}"}, "spec": {
            "capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "disk",
            "csi": {"driver": "disk.example.org", "volumeHandle": str(it)}}} for it in range(3))]})
    kubernetes("helm install ottla deploy/helm/ottla --set image.repository=example/ottla,storage.className=disk")
    wait_until(lambda: [it["status"]["phase"] for it in kubernetes.get("pvc").values()] == ["Bound"] * 3, "the claims", SECONDS, 1)

    def pods() -> dict[str, tuple[str, str]]:
        """The id and the revision of each pod that belongs to the StatefulSet."""
        owned = (it["metadata"] for it in kubernetes.get("pods").values() if it["metadata"].get("ownerReferences"))
        return {it["name"]: (it["uid"], it["labels"]["controller-revision-hash"]) for it in owned}

    def sizes() -> set[str]:
        return {it["spec"]["resources"]["requests"]["storage"] for it in kubernetes.get("pvc").values()}

    def printed_command(size: str) -> str:
        error = kubernetes(f"{UPGRADE} --set storage.size={size}", succeeds=False)
        return re.search(r"kubectl .*--cascade=orphan", error, re.S)[0]

    wait_until(lambda: len(pods()) == 3, "the pods", SECONDS, 1)
    before = pods()
    kubernetes(printed_command("10Gi"), succeeds=False)
    assert sizes() == {"20Gi"} and kubernetes.get("statefulsets")
    kubernetes(f"{printed_command('30Gi')} && {UPGRADE} --set storage.size=30Gi --no-hooks")
    assert sizes() == {"30Gi"}
    # The manual's commands also complete an attempt that has left no StatefulSet.
    kubernetes(printed_command("50Gi"))
    kubernetes(re.search(r"```sh grow\n(.*?)```", (ROOT / "docs" / "kubernetes.md").read_text(), re.S)[1])
    status = wait_until(lambda: (it := kubernetes.get("statefulsets")["ottla"]["status"])["replicas"] == 3 and it, "the adoption", SECONDS, 1)
    assert sizes() == {"50Gi"} and pods() == before and status["updateRevision"] == before["ottla-0"][1]

    values = example("secured.yaml", "external.yaml")
    kubernetes(f"{UPGRADE} --no-hooks --values -", values)
    assert [it["spec"]["type"] for it in kubernetes.get("services").values()].count("LoadBalancer") == 4
    kubernetes(f"{UPGRADE} --no-hooks --values -", {"external": {"type": "NodePort", "sourceRanges": []}})
    ports = {name: [port.get("nodePort") for port in it["spec"]["ports"]] for name, it in kubernetes.get("services").items() if "-ext" in name}
    assert ports == {"ottla-external": [30092, 30081], "ottla-0-ext": [30100], "ottla-1-ext": [30101], "ottla-2-ext": [30102]}
    assert "ottla-1" in kubernetes("kubectl get pods -o name -l " + ",".join(
        f"{key}={value}" for key, value in kubernetes.get("services")["ottla-1-ext"]["spec"]["selector"].items()))
