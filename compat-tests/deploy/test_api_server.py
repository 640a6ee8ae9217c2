"""Sends the chart's restore to a real Kubernetes API server on loopback. Nothing runs the pods here: test_chart.py does that."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness.chart import CHART
from harness.kubernetes import ApiServer, api_server
from harness.page import blocks

pytestmark = pytest.mark.skipif(not shutil.which("helm"), reason="needs helm")


def jobs(api: ApiServer) -> list[Any]:
    return list(api.call("/apis/batch/v1/namespaces/test/jobs?labelSelector=app=store-restore")["items"])


def replicas(api: ApiServer) -> list[int]:
    return [it["spec"]["replicas"] for it in api.call("/apis/apps/v1/namespaces/test/statefulsets")["items"]]


@pytest.fixture
def api(tmp_path: Path) -> Iterator[ApiServer]:
    with api_server(tmp_path) as server:
        server.run(f"helm package {CHART}; mv ringfort-*.tgz ringfort-test-chart.tgz")
        yield server


def test_an_api_server_accepts_every_step_of_a_restore(api: ApiServer) -> None:
    restore, start, _ = (it.splitlines()[0] for it in blocks("With Helm", "restore-services.md"))
    api.run("helm install store ringfort-*-chart.tgz")
    for name in ("store-node", "store-gateway"):
        api.call(f"/apis/apps/v1/namespaces/test/statefulsets/{name}/scale?fieldManager=kubectl", {"spec": {"replicas": 0}}, "PATCH")

    for flags, args in (("", None), ("--set 'restoreFlags={--pin,none}'", ["--pin", "none"])):
        api.run(f"{restore} {flags}")
        assert replicas(api) == [0, 0]
        pods = [it["spec"]["template"]["spec"] for it in jobs(api)]
        assert [it["volumes"][0]["persistentVolumeClaim"]["claimName"] for it in pods] == [f"data-store-node-{n}" for n in range(3)]
        for pod in pods:
            assert pod["containers"][0].get("args") == args
            # The namespace's security level is enforced on pods, not on Jobs.
            api.call("/api/v1/namespaces/test/pods?dryRun=All", {"metadata": {"name": "restore"}, "spec": pod})

    api.run(start)
    assert (replicas(api), jobs(api)) == ([2, 3], [])
    api.run(restore)
    assert "--pin" not in str(jobs(api)), "the next restore has inherited the flags"

    api.run(f"helm uninstall store; {restore} --set secret=store-keys")
    assert (replicas(api), len(jobs(api))) == ([0, 0], 3)


def test_a_new_store_gets_a_machine_for_each_node_and_an_existing_one_keeps_its_rule(api: ApiServer) -> None:
    def is_required_after(verb: str, name: str, flags: str = "", namespace: str = "test") -> bool:
        api.run(f"helm {verb} {name} ringfort-*-chart.tgz --namespace {namespace} {flags}")
        nodes = api.call(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}-node")
        return "requiredDuringScheduling" in str(nodes["spec"])

    assert is_required_after("upgrade --install", "own", "--set secret=mine --create-namespace", "new")
    assert is_required_after("install", "store")
    assert not is_required_after("install", "small", "--set nodes.onePerMachine=false")
    for flags in ("--reuse-values", "--reset-values", "--set region=other"):
        assert is_required_after("upgrade", "store", flags)
        assert not is_required_after("upgrade", "small", flags)
    assert is_required_after("upgrade", "small", "--set nodes.onePerMachine=true")
    assert is_required_after("upgrade", "small", "--reset-values")

    # Volumes outlive a release, and may all be on one machine.
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "kept"}
    api.call("/api/v1/namespaces/test/persistentvolumeclaims", {"metadata": {"name": "data-again-node-0"}, "spec": claim})
    assert not is_required_after("install", "again")
