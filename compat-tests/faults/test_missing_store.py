"""A disk that is not mounted never becomes an empty store, or a new disk on the system's own."""

import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from contextlib import ExitStack

import pytest
from harness.cluster import Cluster
from harness.packages import ROOT
from harness.process import PATIENCE, wait_until
from harness.store import Store

pytestmark = [pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"), pytest.mark.timeout(600)]
SMALL = ("--partitions", "4", "--disk-reserve-mib", "1")
MINIO = {"MINIO_ROOT_USER": "root-user", "MINIO_ROOT_PASSWORD": "root-secret"}
FROM_RECORD, FROM_FSTAB = "held one on another file system", "which /etc/fstab lists"


class Host:
    """Disks to mount, and an /etc/fstab that only the processes of the test see."""

    def __init__(self, folder, undo):
        self.folder, self.undo, self.fstab = folder, undo, folder / "fstab"
        self.fstab.touch()
        self.mounted = []
        undo.callback(lambda: [self.unmount(it) for it in self.mounted[::-1]])

    def mount(self, name, disk=None):
        """Mounts a disk, by default the folder's usual one. Its files outlive the mount."""
        device = self.folder / "devices" / (disk or name)
        if not device.exists():
            self._mount(device, "-t", "tmpfs", "-o", "size=4g", "ringfort-test")
        self._mount(self.folder / name, "--bind", device)
        return self.folder / name

    def mount_new(self, name, image, kind="ext4"):
        with (self.folder / image).open("wb") as file:
            file.truncate(1 << 30)
        subprocess.run([f"mkfs.{kind}", "-q", self.folder / image], check=True)
        self._mount(self.folder / name, "-o", "loop", self.folder / image)

    def _mount(self, point, *words):
        point.mkdir(parents=True, exist_ok=True)
        done = subprocess.run(["mount", *words, point], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            pytest.skip(f"cannot mount here: {done.stderr.strip()}")
        self.mounted.append(point)

    def unmount(self, name):
        subprocess.run(["umount", self.folder / name], check=True)
        self.mounted.remove(self.folder / name)

    def expect(self, *names):
        escaped = (str(self.folder / it).replace(" ", r"\040") for it in names)
        self.fstab.write_text("".join(f"LABEL=disk {it} ext4 nofail 0 2\n" for it in escaped))

    def entering(self, first="true"):
        """Goes before a command, which then sees the test's fstab."""
        return ["unshare", "--mount", "sh", "-ec", f'mount --bind "$0" /etc/fstab; {first}; exec "$@"', str(self.fstab)]

    def store(self, *disks, more=(), first="true"):
        store = Store(self.folder, disks, (*SMALL, *more))
        store.process.argv = store.process.restart_argv = self.entering(first) + store.process.argv
        self.undo.callback(store.process.kill)
        return store

    def run(self, *words, **env):
        return run([*self.entering(), os.environ["RINGFORT_BIN"], *words], cwd=self.folder, env=os.environ | env)


@pytest.fixture
def host(tmp_path, monkeypatch):
    if os.geteuid() != 0 or not os.path.exists("/etc/fstab"):
        pytest.skip("needs root, and an /etc/fstab to cover")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with ExitStack() as undo:
        yield Host(tmp_path, undo)


def run(argv, **options):
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60 * PATIENCE, check=False, **options)
    return done.returncode, done.stdout


def assert_refused(argv, says, **options):
    """Both `--check` and a start exit with 1. Returns what the start says."""
    for more in (["--check"], []):
        code, said = run([*argv, *more], **options)
        assert code == 1 and says in said, said
    return said


def override(said):
    subprocess.run(re.search(r"`(rm .*?)`", said)[1], shell=True, check=True)


def fill(store):
    store.start().s3().create_bucket(Bucket="kept")
    wait_until(store.is_whole, "all replicas", 60)
    store.stop()
    return store


def buckets(store):
    names = [it["Name"] for it in store.start().s3().list_buckets()["Buckets"]]
    store.stop()
    return names


@pytest.mark.parametrize("data", ["my disk", "my disk/data", "link/data"])
def test_a_server_waits_for_its_disk_and_an_override_counts_once(host, data):
    disk = host.mount("my disk")
    (disk / "inner").mkdir()
    (host.folder / "link").symlink_to("my disk/inner")
    store = fill(host.store(data))
    host.unmount("my disk")
    assert_refused(store.process.argv, FROM_RECORD)
    relative = host.run("server", "--check", "--data", f"./{data}/")
    assert relative[0] == 1 and FROM_RECORD in relative[1], relative
    assert os.listdir(disk) == []
    host.mount("my disk")
    assert buckets(store) == ["kept"]

    host.unmount("my disk")
    host.mount_new("my disk", "image")
    (disk / "inner").mkdir()
    override(assert_refused(store.process.argv, FROM_RECORD))
    assert buckets(store) == []
    host.unmount("my disk")
    assert_refused(store.process.argv, FROM_RECORD)


def test_a_state_folder_on_the_missing_disk_hides_nothing(host, monkeypatch):
    disk = host.mount("disk")
    spare = host.folder / "spare"
    spare.mkdir()
    monkeypatch.setenv("XDG_STATE_HOME", str(disk / "state"))
    store = fill(host.store("disk/data", first=f"mount --bind {spare} /var/tmp"))
    host.unmount("disk")
    assert_refused(store.process.argv, FROM_RECORD)
    host.mount("disk")
    assert buckets(store) == ["kept"]


def test_another_disk_of_the_same_type_is_noticed(host):
    host.mount_new("disk", "first")
    store = fill(host.store("disk/data"))
    host.unmount("disk")
    host.mount_new("disk", "second")
    assert_refused(store.process.argv, FROM_RECORD)


def test_a_deleted_folder_or_a_new_tmpfs_gives_a_new_store(host):
    host.mount("disk")
    store = fill(host.store("disk/data", "disk/data/disk2", "disk/data/disk3"))
    shutil.rmtree(store.data)
    assert buckets(store) == []
    host.unmount("disk")
    host.mount("disk", "after a reboot")
    assert buckets(store) == []


@pytest.mark.parametrize("first", ["true", "mount --bind {0} {0}"], ids=["plain", "as-systemd-binds-it"])
def test_no_store_is_created_below_a_mount_point_of_fstab(host, first):
    disk = host.folder / "disk"
    disk.mkdir()
    host.expect("disk")
    store = host.store("other", "disk/data", first=first.format(disk))
    assert f"remove {disk} from /etc/fstab" in assert_refused(store.process.argv, FROM_FSTAB)
    for words in (["cluster", "init", "--data", "disk/n1"], ["cluster", "init", "--data", "n1", "--disk", "disk"]):
        code, said = host.run(*words)
        assert code == 1 and FROM_FSTAB in said, said
    assert_refused(host.store("other", more=("--index-dir", disk)).process.argv, FROM_FSTAB)
    assert os.listdir(disk) == [] and not (host.folder / "n1").exists() and not store.data.exists()
    host.mount("disk")
    assert buckets(store) == []


def test_the_first_disk_may_have_a_mount_of_its_own(host):
    host.expect("data/disk1")
    assert_refused(host.store("data").process.argv, FROM_FSTAB)


def test_the_images_user_keeps_the_record_in_roots_home(host, monkeypatch):
    with tempfile.TemporaryDirectory() as top:
        os.chmod(top, 0o755)
        binary = shutil.copy(os.environ["RINGFORT_BIN"], top)
        monkeypatch.setenv("RINGFORT_BIN", binary)
        monkeypatch.setenv("RINGFORT_RUN_AS", "10001:10001")
        monkeypatch.setenv("XDG_STATE_HOME", f"{top}/state")
        disk = host.mount(f"{top}/disk", "disk")
        try:
            store = fill(host.store(disk / "data"))
            assert store.data.stat().st_uid == 10001
        finally:
            host.unmount(disk)
        assert_refused(store.process.argv, FROM_RECORD)
        assert os.listdir(disk) == []


def test_a_store_without_a_record_starts_anywhere_and_gets_one(host):
    """As after an upgrade. An earlier accident has left a second store below the mount point."""
    store = fill(host.store("disk"))
    shutil.rmtree(host.folder / "state")
    host.expect("disk")
    assert buckets(store) == ["kept"]
    host.expect()
    host.mount("disk")
    override(assert_refused(store.process.argv, FROM_RECORD))
    assert buckets(store) == []
    shutil.rmtree(host.folder / "state")
    assert buckets(store) == []
    host.unmount("disk")
    assert_refused(store.process.argv, "holds other files than at the last start")


def test_a_server_runs_without_one_disk_of_three_but_fills_no_bare_mount_point(host):
    disks = [host.mount(it) for it in "abc"]
    host.expect(*"abc")
    store = fill(host.store(*"abc"))
    s3 = store.s3()
    for away in "ac":
        host.unmount(away)
        assert run([*store.process.argv, "--check"])[0] == 0
        store.start()
        s3.put_object(Bucket="kept", Key=away, Body=b"x")
        store.stop()
        assert os.listdir(host.folder / away) == []
        host.mount(away)

    host.unmount("b")
    (disks[1] / "new-disk").touch()
    assert_refused(store.process.argv, FROM_FSTAB)
    (disks[1] / "new-disk").unlink()
    host.unmount("c")
    assert_refused(store.process.argv, "ount ")
    host.unmount("a")
    assert_refused(store.process.argv, FROM_RECORD)
    assert [os.listdir(it) for it in disks] == [[], [], []]


def test_a_drained_disk_is_not_created_again_on_its_mount_point(host):
    host.mount("b")
    store = host.store("a", "b").start()
    (node,) = store.ringfort("status")["nodes"]
    second = node["disks"][1]["id"]
    store.ringfort("layout", "apply", "--yes", "--wait", "--drain", second, timeout_seconds=120)
    store.ringfort("layout", "apply", "--yes", "--remove", second)
    store.stop()
    host.unmount("b")
    assert buckets(store) == []
    assert os.listdir(host.folder / "b") == []


def test_a_member_with_its_token_in_its_settings_waits_for_its_folder(host):
    folders = [host.mount(it) for it in ("n2", "g1")]
    cluster = Cluster(gateways=1, folder=host.folder).start()
    host.undo.callback(lambda: [it.kill() for it in cluster.processes])
    for process, folder in zip((cluster.nodes[1], cluster.gateways[0]), folders, strict=True):
        process.kill()
        host.unmount(folder.name)
        assert "--join" in process.argv
        assert_refused(process.argv, FROM_RECORD)
        assert os.listdir(folder) == []
        host.mount(folder.name)
        process.start()
    cluster.wait_all_ready()


def test_a_node_needs_one_of_its_disks(host):
    disks = [host.mount(f"n2-disk{it}") for it in range(2)]
    cluster = Cluster(gateways=1, folder=host.folder, disks=2).start()
    host.undo.callback(lambda: [it.kill() for it in cluster.processes])
    node = cluster.nodes[1]
    node.kill()
    host.unmount(disks[0])
    assert run([*node.argv, "--check"])[0] == 0
    node.start()
    cluster.wait_node_ready(1)
    node.kill()
    host.unmount(disks[1])
    assert_refused(node.argv, "ount it")
    assert [os.listdir(it) for it in disks] == [[], []]


def unpack_minio(folder):
    with tarfile.open(ROOT / "gateway/minio-volume/fixtures/single.tar.gz") as archive:
        archive.extractall(folder, filter="data")


def test_minios_volume_is_awaited_before_and_after_its_takeover(host):
    host.expect("minio")
    for words, env in ((["minio/0"], {}), (["./other"], {"MINIO_VOLUMES": "minio/0"})):
        code, said = host.run("server", "--check", *words, **MINIO, **env)
        assert code == 1 and FROM_FSTAB in said, said
    host.expect()
    unpack_minio(host.mount("minio"))
    assert host.run("takeover", "run", "--dry-run", "minio/0", **MINIO)[0] == 0
    assert not (host.folder / "state").exists()
    code, said = host.run("takeover", "run", "minio/0", *SMALL, **MINIO)
    assert code == 0, said
    host.unmount("minio")
    assert_refused([os.environ["RINGFORT_BIN"], "server", host.folder / "minio/0"], FROM_RECORD)


def test_the_image_creates_no_store_beside_a_mounted_minio_volume(host):
    unpack_minio(host.mount("minio"))
    image = {"RINGFORT_RUN_AS": "root", "RINGFORT_DATA": str(host.folder / "data"), **MINIO}
    for words in ([], ["./other"]):
        code, said = host.run("server", "--check", *words, **image)
        assert code == 2 and "which is mounted in this container" in said, said
    for words in (["--data", "other"], ["minio/0"], ["./other", "--takeover-from", "minio/0"]):
        code, said = host.run("server", "--check", *words, **image)
        assert code == 0, said


def test_a_copy_of_the_first_folder_opens_no_disk_of_its_original_unasked(tmp_path):
    store = fill(Store(tmp_path, ("first", "second"), SMALL))
    copy = shutil.copytree(store.data, tmp_path / "copy")
    alone = [store.binary, "server", "--data", copy]
    for more in (["--check"], []):
        code, said = run([*alone, *more])
        assert code == 2 and str(tmp_path / "second") in said, said
    assert run([*alone, "--data", tmp_path / "second", "--check"])[0] == 0
    assert buckets(store) == ["kept"]
    shutil.rmtree(store.data)
    assert run([*alone, "--check"])[0] == 0


def test_a_home_that_cannot_be_written_gives_a_new_store_that_says_so(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
    store = Store(tmp_path, more=SMALL).start()
    try:
        status = store.ringfort("status")
        assert status["cluster_id"] in store.process.log_with("found no store: creating a new one")
        assert "store       NEW" in run([store.binary, "status", "--data", store.data])[1]
        store.stop()
        assert store.start().ringfort("status")["new_since_ms"] == status["new_since_ms"]
        assert store.process.log_with("is ready").count("creating a new one") == 1
    finally:
        store.process.kill()


def test_a_server_starts_only_with_the_store_that_it_expects(tmp_path, monkeypatch):
    store = Store(tmp_path, more=SMALL).start()
    try:
        own = store.ringfort("status")["cluster_id"]
        store.stop()
        assert_refused([*store.process.argv, "--store-id", "0" * 32], f"holds the store {own}")
        assert run([*store.process.argv, "--store-id", "mine"])[0] == 2
        monkeypatch.setenv("RINGFORT_STORE_ID", own)
        assert buckets(store) == []
        shutil.rmtree(store.data)
        assert_refused(store.process.argv, "holds no store")
        assert not store.data.exists()
    finally:
        store.process.kill()


def test_doctor_names_a_dead_first_disk_and_the_way_on(host):
    host.mount_new("a", "a.img", "xfs")
    store = host.store("a/store", "b", "c").start()
    subprocess.run(["xfs_io", "-x", "-c", "shutdown", host.folder / "a"], check=True)

    def doctor(folder):
        return subprocess.run([store.binary, "doctor", "--data", folder], capture_output=True, text=True, check=False)

    said = doctor(store.data).stderr
    assert "has probably failed" in said and "one of their folders as --data" in said, said
    wait_until(lambda: "a/store" in doctor(store.disks[1]).stdout, "a report of the dead disk", 60)
