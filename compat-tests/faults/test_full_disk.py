"""A server's only disk is full to its last byte. It starts, serves reads, and what `doctor` prints leads back to health."""

import io
import os
import re
import signal
import subprocess
import tarfile
from contextlib import ExitStack, suppress

import pytest
from botocore.exceptions import ClientError
from harness.made import made_bytes
from harness.process import wait_until
from harness.store import Store

pytestmark = [pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"), pytest.mark.timeout(900)]
MIB = 1 << 20
FILE_SYSTEMS = ["ext4", "xfs", "btrfs"]
BUCKET = "data"


class Scene:
    """A store on a small file system, the versions that it has acknowledged, and an operator who does only what is printed."""

    def __init__(self, folder, kind, undo):
        self.folder, self.kind, self.undo = folder, kind, undo
        self.disk = self.mount("a", 320)
        self.store = Store(folder, ["a/store"], ("--partitions", "16", "--bucket", BUCKET))
        undo.callback(lambda: self.store.process.kill())
        self.s3 = self.store.start().s3()
        self.kept = {}

    def mount(self, name, mib):
        point, image = self.folder / name, self.folder / f"{name}.img"
        point.mkdir()
        with image.open("wb") as file:
            file.truncate(mib * MIB)
        self.undo.callback(image.unlink)
        subprocess.run([f"mkfs.{self.kind}", "-q", image], check=True, capture_output=True)
        done = subprocess.run(["mount", "-o", "loop", image, point], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            pytest.skip(f"cannot mount here: {done.stderr.strip()}")
        self.undo.callback(subprocess.run, ["umount", point], check=True)
        return point

    def clutter(self):
        """Another program takes every block that it can get.

        The server pauses meanwhile. Otherwise the program would also take, by chance, any part of the reserve that compaction spends.
        The engine's tests cover that race.
        """
        with ExitStack() as undo, (self.disk / "other").open("ab") as file:
            if self.store.process.is_alive:
                self.store.process.send(signal.SIGSTOP)
                undo.callback(self.store.process.send, signal.SIGCONT)
                os.waitid(os.P_PID, self.store.process.pid, os.WSTOPPED)
            for step in 1 << 24, 1 << 20, 1 << 15, 1 << 10:
                with suppress(OSError):
                    while True:
                        os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
            assert os.statvfs(self.disk).f_bavail * os.statvfs(self.disk).f_frsize < 1 << 16

    def put(self, key, size):
        number = len(self.kept)
        version = self.s3.put_object(Bucket=BUCKET, Key=key, Body=made_bytes(number, size)).get("VersionId", "null")
        self.kept[key, version] = (number, size)

    def put_until_refused(self, key_of):
        with pytest.raises(ClientError, match="disks are full"):
            for number in range(400):
                self.put(key_of(number), MIB)

    def delete(self, versions):
        for key, version in versions:
            self.s3.delete_object(Bucket=BUCKET, Key=key, VersionId=version)
            del self.kept[key, version]

    def assert_kept(self):
        for (key, version), made in self.kept.items():
            assert self.s3.get_object(Bucket=BUCKET, Key=key, VersionId=version)["Body"].read() == made_bytes(*made), key

    def restart_at_zero(self, is_crash=False):
        self.clutter()
        if is_crash:
            self.store.process.kill()
        else:
            self.store.stop()
        self.clutter()
        self.store.start()
        self.clutter()
        self.assert_kept()

    def problems(self):
        findings = self.store.ringfort("doctor", codes=(0, 1))["findings"]
        return {it["code"]: it for it in findings if it["is_problem"]}

    def refusal(self):
        """The finding that says what works, and how to make room."""
        return wait_until(lambda: self.problems().get("writes-refused"), "a finding", 60, 0.5)

    def await_promise_of_deletes(self):
        """A compaction that is under way has the first claim on the reserve, and `doctor` says so until it ends."""
        wait_until(lambda: "until compaction" not in self.refusal()["risk"], "the end of compaction", 60, 0.5)
        finding = self.refusal()
        assert "other deletes still work" in finding["risk"], finding
        assert "delete versions by their ids" in finding["steps"][0]["text"], finding

    def add_disk(self):
        assert "add a disk" in self.refusal()["steps"][1]["text"]
        self.store.stop()
        self.clutter()
        new = self.mount("b", 1024)
        # The server must end before its new disk is unmounted.
        self.undo.callback(lambda: self.store.process.kill())
        self.store.process.argv = self.store.process.restart_argv = [*self.store.process.argv, "--data", str(new / "store")]
        self.store.start()
        self.clutter()

    def run_printed_commands(self):
        def printed():
            steps = self.refusal()["steps"]
            return re.findall(r"`ringfort (layout apply[^`]*)`", " ".join(it["text"] for it in steps))

        for command in wait_until(printed, "commands that use the new disk", 60, 0.5):
            done = self.store.run(*command.split(), "--yes", timeout_seconds=300)
            assert done.returncode == 0, (command, done.stdout, done.stderr)

    def await_health(self):
        wait_until(lambda: not self.problems(), "a store without problems", 300, 2)
        self.put("afterwards", MIB)
        self.store.stop()
        self.store.start()
        self.assert_kept()


@pytest.fixture
def scene(request, tmp_path, monkeypatch):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with ExitStack() as undo:
        yield Scene(tmp_path, request.param, undo)


@pytest.mark.parametrize("scene", FILE_SYSTEMS, indirect=True)
def test_filled_with_objects(scene):
    scene.put_until_refused(lambda number: f"k{number}")
    for is_crash in False, True, False:
        scene.restart_at_zero(is_crash)
    scene.await_promise_of_deletes()
    assert scene.store.ringfort("backup", "pin", "--for", "1h")["problems"] == []
    assert scene.store.ringfort("backup", "unpin")["problems"] == []

    # The other program keeps what it has taken.
    scene.delete([it for at, it in enumerate(scene.kept) if at % 16])
    scene.await_health()


@pytest.mark.parametrize("scene", FILE_SYSTEMS, indirect=True)
def test_filled_with_versions_and_markers(scene):
    s3 = scene.s3
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    keys = [f"folder/{made_bytes(number, 500).hex()}" for number in range(500)]
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as tar:
        for key in keys:
            tar.addfile(tarfile.TarInfo(key))
    s3.put_object(Bucket=BUCKET, Key="batch.tar", Body=archive.getvalue(), Metadata={"snowball-auto-extract": "true"})

    def mark():
        return s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": it} for it in keys]})

    markers = [{"Key": it["Key"], "VersionId": it["DeleteMarkerVersionId"]} for it in mark()["Deleted"]]
    scene.put_until_refused(lambda number: f"k{number % 7}")
    scene.restart_at_zero()
    scene.await_promise_of_deletes()
    refused = mark()["Errors"]
    assert len(refused) == len(keys) and "delete versions by their ids" in refused[0]["Message"], refused[0]

    errors = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": markers}).get("Errors", [])
    assert not errors, (len(errors), errors[0]["Message"], scene.problems())
    scene.delete([it for at, it in enumerate(scene.kept) if at % 16])
    scene.await_health()
    assert s3.list_objects_v2(Bucket=BUCKET, Prefix="folder/")["KeyCount"] == len(keys)


@pytest.mark.parametrize("scene", FILE_SYSTEMS, indirect=True)
def test_filled_by_another_program(scene):
    for number in range(40):
        scene.put(f"k{number}", 300_000)
    leaked = [scene.store.ringfort("key", "create", "--name", name, "--role", "read-only")["access_key"] for name in "ab"]
    for is_crash in True, False:
        scene.restart_at_zero(is_crash)
        scene.await_promise_of_deletes()
        # What is left in each segment takes a small part of the reserve to copy.
        scene.delete([it for at, it in enumerate(scene.kept) if at % 3])
    scene.clutter()
    scene.store.ringfort("key", "disable", leaked[0])
    scene.store.ringfort("key", "delete", leaked[1])
    policy = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/secret"}}'
    scene.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy)

    assert "folder-unwritable" not in scene.problems()
    scene.add_disk()
    scene.run_printed_commands()
    scene.await_health()


@pytest.mark.parametrize("scene", FILE_SYSTEMS, indirect=True)
def test_filled_by_plain_writes_while_the_server_is_down(scene):
    """The start then spends several steps of the reserve on one segment."""
    for number in range(30):
        scene.put(f"k{number}", 2 * MIB)
    scene.store.stop()
    for _ in range(2):
        subprocess.run("cat /dev/zero >> other; sync -f .", shell=True, cwd=scene.disk, capture_output=True, check=True)
    scene.store.start()
    scene.await_promise_of_deletes()
    scene.delete(list(scene.kept)[:3])
    scene.add_disk()
    scene.assert_kept()


@pytest.mark.parametrize("scene", FILE_SYSTEMS, indirect=True)
def test_without_a_reserve_reads_go_on(scene):
    """So it is after an upgrade, or if a snapshot or root's own share of the file system gets what the file gives back."""
    for number in range(40):
        scene.put(f"k{number}", 300_000)
    scene.store.stop()
    scene.store.start().stop()
    (scene.store.data / "disk1/reserve").unlink()
    # A start frees what its last segment has not used. The second one finds nothing.
    for is_crash in True, False, True:
        scene.clutter()
        scene.store.start()
        scene.clutter()
        scene.assert_kept()
        scene.store.process.kill() if is_crash else scene.store.stop()
        with suppress(FileNotFoundError):
            (scene.store.data / "disk1/reserve").unlink()

    scene.clutter()
    scene.store.start()
    finding = scene.refusal()
    assert "so can deletes" in finding["risk"] and [it["text"][:10] for it in finding["steps"]] == ["Free space"], finding
    with pytest.raises(ClientError, match="disks are full"):
        scene.delete(list(scene.kept)[:1])
    (scene.disk / "other").unlink()
    scene.await_health()
