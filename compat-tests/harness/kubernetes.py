"""A real Kubernetes API server on loopback, which refuses anonymous requests. Nothing runs its pods."""

import json
import os
import secrets
import shutil
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from .ports import free_ports
from .process import ManagedProcess, wait_until

TOOLS = ("kube-apiserver", "etcd", "openssl")
# As in real clusters, it is not the server's address.
ISSUER = "https://kubernetes.invalid"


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


@contextmanager
def api_server(folder: Path, *more: str) -> Iterator[ApiServer]:
    """It has the namespace `test`. `more` are flags for it."""
    if not all(map(shutil.which, TOOLS)):
        pytest.skip(f"needs {', '.join(TOOLS)}")
    port, *others = free_ports(3)
    clients, peers = (f"http://127.0.0.1:{it}" for it in others)
    server = ApiServer(folder, port)
    server.run("openssl genrsa -out accounts.key 2048")
    commands = (
        f"""etcd --data-dir={folder}/etcd --listen-client-urls={clients} --advertise-client-urls={clients}
        --listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}""",
        f"""kube-apiserver --etcd-servers={clients} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port}
        --endpoint-reconciler-type=none --cert-dir={folder} --token-auth-file={folder}/tokens --authorization-mode=RBAC
        --service-account-key-file={folder}/accounts.key --service-account-signing-key-file={folder}/accounts.key
        --service-account-issuer={ISSUER} --service-cluster-ip-range=10.0.0.0/24 --disable-admission-plugins=ServiceAccount
        --anonymous-auth=false {" ".join(more)}""",
    )
    with ExitStack() as stack:
        for argv in map(str.split, commands):
            process = ManagedProcess(argv[0], argv, folder / f"{argv[0]}.log", env=server.env)
            stack.callback(process.kill)
            process.start()
        wait_until(server.is_up, "the API server", 30, 0.5)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        server.call("/api/v1/namespaces", {"metadata": {"name": "test", "labels": labels}})
        yield server
