"""`ringfort server` on one disk and on several: replicas, disk space, lost disks and refused settings."""

import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
from harness.cluster import http_status
from harness.made import made_bytes
from harness.process import ManagedProcess, wait_until
from harness.store import Store

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(1200),
]
BODIES = {f"k{size}": made_bytes(size, size) for size in (0, 1, 4_096, 300_000, 5_000_000)}


def fill(store):
    s3 = store.s3()
    s3.create_bucket(Bucket="kept")
    for key, body in BODIES.items():
        s3.put_object(Bucket="kept", Key=key, Body=body)


def assert_kept(s3):
    for key, body in BODIES.items():
        assert s3.get_object(Bucket="kept", Key=key)["Body"].read() == body, key


def test_one_folder_has_one_replica_and_takes_little_more_space_than_the_data(tmp_path):
    store = Store(tmp_path).start()
    try:
        assert store.used_bytes() < 20_000_000
        assert store.process.log_with("1 of each object, on one disk")
        assert store.ringfort("layout", "show")["replicas"] == 1
        fill(store)
        stored = sum(map(len, BODIES.values()))
        assert stored < store.used_bytes() < 2 * stored + 20_000_000
        store.stop()
        store.start()
        assert_kept(store.s3())
    finally:
        store.process.terminate()


@pytest.mark.skipif("1" not in map(os.environ.get, ("RINGFORT_FULL", "RINGFORT_LONG")), reason="writes 1 GiB: needs --full")
def test_footprint_of_one_gib(tmp_path):
    def show(when):
        memory = store.process.memory()
        sizes = {"disk": store.used_bytes(), "memory": memory["VmRSS"], "peak memory": memory["VmHWM"]}
        print(when, ", ".join(f"{name} {size / 2**20:.1f} MiB" for name, size in sizes.items()))

    store = Store(tmp_path).start()
    try:
        show("empty:")
        s3 = store.s3()
        s3.create_bucket(Bucket="kept")
        for number in range(1024):
            s3.put_object(Bucket="kept", Key=str(number), Body=made_bytes(number, 2**20))
        show("1 GiB:")
        assert 2**30 < store.used_bytes() < 1.6 * 2**30
        store.stop()
        store.start()
        show("restarted:")
    finally:
        store.process.terminate()


def test_indexes_move_to_another_folder_and_losing_it_loses_no_object(tmp_path: Path) -> None:
    ssd = tmp_path / "ssd"
    plain, store = (Store(tmp_path, disks=("a", "b"), more=more) for more in ((), ("--index-dir", ssd)))

    def have_moved() -> bool:
        return [ssd in index.parents for index in tmp_path.rglob("index.redb")] == [True, True]

    def doctor_blames_the_ssd() -> bool:
        findings = store.ringfort("doctor", codes=(0, 1))["findings"]
        return ["--index-dir" in it["remedy"] for it in findings if it["code"] == "disk-closed"] == [True, True]

    try:
        fill(plain.start())
        plain.stop()
        code, log = store.refuses_to_start()
        assert code == 1 and "is not a folder" in log
        ssd.mkdir()
        store.start()
        wait_until(have_moved, "both indexes in their folder", 60)
        away = ssd.rename(tmp_path / "away")
        wait_until(doctor_blames_the_ssd, "the advice to keep both disks", 60)
        away.rename(ssd)
        wait_until(store.is_whole, "both disks", 60)
        store.stop()
        assert "give --index-dir at every start" in plain.refuses_to_start()[1]
        shutil.rmtree(ssd)
        ssd.mkdir()
        assert f"{ssd}/new-disk" in store.refuses_to_start()[1]
        assert list(ssd.iterdir()) == []
        (ssd / "new-disk").touch()
        assert_kept(store.start().s3())
        wait_until(store.is_whole, "every replica", 60)
        assert have_moved()
        store.stop()
        subprocess.run([store.binary, "node", "rebuild-index", "--data", store.data], check=True)
        assert_kept(plain.start().s3())
    finally:
        plain.process.terminate()
        store.process.terminate()


def replace(store, disk):
    """By docs/guide/failures.md: an empty disk, and a file that says that it is new."""
    shutil.rmtree(disk)
    holds = disk / "disk1" if disk == store.data else disk
    holds.mkdir(parents=True, exist_ok=True)
    (holds / "new-disk").touch()


def test_three_disks_have_three_replicas_and_any_disk_can_be_lost(tmp_path):
    store = Store(tmp_path, disks=("a", "b", "c")).start()
    try:
        # The folders of this test are on one file system.
        assert store.process.log_with("on the same disk")
        fill(store)
        store.stop()
        a, b, c = store.disks
        for folders, says in [([b], "further disk"), ([b, a, c], "further disk"), ([tmp_path / "new", a], "first folder")]:
            code, said = check_settings(tmp_path, *(word for folder in folders for word in ("--data", folder)))
            assert code == 2 and says in said, said
        # The first disk also has the store's own files. The layout is still the first one.
        replace(store, store.data)
        code, said = check_settings(tmp_path, "--data", a)
        assert code == 2 and "name the store's other folders" in said, said
        # Without `term`, the copies are as an older release leaves them: they may be behind, so a recovery is needed.
        for disk in (b, c):
            (disk / "store" / "term").unlink()
        # S3 opens without a quorum, also when it is restarted, and the bucket follows.
        store.process.restart_argv += ["--bucket", "late"]
        for _ in range(2):
            store.process.terminate()
            store.process.start()
            wait_until(lambda: http_status(f"http://{store.endpoint}/health/live") == 200, "S3 without a quorum", 60)
            assert (a / "disk1" / "new-disk").exists()
        recover(store)
        store.wait_ready()
        assert_kept(store.s3())
        wait_until(lambda: "late" in [it["Name"] for it in store.s3().list_buckets()["Buckets"]], "the bucket", 60)
        wait_until(lambda: not (a / "disk1" / "new-disk").exists(), "a disk that is new no more", 60)
        wait_whole(store)
        for disk in (b, a):
            store.stop()
            replace(store, disk)
            store.start()
            assert_kept(store.s3())
            wait_whole(store)
    finally:
        store.process.terminate()


def test_a_server_starts_without_any_one_disk_and_takes_it_back(tmp_path):
    store = Store(tmp_path, disks=("a", "b", "c")).start()
    try:
        fill(store)
        s3 = store.s3()
        # Commands find the admin token on a further disk, too.
        a, b, store.data = store.disks
        for disk in (a, b):
            store.stop()
            away = disk.rename(tmp_path / "away")
            disk.mkdir()
            store.start()
            assert_kept(s3)
            s3.put_object(Bucket="kept", Key=disk.name, Body=b"degraded")
            assert str(disk) in str(store.ringfort("doctor", codes=(1,)))
            assert not os.listdir(disk)
            away.rename(disk)
            wait_whole(store)
        assert s3.get_object(Bucket="kept", Key="a")["Body"].read() == b"degraded"
        assert "old copy" not in (tmp_path / "server.log").read_text()
    finally:
        store.process.terminate()


@pytest.mark.parametrize(("stale", "unmounted", "empty"), ["cab", "acb", "cad"])
def test_an_empty_folder_does_not_outvote_a_missing_disk(tmp_path, stale, unmounted, empty):
    """Together with a disk that missed writes, it would fork the layout, and the disk that has them would return as an old copy."""
    store = Store(tmp_path, disks=("a", "b", "c"), more=("--partitions", "16")).start()
    stale, unmounted, b, away = (tmp_path / name for name in (stale, unmounted, "b", "away"))
    try:
        s3 = store.s3()
        s3.create_bucket(Bucket="kept")
        wait_whole(store)
        store.stop()
        stale.rename(away)
        store.start()
        s3.put_object(Bucket="kept", Key="k", Body=b"on two disks")
        store.stop()
        away.rename(stale)
        unmounted.rename(away)
        if empty == "b":
            replace(store, b)
        else:
            shutil.rmtree(b)
            store.process.restart_argv += ["--data", str(tmp_path / "d"), "--data", str(tmp_path / "e")]
        code, said = store.refuses_to_start()
        assert code == 1 and "only 1 of the server's 3 disks" in said, said
        away.rename(unmounted)
        store.start()
        assert s3.get_object(Bucket="kept", Key="k")["Body"].read() == b"on two disks"
    finally:
        store.process.terminate()


def test_a_first_disk_that_disappears_is_rebuilt_on_the_others_and_can_return(tmp_path):
    store = Store(tmp_path, disks=("a", "b", "c", "d"), more=("--partitions", "16", "--down-after", "3s", "--out-after", "4s")).start()
    try:
        fill(store)
        s3 = store.s3()
        a, store.data = store.disks[:2]
        a.rename(tmp_path / "away")

        def standings():
            return [disk["standing"] for disk in store.ringfort("status", codes=(0, 1))["nodes"][0]["disks"]]

        wait_until(lambda: "out" in standings(), "a disk that is out", 60)
        wait_whole(store)
        store.stop()
        store.start()
        assert_kept(s3)
        assert not a.exists()

        def disks():
            return store.ringfort("status", codes=(0, 1))["nodes"][0]["disks"]

        [out] = [disk["id"] for disk in disks() if disk["standing"] == "out"]
        (tmp_path / "away").rename(a)
        wait_until(lambda: not any(disk["writes_closed"] for disk in disks()), "the disk to open", 60)
        store.ringfort("layout", "apply", "--use", out, "--yes", "--wait")
        assert all(disk["standing"] == "in" and disk["partitions"] for disk in disks())
        store.stop()
        store.start()
        assert_kept(s3)
    finally:
        store.process.terminate()


def test_a_first_start_that_fails_decides_nothing(tmp_path):
    """The first start finds its port taken, the second one a folder that cannot be a disk."""
    store = Store(tmp_path, disks=("a", "b", "c"))
    one = [word for word in store.process.argv if word not in (str(store.disks[1]), str(store.disks[2]))][:-2]
    alone = ManagedProcess("alone", one, tmp_path / "alone.log")
    host, port = store.endpoint.split(":")
    try:
        with socket.create_server((host, int(port))):
            alone.start()
            assert alone.wait(60) == 1 and "cannot listen" in alone.log_tail()
        store.disks[2].mkdir()
        (store.disks[2] / "somebody's").write_text("file")
        code, said = store.refuses_to_start()
        assert code == 1 and f"cannot open {store.disks[2]}" in said, said
        (store.disks[2] / "somebody's").unlink()
        store.start()
        layout = store.ringfort("layout", "show")
        assert (layout["replicas"], len(layout["nodes"][0]["disks"])) == (3, 3)
    finally:
        alone.terminate()
        store.process.terminate()


def wait_whole(store):
    wait_until(store.is_whole, "three replicas of everything", 120)


def recover(store):
    """Lets its node decide about the layout again."""
    wait_until(lambda: http_status(f"http://{store.admin}/admin/v1/layout") == 401, "the admin API", 60)
    cluster = store.ringfort("layout", "show")["cluster_id"]
    store.ringfort("unsafe-recover", "--confirm", cluster)


def test_a_folder_of_minio_is_refused(tmp_path):
    (tmp_path / "data/.minio.sys").mkdir(parents=True)
    code, said = check_settings(tmp_path, "--data", "data")
    assert code == 2 and "MinIO" in said, said


def test_the_first_start_takes_the_admin_token_from_a_file(tmp_path, monkeypatch):
    token = tmp_path / "token"
    monkeypatch.setenv("RINGFORT_ADMIN_TOKEN_FILE", str(token))
    token.write_text("short")
    code, said = check_settings(tmp_path)
    assert code == 2 and "at least 32" in said, said
    token.write_text("a" * 32)
    store = Store(tmp_path).start()
    try:
        # An operator runs this in the container, with the server's variables.
        assert store.ringfort("status")["is_ready"]
        store.stop()
        token.write_text("b" * 32)
        store.start()
        assert store.ringfort("status")["is_ready"]
        assert (store.data / "admin-token").read_text().strip() == "b" * 32
    finally:
        store.process.terminate()


def check_settings(folder, *words):
    argv = [os.path.abspath(os.environ["RINGFORT_BIN"]), "config", "check", "server", *words]
    done = subprocess.run(argv, cwd=folder, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("words", "code", "says"),
    [
        (["--data", "new"], 0, "valid"),
        (["--data", "new", "--data", "other", "--replicas", "3"], 2, "3 disks"),
        (["--data", "new", "--data", "other"], 2, "no mirror"),
        (["--data", "new", "--data", "new"], 2, "twice"),
        (["--data", "new", "--listen", "9000"], 2, "not an address"),
        (["--data", "new", "--advertise", "h:1"], 2, "--node-listen"),
        (["--data", "new", "--node-listen", ":1"], 2, "--advertise"),
        (["--data", "new", "--node-listen", "127.0.0.1:1", "--replicas", "3"], 2, "leave out --replicas"),
        (["--listen", ":9001"], 2, "both use port 9001"),
        (["--listen", "127.0.0.2:9001"], 0, "valid"),
        (["--node-listen", "127.0.0.1:9000"], 2, "both use port 9000"),
        (["--node-listen", ":1", "--advertise", "n1"], 2, "a host and a port"),
        (["--node-listen", ":1", "--advertise", "http://n1:1"], 2, "a host and a port"),
        (["--node-listen", ":1", "--advertise", "127.0.0.1:0"], 2, "a host and a port"),
        (["--node-listen", ":1", "--advertise", "[::1]:1"], 0, "valid"),
        (["--region", "a/b"], 2, "--region"),
        (["--data", "wrong.toml"], 2, "is a file"),
        (["--config", "absent.toml"], 2, "does not exist"),
        (["--data", "new", "--config", "wrong.toml"], 2, "lisen"),
    ],
)
def test_settings_are_checked_without_a_start(tmp_path, words, code, says):
    (tmp_path / "wrong.toml").write_text('lisen = ":9000"\n')
    found, said = check_settings(tmp_path, *words)
    assert found == code and says in said, said
    assert os.listdir(tmp_path) == ["wrong.toml"]


def test_any_folder_of_a_server_replaces_its_admin_token(tmp_path):
    store = Store(tmp_path, disks=("a", "b", "c")).start()
    homes = [store.data, *(disk / "store" for disk in store.disks[1:])]

    def replace(folder):
        argv = [store.binary, "cluster", "admin-token", "--data", folder]
        return subprocess.run(argv, capture_output=True, text=True, check=True).stderr

    def tokens():
        return {(home / "admin-token").read_text() for home in homes if home.exists()}

    try:
        wait_until(lambda: all((home / "server.json").exists() for home in homes), "the copies", 60)
        store.stop()
        old = tokens()
        replace(store.disks[2])
        new = tokens()
        assert len(new) == 1 and new != old
        store.start().ringfort("key", "list")
        store.stop()
        # A copy of a folder is not the server.
        replace(shutil.copytree(store.disks[1], tmp_path / "backup"))
        assert tokens() == new
        store.data.rename(tmp_path / "away")
        assert "may return with the old token" in replace(store.disks[1])
        assert len(tokens()) == 1 and tokens() != new
    finally:
        store.process.terminate()


@pytest.mark.timeout(300)
def test_a_store_serves_while_the_system_refuses_new_threads():
    # The limit does not bind root, and another user can reach neither `tmp_path` nor every checkout.
    as_user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] if os.geteuid() == 0 else []
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o777)
        store = Store(Path(folder))
        store.process.argv[:1] = [*as_user, shutil.copy(store.binary, folder)]
        try:
            fill(store.start())
            # The main thread, two of the engine, two for output, the runtime's workers, and one in reserve.
            at_rest = 6 + len(os.sched_getaffinity(0))
            wait_until(lambda: len(os.listdir(f"/proc/{store.process.pid}/task")) <= at_rest, "the end of spare threads", 30)
            subprocess.run([*as_user, "prlimit", f"--pid={store.process.pid}", "--nproc=1:"], check=True)
            s3 = store.s3()
            s3.put_object(Bucket="kept", Key="k300000", Body=BODIES["k300000"])
            assert_kept(s3)
            assert "panicked" not in store.process.log_path.read_text()
        finally:
            store.process.kill()
