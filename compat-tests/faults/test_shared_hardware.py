"""Reports count devices and machines, not folders and processes. Each tmpfs is a device of its own."""

import os
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.process import wait_until
from harness.release import binary_of, long_unless_built
from harness.store import Store

LAST_RELEASE = "4b017056"
DISKS = ("a", "b", "c")

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def mount(stack: ExitStack, point: Path, *words: str | Path) -> None:
    point.mkdir()
    if subprocess.run(["mount", *words, point], capture_output=True).returncode:
        pytest.skip("cannot mount")
    stack.callback(subprocess.run, ["umount", point], check=True)


def start(stack: ExitStack, folder: Path, disks: tuple[str, ...], *flags: str) -> Store:
    store = Store(folder, disks, ["--partitions", "16", "--disk-reserve-mib", "1", *flags])
    stack.callback(store.process.terminate)
    store.start()
    wait_until(lambda: store.ringfort("status", codes=(0, 1))["capacity"]["can_stop"]["disks"] == 1, "a spare replica", 60)
    return store


def figures(can_fail: dict[str, int]) -> tuple[int, int]:
    return can_fail["disks"], can_fail["nodes"]


def text_of(store: Store, *words: str) -> str:
    return subprocess.run([store.binary, *words, "--data", store.data], capture_output=True, text=True).stdout


def assert_reports_say(store: Store, disks: int, shared: str | None) -> None:
    """No node can fail in these stores, because they have only one machine."""
    capacities = [store.ringfort(*it, codes=(0, 1))["capacity"] for it in (["status"], ["layout", "show"], ["layout", "plan"])]
    for capacity in capacities:
        assert [figures(it) for it in (capacity["rows"], capacity["bodies"][0]["can_fail"])] == [(disks, 0)] * 2
    for command in ("status", "doctor"):
        text = text_of(store, command)
        assert (shared in text) if shared else ("share" not in text), text
        assert ("NO MARGIN" in text) == (disks == 0), text

    def has_metric() -> bool:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{store.admin}/metrics") as reply:
            lines = reply.read().decode().splitlines()
        # Without a report, the figure is 0 too.
        return {f'ringfort_health_failures_survived{{of="disk"}} {disks}', 'ringfort_health_state{state="unknown"} 0'} <= set(lines)

    wait_until(has_metric, "the metric", 60)


def test_three_folders_on_one_device_survive_no_failure_and_are_healthy(tmp_path: Path, stack: ExitStack) -> None:
    store = start(stack, tmp_path, DISKS)
    assert_reports_say(store, 0, "3 disks of n1")
    assert not [it for it in store.ringfort("doctor", codes=(0, 1))["findings"] if it["claim"] == "redundant" and it["is_problem"]]


def test_three_devices_survive_the_failure_of_one(tmp_path: Path, stack: ExitStack) -> None:
    for name in DISKS:
        mount(stack, tmp_path / name, "-t", "tmpfs", "none")
    store = start(stack, tmp_path, DISKS)
    assert store.process.log_with("3 of each object, on different disks")
    assert_reports_say(store, 1, None)


@pytest.mark.parametrize("kind", ["bind", "overlay", "loop"])
def test_another_mount_of_a_device_is_the_same_device(tmp_path: Path, stack: ExitStack, kind: str) -> None:
    for name in DISKS[:2]:
        mount(stack, tmp_path / name, "-t", "tmpfs", "none")
    lower, upper, work, image = (tmp_path / "a" / it for it in ("lower", "upper", "work", "image"))
    for folder in (lower, upper, work):
        folder.mkdir()
    if kind == "loop":
        subprocess.run(["mkfs.ext4", "-q", image, "1G"], check=True)
    layers = f"lowerdir={lower},upperdir={upper},workdir={work}"
    words = {"bind": ["--bind", upper], "overlay": ["-t", "overlay", "none", "-o", layers], "loop": ["-o", "loop", image]}
    mount(stack, tmp_path / "c", *words[kind])

    store = start(stack, tmp_path, tuple(f"{it}/data" for it in DISKS))
    assert store.process.log_with("some --data folders are on the same disk")
    assert_reports_say(store, 0, "2 disks of n1 share the device tmpfs")


def test_the_nodes_of_one_process_share_its_machine(tmp_path: Path, stack: ExitStack) -> None:
    store = start(stack, tmp_path, ("data",), "--nodes", "3")
    assert_reports_say(store, 0, "share a machine")
    assert figures(store.ringfort("status", codes=(0, 1))["capacity"]["can_stop"]) == (1, 1)


@long_unless_built(LAST_RELEASE)
def test_processes_count_as_one_machine_once_they_are_upgraded(stack: ExitStack) -> None:
    cluster = Cluster(gateways=1, settings=FEW_PARTITIONS)
    new, cluster.binary = cluster.binary, binary_of(LAST_RELEASE)
    stack.callback(cluster.stop)
    cluster.start()
    cluster.binary = new
    # A single report shows no sharing.
    for node, can_fail in zip(cluster.nodes, [(1, 1), (0, 0), (0, 0)], strict=True):
        assert node.terminate() == 0
        node.restart_argv[0] = new
        cluster.restart(node)
        wait_until(lambda: figures(cluster.status()["capacity"]["can_stop"]) == (1, 1), "a node that may restart", 60)
        assert figures(cluster.status()["capacity"]["can_fail"]) == can_fail
    assert "Nodes n1, n2, n3 share a machine." in cluster.status()["capacity"]["shared_hardware"]
