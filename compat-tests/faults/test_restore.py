"""Backups as files, and lost system disks: `backup pin` and `cluster restore`."""

import json
import os
import re
import shlex
import shutil
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster, http_status
from harness.made import made_bytes
from harness.ports import free_ports
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

INCOMPLETE = 4
NOBODY = 65534
SECRETS = ("authority.key", "authority.crt", "admin-token")
OLD = {f"old/{n}": made_bytes(n, 300_000 if n % 4 == 0 else 900) for n in range(32)}
SHAPES = {"one-disk": (("a",), ()), "three-disks": (("a", "b", "c"), ()), "three-nodes": (("a",), ("--nodes", "3"))}


def ringfort(*words: object, code: int = 0) -> str:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *map(str, words)], capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def restore(store: Store, *flags: str, code: int = 0) -> str:
    return ringfort("cluster", "restore", *(f"--data={it}" for it in store.disks), *flags, code=code)


def copy(source: Path, to: Path) -> None:
    to.parent.mkdir(exist_ok=True)
    done = subprocess.run(["cp", "-a", "--sparse=always", source, to], capture_output=True, text=True, env={**os.environ, "LC_ALL": "C"})
    # A running process renames its small files.
    assert all("No such file" in it or "replaced while" in it for it in done.stderr.splitlines()), done.stderr


def restic(folder: Path, *words: object) -> None:
    """Runs in `folder`, and keeps its repository there."""
    argv = ["restic", "--no-cache", "--repo", "repo", *map(str, words)]
    done = subprocess.run(argv, cwd=folder, env={**os.environ, "RESTIC_PASSWORD": "test"}, capture_output=True, text=True)
    # 3: a temporary file has vanished.
    assert done.returncode in (0, 3), done.stderr


def flip_bit(disk: Path, needle: bytes, files: str = "segment-*") -> None:
    path = next(it for it in sorted(disk.glob(files)) if needle in it.read_bytes())
    with path.open("r+b") as file:
        file.seek(file.read().index(needle))
        file.write(bytes([needle[0] ^ 1]))


def fill(s3: Any) -> None:
    s3.create_bucket(Bucket="data")
    for key, body in OLD.items():
        s3.put_object(Bucket="data", Key=key, Body=body)


def check(s3: Any, objects: dict[str, bytes] = OLD) -> None:
    for key, body in objects.items():
        assert s3.get_object(Bucket="data", Key=key)["Body"].read() == body, key
    s3.put_object(Bucket="data", Key="after", Body=b"x")


def findings(store: Store) -> set[str]:
    return {it["code"] for it in store.ringfort("doctor", codes=(0, 1))["findings"]}


@contextmanager
def overwriting(s3: Any) -> Iterator[None]:
    ends = threading.Event()

    def write() -> int:
        count = 0
        while not ends.is_set():
            s3.put_object(Bucket="data", Key=f"hot/{count % 4}", Body=made_bytes(count, 60_000))
            count += 1
        return count

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            ends.set()
        assert writing.result() > 0


@pytest.fixture
def store_in(tmp_path: Path) -> Iterator[Callable[..., Store]]:
    with ExitStack() as stack:

        def make(name: str, shape: str = "one-disk") -> Store:
            (tmp_path / name).mkdir(exist_ok=True)
            disks, flags = SHAPES[shape]
            store = Store(tmp_path / name, disks, ("--partitions", "16", *flags))
            stack.callback(store.process.kill)
            return store

        yield make


@pytest.mark.parametrize("shape", SHAPES)
def test_a_server_returns_to_its_pin_with_one_command(store_in: Callable[..., Store], shape: str) -> None:
    store, restored = store_in("live", shape).start(), store_in("copy", shape)
    fill(store.s3())
    assert store.run("backup", "unpin").returncode == 1
    pin = store.ringfort("backup", "pin", "--for", "1h")
    assert "backup unpin" in store.run("backup", "pin", "--for", "1h").stderr
    assert "in use" in restore(store, "--to-pin", code=2)
    store.s3().delete_object(Bucket="data", Key="old/0")
    for source, to in zip(store.disks, restored.disks, strict=True):
        copy(source, to)
    assert store.ringfort("backup", "unpin")["problems"] == []
    store.stop()

    if len(store.disks) > 1:
        assert "of its original" in ringfort("cluster", "restore", "--data", restored.data, code=2)
    for flags in ((), ("--to-pin",), ("--auto",)):
        report = json.loads(restore(restored, *flags, "--json"))
        assert (report["is_whole"], report["pinned_at_ms"]) == (True, pin["at_ms"])
    check(restored.start().s3())
    restored.stop()
    assert "Nothing was changed" in restore(restored, "--to-pin", code=1)
    check(restored.start().s3(), {"after": b"x"})


def test_a_copy_without_a_pin_serves_and_is_whole_only_if_its_inventory_says_so(store_in: Callable[..., Store]) -> None:
    store, restored = store_in("live").start(), store_in("copy")
    fill(store.s3())
    copy(store.data / "disk1", restored.data / "disk1")
    # The other files are newer than the disk.
    store.stop()
    store.start().stop()
    shutil.copytree(store.data, restored.data, ignore=shutil.ignore_patterns("disk1"), dirs_exist_ok=True)
    assert "no pin" in restore(restored, "--to-pin", code=1)
    for inventory in restored.data.glob("disk1/inventory*"):
        inventory.unlink()
    for _ in range(2):
        said = restore(restored, code=INCOMPLETE)
        assert "INCOMPLETE" in said and "no readable inventory" in said
        assert "revocations" in said and "ringfort key list" in said
    check(restored.start().s3())


def test_only_a_copy_of_a_running_server_asks_for_its_restore(store_in: Callable[..., Store]) -> None:
    store, live, stopped = store_in("original").start(), store_in("live"), store_in("stopped")
    fill(store.s3())
    # A killed process leaves the same note, and its files stand still.
    store.process.kill()
    copy(store.data, live.data)
    assert "copy-not-restored" not in findings(store.start())
    note = store.data / "disk1/member/running"
    while_running = note.read_bytes()
    store.stop()
    copy(store.data, stopped.data)
    # A backup that overwrites the files leaves their birth times as they are.
    note.write_bytes(while_running)
    assert "copy-not-restored" in findings(store.start())
    store.stop()
    assert "copy-not-restored" not in findings(stopped.start())
    for _ in range(2):
        report = live.start().run("doctor")
        assert report.returncode == 1
        live.stop()
    ringfort(*advice(report.stdout, "cluster restore"), "--data", live.data, code=INCOMPLETE)
    check(live.start().s3())
    assert "copy-not-restored" not in findings(live)


@pytest.mark.long
def test_a_pin_outlasts_a_restart_but_not_its_time(store_in: Callable[..., Store]) -> None:
    store = store_in("live").start()
    assert "30 days" in store.run("backup", "pin", "--for", "31d").stderr
    store.ringfort("backup", "pin", "--for", "1h")
    store.process.kill()
    assert "backup-pinned" in findings(store.start())
    store.ringfort("backup", "unpin")
    store.ringfort("backup", "pin", "--for", "1s")
    wait_until(lambda: "backup-pin-ended" in findings(store), "the pin's end", 30)
    assert "expired" in store.ringfort("backup", "unpin", codes=(1,))["problems"][0]
    assert not {"backup-pinned", "backup-pin-ended"} & findings(store)


@pytest.mark.long
def test_a_booted_snapshot_keeps_its_pin_and_later_writes_need_a_choice(store_in: Callable[..., Store]) -> None:
    store, idle, pinned = store_in("live").start(), store_in("idle"), store_in("pinned")
    fill(store.s3())
    store.ringfort("backup", "pin", "--for", "10s")
    store.process.kill()
    store.start()
    wait_until(lambda: {"backup-pin-overdue", "deletions-held"} <= findings(store), "the deadline", 30)
    store.stop()
    copy(store.data, idle.data)
    restore(idle, "--auto")

    store.start().s3().put_object(Bucket="data", Key="old/0", Body=b"late")
    store.stop()
    copy(store.data, pinned.data)
    ringfort(*advice(restore(pinned, "--auto", code=2), r"cluster restore --pin \d"))
    check(pinned.start().s3())
    ringfort(*advice(restore(store, "--auto", code=2), "cluster restore"))
    check(store.start().s3(), OLD | {"old/0": b"late"})


@pytest.mark.long
def test_what_moves_after_the_pin_comes_back_from_its_old_disk(tmp_path: Path) -> None:
    store, restored, straddling = (Store(tmp_path, disks, ("--partitions", "16")) for disks in ("ab", "cd", "ef"))
    try:
        fill(store.start().s3())
        store.ringfort("backup", "pin", "--for", "1h")
        store.stop()
        copy(store.disks[0], straddling.disks[0])
        store.start()
        drained = store.ringfort("status")["nodes"][0]["disks"][1]["id"]
        store.ringfort("layout", "apply", "--yes", "--drain", drained)
        wait_until(lambda: store.ringfort("status", codes=(0, 1))["nodes"][0]["disks"][1]["rows"] == 0, "an empty disk", 120)
        for source, to in zip(store.disks, restored.disks, strict=True):
            copy(source, to)
        store.ringfort("backup", "unpin")
        # Rows that arrive after a start with the pin may be new, so the restore asks.
        ringfort(*advice(restore(restored, code=2), r"cluster restore --pin \d"))
        check(restored.start().s3())
        store.stop()
        copy(store.disks[1], straddling.disks[1])
        assert "moved between them" in restore(straddling, "--atomic", code=INCOMPLETE)
    finally:
        store.process.kill()
        restored.process.kill()


@pytest.mark.long
def test_a_server_comes_back_from_its_disk_alone(store_in: Callable[..., Store]) -> None:
    store, restored = store_in("live").start(), store_in("copy")
    fill(store.s3())
    store.ringfort("kms", "export", "--output", store.folder / "keys")
    store.stop()
    copy(store.data / "disk1", restored.data / "disk1")
    ringfort(*advice(restored.refuses_to_start()[1], "cluster restore"))
    restored.process.start()
    wait_until(lambda: "kms import" in restored.process.log_tail(), "the call for the keys", 60)
    restored.ringfort("kms", "import", store.folder / "keys")
    restored.wait_ready()
    check(store.s3(restored.endpoint))


@pytest.mark.long
def test_one_printed_command_gives_up_all_missing_disks(store_in: Callable[..., Store]) -> None:
    store, restored = store_in("live", "three-disks").start(), store_in("copy", "three-disks")
    fill(store.s3())
    wait_until(lambda: len({(it["rows"], it["chunks"]) for it in store.ringfort("status")["nodes"][0]["disks"]}) == 1, "equal disks", 60)
    store.stop()
    copy(store.data, restored.data)
    said = restore(restored, code=INCOMPLETE)
    (command,) = set(re.findall("`ringfort (unsafe-recover [^`]*)`", said))
    assert command.count("--give-up") == 2

    for line in re.findall("`(mkdir [^`]*)`", restored.refuses_to_start()[1]):
        subprocess.run(line, shell=True, check=True)
    restored.process.start()
    wait_until(lambda: not restored.process.is_alive or http_status(f"http://{restored.admin}/admin/v1/status") == 401, "the admin API", 60)
    cluster = restored.ringfort("status", codes=(0, 1))["cluster_id"]
    restored.ringfort(*shlex.split(command), "--confirm", cluster)
    restored.wait_ready()
    check(restored.s3())


@pytest.mark.long
def test_a_copy_needs_no_index_folder_and_leaves_its_originals_alone(tmp_path: Path) -> None:
    (tmp_path / "ssd").mkdir()
    store, restored = Store(tmp_path, "a", ("--partitions", "16", "--index-dir", tmp_path / "ssd")), Store(tmp_path, "b")
    try:
        fill(store.start().s3())
        wait_until(lambda: not (store.data / "disk1/index.redb").exists(), "the index's move", 60)
        store.stop()
        copy(store.data, restored.data)
        restore(restored, "--atomic")
        (index,) = tmp_path.glob("ssd/*/index.redb")
        before = index.read_bytes()
        assert "its own --index-dir" in Store(tmp_path, "b", ("--index-dir", tmp_path / "ssd")).refuses_to_start()[1]
        assert index.read_bytes() == before
        check(restored.start().s3())
        # A disk that has only moved keeps its index.
        store.data.rename(tmp_path / "c")
        store = Store(tmp_path, "c", ("--index-dir", tmp_path / "ssd"))
        check(store.start().s3())
        assert store.ringfort("status", codes=(0, 1))["nodes"][0]["disks"][0]["recovery"] == []
    finally:
        store.process.kill()
        restored.process.kill()


@pytest.mark.long
def test_a_restore_raises_an_older_store(tmp_path: Path) -> None:
    with tarfile.open(Path(__file__).resolve().parents[2] / "tests/stored/e07a261.tar.xz") as packed:
        packed.extractall(tmp_path, filter="data")
    store = Store(tmp_path, ("server",))
    restore(store, code=INCOMPLETE)
    try:
        assert store.start().s3().list_buckets()["Buckets"]
    finally:
        store.process.kill()


@pytest.mark.long
def test_restic_copies_a_pinned_server_while_compaction_has_work(store_in: Callable[..., Store]) -> None:
    store, restored = store_in("live").start(), store_in("copy")
    s3 = store.s3()
    restic(store.folder, "init")
    fill(s3)
    cold = {f"cold/{n}": made_bytes(n, 2_000) for n in range(200)}
    for key, body in cold.items():
        s3.put_object(Bucket="data", Key=key, Body=body)
        s3.put_object(Bucket="data", Key=f"{key}.warm", Body=made_bytes(key, 60_000))
    with overwriting(store.s3()):
        store.ringfort("backup", "pin", "--for", "1h")
        pinned = sorted(store.data.glob("disk1/segment-*"))[:-1]
        for key in cold:
            s3.put_object(Bucket="data", Key=f"{key}.warm", Body=b"")
        restic(store.folder, "backup", store.data.name)
        assert all(it.exists() for it in pinned)
        store.ringfort("backup", "unpin")
    wait_until(lambda: sum(not it.exists() for it in pinned) >= 2, "compaction of what was pinned", 60)
    store.stop()
    restic(store.folder, "restore", "latest", "--target", restored.folder)
    restore(restored, "--to-pin")
    check(restored.start().s3(), OLD | cold | {f"{key}.warm": made_bytes(key, 60_000) for key in cold})


def advice(text: str, command: str) -> list[str]:
    found = re.search(f"`ringfort ({command}[^`]*)`", text)
    assert found, text
    return shlex.split(found[1])


@contextmanager
def filled_cluster(folder: Path, nodes: int, disks: int = 1, replicas: int = 3, **settings: str) -> Iterator[tuple[Cluster, Any]]:
    cluster = Cluster(nodes, 1, replicas, folder=folder, disks=disks, settings={"RINGFORT_PARTITIONS": "16", **settings}).start()
    try:
        s3 = s3_client(cluster.endpoints[0], cluster.keys)
        fill(s3)
        yield cluster, s3
        assert cluster.panics() == []
    finally:
        print(cluster.log_tails())
        cluster.stop()


def put_back(cluster: Cluster, *flags: str) -> None:
    for process in cluster.processes:
        process.kill()
    for node in cluster.nodes:
        shutil.rmtree(cluster.folder / node.name)
        (cluster.folder / "backup" / node.name).rename(cluster.folder / node.name)
        ringfort("cluster", "restore", "--data", cluster.folder / node.name, *flags)


def recover_as_doctor_says(cluster: Cluster, keys: Path | None = None) -> None:
    for node in cluster.nodes:
        node.start()
    for admin in cluster.node_admin:
        wait_until(lambda admin=admin: http_status(f"http://{admin}/admin/v1/status") == 401, "the admin API", 60)
    at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
    words = [it for it in advice(ringfort("doctor", *at, code=1), "unsafe-recover") if it != "--dry-run"]
    ringfort(*words, *at, "--confirm", cluster.cluster_id)
    wait_until(cluster.is_whole, "all replicas", 60)
    if keys:
        cluster.admin("kms", "import", keys)
    cluster.ensure_all_running()


@pytest.mark.long
def test_nodes_that_were_stopped_and_copied_in_turn_come_back(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3) as (cluster, s3):
        for node in cluster.nodes:
            node.terminate()
            copy(tmp_path / node.name, tmp_path / "backup" / node.name)
            cluster.restart(node)
        put_back(cluster)
        recover_as_doctor_says(cluster)
        check(s3)


@pytest.mark.long
def test_one_node_from_a_pinned_snapshot_drops_its_pin(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3) as (cluster, s3):
        node = cluster.nodes[2]
        cluster.admin("backup", "pin", "--for", "1h")
        node.terminate()
        copy(tmp_path / node.name, tmp_path / "snapshot")
        cluster.restart(node)
        wait_until(cluster.is_whole, "all replicas", 60)
        assert cluster.admin("backup", "unpin")["problems"] == []
        node.kill()
        shutil.rmtree(tmp_path / node.name)
        (tmp_path / "snapshot").rename(tmp_path / node.name)
        cluster.restart(node)
        wait_until(cluster.is_whole, "all replicas", 60)
        wait_until(lambda: "backup" not in json.dumps(cluster.admin("doctor", codes=(0, 1))["findings"]), "the pin's end", 60)
        check(s3)


@pytest.mark.long
def test_five_nodes_with_a_code_come_back_on_other_addresses(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 5, RINGFORT_CODE="3+2") as (cluster, s3):
        with overwriting(s3):
            cluster.admin("backup", "pin", "--for", "1h")
            for number, node in enumerate(cluster.nodes):
                s3.delete_object(Bucket="data", Key=f"old/{number}")
                copy(tmp_path / node.name, tmp_path / "backup" / node.name)
            cluster.admin("backup", "unpin")
        put_back(cluster, "--auto")
        addresses = [f"127.0.0.1:{port}" for port in free_ports(5)]
        for node, listen in zip(cluster.nodes, addresses, strict=True):
            node.restart_argv = [cluster.binary, "node", "--data", str(tmp_path / node.name), "--listen", listen]
        for process in cluster.processes:
            process.restart_argv += ["--peer", ",".join(addresses)]
        recover_as_doctor_says(cluster)
        check(s3)
        wait_until(lambda: {it["address"] for it in cluster.status()["nodes"]} == set(addresses), "the new addresses", 60)


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_restores_a_coded_cluster_from_restic_with_flipped_bits_in_each_copy() -> None:
    # The service's user cannot enter pytest's folder, and perhaps not the binary's.
    with TemporaryDirectory() as name, filled_cluster(Path(name), 3, RINGFORT_CODE="2+1") as (cluster, s3):
        top = Path(name)
        top.chmod(0o755)
        binary = shutil.copy(cluster.binary, top)
        for node in cluster.nodes:
            node.terminate()
            subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", top / node.name], check=True)
            node.restart_argv[:1] = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", binary]
            cluster.restart(node)
        wait_until(cluster.is_whole, "all replicas", 60)
        needles = {"in-a-header": b"x", "small": b"in a body"}
        for key, body in needles.items():
            s3.put_object(Bucket="data", Key=key, Body=body)
        cluster.wait_converged()
        restic(top, "init")
        cluster.admin("backup", "pin", "--for", "1h")
        for key in OLD:
            s3.put_object(Bucket="data", Key=key, Body=made_bytes(key, 300_000))
        restic(top, "backup", "n1", "n2", "n3")
        cluster.admin("backup", "unpin")
        for process in cluster.processes:
            process.kill()
        for node in cluster.nodes:
            shutil.rmtree(top / node.name)

        restic(top, "restore", "latest", "--target", top)
        # The first mention of a large object's key is in the header of its fragment.
        for node, needle in zip(cluster.nodes, (b"in-a-header", b"in a body", b"old/8"), strict=True):
            data = top / node.name
            flip_bit(data / "disk1", needle)
            flip_bit(data / "disk1", b"RFPIN", "pin")
            words = advice(ringfort("cluster", "restore", "--to-pin", "--data", data, code=1), "cluster restore")
            for _ in range(2):
                assert "is damaged" in ringfort(*words, code=INCOMPLETE)
            assert {it.stat().st_uid for it in data.rglob("*")} == {NOBODY}
        recover_as_doctor_says(cluster)
        check(s3, OLD | needles)
        cluster.admin("jobs", "release")


@pytest.mark.long
def test_the_merge_refuses_mixed_pins_and_its_advice_loses_nothing(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3, RINGFORT_CODE="2+1") as (cluster, s3):
        cluster.wait_converged()
        cluster.admin("backup", "pin", "--for", "1h")
        s3.put_object(Bucket="data", Key="old/0", Body=made_bytes("later", 300_000))
        for process in cluster.processes:
            process.kill()
        for node in cluster.nodes:
            is_odd = node.name == "n3"
            ringfort("cluster", "restore", "--data", tmp_path / node.name, "--atomic" if is_odd else "--auto")
            node.start()
        at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
        wait_until(lambda: http_status(f"{at[1]}/admin/v1/status") == 401, "the admin API", 60)
        wait_until(lambda: len(cluster.admin("unsafe-recover", "--restored", "--dry-run")["restore"]["copies"]) == 3, "all disks", 60)
        refusal = ringfort("unsafe-recover", "--restored", *at, "--confirm", cluster.cluster_id, code=1)
        cluster.nodes[2].kill()
        ringfort(*advice(refusal, "unsafe-recover --restored --give-up n3"), *at, "--confirm", cluster.cluster_id)
        cluster.restart(cluster.gateways[0])
        wait_until(lambda: "restore-merging" not in json.dumps(cluster.admin("doctor", codes=(0, 1))), "the merge", 60)
        check(s3)


@pytest.mark.long
def test_a_cluster_comes_back_without_its_system_disks(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3, disks=2) as (cluster, s3):
        s3.put_object(Bucket="data", Key="sealed", Body=b"secret", ServerSideEncryption="AES256")
        cluster.admin("kms", "export", "--output", tmp_path / "keys")
        for name in SECRETS:
            copy(tmp_path / "n1" / name, tmp_path / "kept" / name)
        for process in cluster.processes:
            process.kill()
        cluster.nodes[0].restart_argv += ["--admin-listen", cluster.node_admin[0], *cluster._disks("n1")]
        for node in cluster.nodes:
            shutil.rmtree(tmp_path / node.name)
            words = advice(ringfort(*node.restart_argv[1:], code=2), "cluster restore")
            assert "authority.key" in ringfort(*words, code=2)
            mistyped = [it + "-typo" if it == str(tmp_path / node.name) else it for it in words]
            assert "-typo" in ringfort(*mistyped, code=2)
            assert not (tmp_path / f"{node.name}-typo").exists()
            shutil.copytree(tmp_path / "kept", tmp_path / node.name, dirs_exist_ok=True)
            assert "one node at a time" in ringfort(*words, "--disk", tmp_path / f"n{int(node.name[1]) % 3 + 1}-disk0", code=2)
            assert "is missing" in ringfort(*words[:-2], code=INCOMPLETE)
            ringfort(*words)
        recover_as_doctor_says(cluster, tmp_path / "keys")
        check(s3, OLD | {"sealed": b"secret"})
        cluster.join_node("n4")
        wait_until(lambda: len(cluster.status()["nodes"]) == 4, "a new node", 60)


@pytest.mark.long
def test_a_key_that_was_perhaps_deleted_waits_for_the_printed_command(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3, RINGFORT_GC_INTERVAL="1s", RINGFORT_TOMBSTONE_AGE="1s") as (cluster, s3):
        at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
        key = cluster.admin("key", "create", "--name", "old", "--role", "read-only")["access_key"]
        cluster.wait_converged()
        first, *others = cluster.nodes
        first.terminate()
        copy(tmp_path / first.name, tmp_path / "backup" / first.name)
        cluster.restart(first)
        s3.delete_object(Bucket="data", Key="old/4")
        cluster.admin("key", "delete", key)
        wait_until(lambda: sum(cluster.metric(it, "ringfort_gc_rows_dropped_total") for it in cluster.nodes) >= 2, "collection", 60)
        for node in others:
            node.terminate()
            copy(tmp_path / node.name, tmp_path / "backup" / node.name)
        put_back(cluster, "--atomic")
        for node in cluster.nodes:
            node.start()
        wait_until(lambda: http_status(f"{at[1]}/admin/v1/status") == 401, "the admin API", 60)

        def plan() -> dict:
            return cluster.admin("unsafe-recover", "--restored", "--dry-run")

        wait_until(lambda: not plan()["obstacles"], "all disks", 60)
        before = plan()["restore"]
        assert (len(before["copies"]), before["warnings"]) == (3, [])
        print(ringfort("doctor", *at, code=1), ringfort("unsafe-recover", "--restored", *at, code=2))
        print(ringfort("unsafe-recover", "--restored", "--confirm", cluster.cluster_id, *at))
        cluster.ensure_all_running()
        wait_until(cluster.is_whole, "all replicas", 60)
        check(s3)

        assert "perhaps deleted" in ringfort("doctor", *at)
        assert plan()["restore"]["perhaps_deleted"] == ["s3://data/old/4"]
        assert key not in json.dumps(cluster.admin("key", "list"))
        listed = ringfort("unsafe-recover", "--restored", *at)
        print(listed, ringfort(*shlex.split(listed.split("To keep it: ringfort ")[1]), *at))
        assert key in json.dumps(cluster.admin("key", "list"))
        assert plan()["restore"]["unconfirmed"] == []


@pytest.mark.long
def test_a_copy_from_before_a_reinstall_gets_the_new_identity(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3, disks=2) as (cluster, s3):
        node, data, disks = cluster.nodes[2], tmp_path / "n3", [tmp_path / f"n3-disk{it}" for it in range(2)]
        node.terminate()
        for disk in disks:
            copy(disk, tmp_path / "backup" / disk.name)
        shutil.rmtree(data)
        token = cluster.admin("cluster", "token", "--role", "node", "--replace", "n3")["token"]
        node.restart_argv += ["--join", token]
        cluster.restart(node)
        wait_until(lambda: len(cluster.status()["nodes"]) == 3 and cluster.is_whole(), "the replacement", 60)
        for process in cluster.processes:
            process.kill()
        for folder in (data, *disks):
            shutil.rmtree(folder)
        for disk in disks:
            (tmp_path / "backup" / disk.name).rename(disk)
        for name in ("layout", "authority.key", "authority.crt", "admin-token"):
            copy(tmp_path / "n1" / name, data / name)
        for it in cluster.nodes:
            ringfort("cluster", "restore", "--atomic", "--data", tmp_path / it.name, *cluster._disks(it.name))
        recover_as_doctor_says(cluster)
        check(s3)


@pytest.mark.long
@pytest.mark.parametrize("control", ["n1", "n3"])
def test_a_reinstall_of_the_catalogs_only_holder_says_what_helps(tmp_path: Path, control: str) -> None:
    with filled_cluster(tmp_path, 3, disks=2, replicas=1) as (cluster, s3):
        cluster.admin("layout", "apply", "--yes", "--wait", "--control", control)
        cluster.admin("layout", "apply", "--yes", "--wait", "--drain", "n1", "--drain", "n2")
        node, data = cluster.nodes[2], tmp_path / "n3"
        node.kill()
        shutil.rmtree(data)
        at = ("--data", tmp_path / "n1", "--json")
        node.restart_argv += ["--join", json.loads(ringfort("cluster", "token", "--role", "node", "--replace", "n3", *at))["token"]]
        node.start()
        words = advice(node.log_with("cluster restore"), "cluster restore")
        for process in cluster.processes:
            process.kill()
        shutil.rmtree(data)
        for name in SECRETS:
            copy(tmp_path / "n1" / name, data / name)
        for it in cluster.nodes:
            ringfort(*words, "--data", tmp_path / it.name, *cluster._disks(it.name))
        recover_as_doctor_says(cluster)
        check(s3)


def problems(cluster: Cluster) -> list[dict]:
    findings = cluster.admin("doctor", codes=(0, 1))["findings"]
    # The test machine's own file system may be nearly full.
    return [it for it in findings if it["is_problem"] and it["code"] != "disk-nearly-full"]


def printed(cluster: Cluster, words: str) -> list[dict]:
    """Waits for a step with these words. Returns it and those that follow it."""

    def find() -> list[dict]:
        for problem in problems(cluster):
            for at, step in enumerate(problem["steps"]):
                if words in step["text"]:
                    assert not any(it["gives_up_data"] for it in problem["steps"][:at])
                    return problem["steps"][at:]
        return []

    return wait_until(find, f"a step with {words!r}", 60, 1)


def rebuild_folder(cluster: Cluster, lacking: str, lost: str) -> None:
    """Follows the five steps for n2. `lost` names the node or disk that will not return."""
    top = cluster.folder
    find, stop, put, prepare, recover = (it["text"] for it in printed(cluster, f"cannot join while {lacking}")[:5])
    assert all(name in find for name in SECRETS)

    assert stop.startswith("Stop every node")
    for node in cluster.nodes:
        node.kill()

    assert put.startswith("Copy the three files")
    (top / "n2").mkdir(exist_ok=True)
    for name in SECRETS:
        shutil.copy(top / "n1" / name, top / "n2")

    *words, data_flag, _, disk_flag, _ = advice(prepare, "cluster restore")
    left = [it for it in cluster.nodes if it.name != lost]
    for node in left:
        disks = [f"{disk_flag}={it}" for it in sorted(top.glob(f"{node.name}-disk*"))]
        ringfort(*words, data_flag, top / node.name, *disks, code=0 if len(disks) == 2 else INCOMPLETE)
    for node, admin in zip(left, cluster.node_admin, strict=False):
        node.start()
        wait_until(lambda admin=admin: http_status(f"http://{admin}/admin/v1/status") == 401, "the admin API", 60)

    assert "--give-up NAME" in recover
    words = [*advice(recover, "unsafe-recover"), "--give-up", lost]
    wait_until(lambda: not cluster.admin(*words, "--dry-run")["obstacles"], "all disks", 60, 1)
    ringfort(*words, "--data", top / "n1", "--confirm", cluster.cluster_id)


def is_healthy_after_commands(cluster: Cluster) -> bool:
    """Runs the changes of the layout that `doctor` asks for. `repair` saves the wait for the next comparison."""
    cluster.admin("repair", codes=(0, 1))
    left = problems(cluster)
    for command in {it["steps"][0].get("command") or "" for it in left}:
        if command.startswith("ringfort layout apply"):
            cluster.admin(*shlex.split(command)[1:], "--yes")
    return not left


@pytest.mark.long
@pytest.mark.parametrize("lacking", ["the catalog", "the control set"])
def test_printed_steps_rebuild_a_data_folder_when_no_join_can_work(tmp_path: Path, lacking: str) -> None:
    """n3 also loses the catalog's disk, or everything. So some objects need the fragments on the disks of n2."""
    with filled_cluster(tmp_path, 3, disks=2, RINGFORT_CODE="2+1", RINGFORT_DOWN_AFTER="3s") as (cluster, s3):
        s3.put_object(Bucket="data", Key="sealed", Body=b"secret", ServerSideEncryption="AES256")
        cluster.admin("kms", "export", "--output", tmp_path / "keys")
        cluster.admin("repair")
        ids = [it["id"] for node in cluster.status()["nodes"] if node["name"] == "n3" for it in node["disks"]]
        for node in cluster.nodes[1:]:
            node.kill()
        shutil.rmtree(tmp_path / "n2")
        lost = "n3"
        if lacking == "the catalog":
            disk = next(it.parent for it in tmp_path.glob("n3-disk*/segment-*") if b"bucket/data" in it.read_bytes())
            shutil.rmtree(disk)
            lost = ids[int(disk.name[-1])]
            cluster.nodes[2].start()
        assert lacking in ringfort(*cluster.nodes[1].restart_argv[1:], code=2)

        rebuild_folder(cluster, lacking, lost)
        wait_until(cluster.is_whole, "all replicas", 60)
        wait_until(lambda: is_healthy_after_commands(cluster), "a healthy store", 60, 1)
        check(s3, OLD | {"sealed": b"secret"})
