"""The Helm chart in a real Kubernetes cluster, installed with the commands of docs/guide/install.md.

Runs only if RINGFORT_KUBECONFIG names the kubeconfig of a throw-away cluster, in which it creates and deletes a namespace. The cluster
needs volumes for five claims, and the release's image under the name in RINGFORT_IMAGE (default: ringfort).
"""

import contextlib
import json
import os
import re
import secrets
import shutil
import subprocess
import time

import pytest
from harness.clients import s3_client
from harness.cluster import Keys
from harness.page import blocks
from harness.process import wait_until

pytestmark = pytest.mark.skipif("RINGFORT_KUBECONFIG" not in os.environ, reason="needs a Kubernetes cluster")


class Namespace:
    def __init__(self, release, kubeconfig):
        self.options = {"cwd": release, "env": {**os.environ, "KUBECONFIG": str(kubeconfig)}, "text": True}

    def run(self, script):
        return subprocess.check_output(["bash", "-ec", script], **self.options)

    def wait_ready(self):
        ready = "kubectl get pods -o jsonpath='{.items[*].status.containerStatuses[0].ready}'"
        wait_until(lambda: self.run(ready).split() == ["true"] * 5, "five ready pods", 200, pause_seconds=2)

    def has_all_replicas(self):
        partitions = json.loads(self.run("kubectl exec store-node-1 -c node -- ringfort status --json || true"))["partitions"]
        return partitions["whole"] == partitions["total"]

    @contextlib.contextmanager
    def s3(self, keys):
        self.wait_ready()
        with subprocess.Popen(["kubectl", "port-forward", "service/store", ":9000"], stdout=subprocess.PIPE, **self.options) as forward:
            try:
                address = re.search(r"127\.0\.0\.1:\d+", forward.stdout.readline())[0]
                yield s3_client(f"http://{address}", Keys(keys["access-key"], keys["secret-key"]))
            finally:
                forward.terminate()


@pytest.fixture
def namespace(release, tmp_path):
    made = Namespace(release, shutil.copy(os.environ["RINGFORT_KUBECONFIG"], tmp_path / "kubeconfig"))
    name = f"ringfort-test-{secrets.token_hex(4)}"
    made.run(f"kubectl create namespace {name}; kubectl config set-context --current --namespace {name}")
    made.run(f"kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted")
    yield made
    made.run(f"kubectl delete namespace {name} --wait=false")


def test_the_chart_is_installed_restarted_upgraded_and_removed(namespace):
    install, show_keys = blocks("Kubernetes")[0].splitlines()
    install = install.replace("registry.example.net/ringfort", os.environ.get("RINGFORT_IMAGE", "ringfort"))
    if len(namespace.run("kubectl get nodes -o name").split()) < 3:
        install += " --set nodes.onePerMachine=false"
    began = time.monotonic()
    namespace.run(install)
    shown = namespace.run(show_keys)
    keys = dict(line.split() for line in shown.splitlines())
    with namespace.s3(keys) as s3:
        s3.create_bucket(Bucket="my-bucket")
        s3.put_object(Bucket="my-bucket", Key="key", Body=b"kept")
    print(f"first object after {time.monotonic() - began:.1f} s")

    setting = "--set 'gateways.env[0].name=RINGFORT_BASE_DOMAIN,gateways.env[0].value=s3.example.net'"
    rolled_out = "kubectl rollout status statefulset/store-gateway"
    for change in (
        "kubectl delete pods --all --grace-period 1",
        f"{install.replace('helm install', 'helm upgrade')} {setting}; {rolled_out}",
        f"helm rollback store; {rolled_out}",
        f"helm uninstall store --cascade foreground --wait; {install}",
    ):
        namespace.run(change)
        assert namespace.run(show_keys) == shown, change
        with namespace.s3(keys) as s3:
            assert s3.get_object(Bucket="my-bucket", Key="key")["Body"].read() == b"kept", change
        wait_until(namespace.has_all_replicas, f"all replicas after `{change}`", 60, pause_seconds=2)
