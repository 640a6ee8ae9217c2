"""Sends the chart's restore to a real Kubernetes API server on loopback. Nothing runs the pods here: test_chart.py does that."""

import json
import os
import secrets
import shutil
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from harness.chart import CHART
from harness.page import blocks
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

TOOLS = ("kube-apiserver", "etcd", "helm", "openssl")
pytestmark = pytest.mark.skipif(not all(map(shutil.which, TOOLS)), reason=f"needs {', '.join(TOOLS)}")


class ApiServer:
    def __init__(self, folder: Path, port: int) -> None:
        self.folder, self.url, self.token = folder, f"https://127.0.0.1:{port}", secrets.token_hex()
        self.certificate = folder / "apiserver.crt"
        config = {
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(self.certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "test"}}],
            "current-context": "test",
        }
        (folder / "config").write_text(json.dumps(config))
        (folder / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(folder / "config")}

    def call(self, path: str, body: object = None, method: str | None = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, headers, method=method)
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=60) as response:
            return json.load(response)

    def is_up(self) -> bool:
        try:
            return bool(self.call("/apis/networking.k8s.io/v1/servicecidrs/kubernetes"))
        except OSError:
            return False

    def run(self, script: str) -> None:
        subprocess.run(["bash", "-ec", script], cwd=self.folder, env=self.env, check=True)

    def jobs(self) -> list[Any]:
        return list(self.call("/apis/batch/v1/namespaces/test/jobs?labelSelector=app=store-restore")["items"])

    def replicas(self) -> list[int]:
        return [it["spec"]["replicas"] for it in self.call("/apis/apps/v1/namespaces/test/statefulsets")["items"]]


@pytest.fixture
def api(tmp_path: Path) -> Iterator[ApiServer]:
    port, *others = free_ports(3)
    clients, peers = (f"http://127.0.0.1:{it}" for it in others)
    server = ApiServer(tmp_path, port)
    server.run(f"openssl genrsa -out accounts.key 2048; helm package {CHART}; mv ringfort-*.tgz ringfort-test-chart.tgz")
    commands = (
        f"""etcd --data-dir={tmp_path}/etcd --listen-client-urls={clients} --advertise-client-urls={clients}
        --listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}""",
        f"""kube-apiserver --etcd-servers={clients} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port}
        --endpoint-reconciler-type=none --cert-dir={tmp_path} --token-auth-file={tmp_path}/tokens --authorization-mode=RBAC
        --service-account-key-file={tmp_path}/accounts.key --service-account-signing-key-file={tmp_path}/accounts.key
        --service-account-issuer={server.url} --service-cluster-ip-range=10.0.0.0/24 --disable-admission-plugins=ServiceAccount""",
    )
    with ExitStack() as stack:
        for argv in map(str.split, commands):
            process = ManagedProcess(argv[0], argv, tmp_path / f"{argv[0]}.log", env=server.env)
            stack.callback(process.kill)
            process.start()
        wait_until(server.is_up, "the API server", 30, 0.5)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        server.call("/api/v1/namespaces", {"metadata": {"name": "test", "labels": labels}})
        yield server


def test_an_api_server_accepts_every_step_of_a_restore(api: ApiServer) -> None:
    restore, start, _ = (it.splitlines()[0] for it in blocks("With Helm", "restore-services.md"))
    api.run("helm install store ringfort-*-chart.tgz")
    for name in ("store-node", "store-gateway"):
        api.call(f"/apis/apps/v1/namespaces/test/statefulsets/{name}/scale?fieldManager=kubectl", {"spec": {"replicas": 0}}, "PATCH")

    for flags, args in (("", None), ("--set 'restoreFlags={--pin,none}'", ["--pin", "none"])):
        api.run(f"{restore} {flags}")
        assert api.replicas() == [0, 0]
        pods = [it["spec"]["template"]["spec"] for it in api.jobs()]
        assert [it["volumes"][0]["persistentVolumeClaim"]["claimName"] for it in pods] == [f"data-store-node-{n}" for n in range(3)]
        for pod in pods:
            assert pod["containers"][0].get("args") == args
            # The namespace's security level is enforced on pods, not on Jobs.
            api.call("/api/v1/namespaces/test/pods?dryRun=All", {"metadata": {"name": "restore"}, "spec": pod})

    api.run(start)
    assert (api.replicas(), api.jobs()) == ([2, 3], [])
    api.run(restore)
    assert "--pin" not in str(api.jobs()), "the next restore has inherited the flags"

    api.run(f"helm uninstall store; {restore} --set secret=store-keys")
    assert (api.replicas(), len(api.jobs())) == ([0, 0], 3)
