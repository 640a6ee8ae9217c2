"""Takes over a recorded volume of four drives under faults, and compares with MinIO's recorded answers. It needs no MinIO."""

import base64
import os
import re
import shutil
import signal
import tempfile
from contextlib import ExitStack, contextmanager

import pytest
from harness.clients import error_of
from harness.minio_answers import ANONYMOUS, assert_answers, unpack
from harness.minio_volume import Volume, consent
from harness.process import wait_until
from harness.slow import SmallDisk
from harness.tripwire import CREATED, DELETED, OPENED, STOPPED, WRITTEN, run_until

# The rights of bob-narrow depend on its own policy, on its user's, and on a group's Deny.
FEW_USERS = [Volume.access_key, "bob-narrow", ANONYMOUS]
# The steps of a takeover, each with the event that shows it after the previous one.
STEPS = {
    "creating": (CREATED, "plain/.."),
    "scanning": (OPENED, "plain/large/xl.meta"),
    "copying": (OPENED, "plain/parts/*/part.2"),
    "last-bucket": (OPENED, "versions/deleted/xl.meta"),
    "comparing": (OPENED, "plain/a-b/xl.meta"),
    "locking": (OPENED, "locked/retained/xl.meta"),
    "configuring": (WRITTEN, ".ringfort/**"),
    "scanning-again": (OPENED, ".minio.sys/format.json"),
    "opening": (DELETED, ".ringfort/takeover.json"),
    "complete": (DELETED, ".ringfort/takeover.json"),
}


@pytest.fixture
def volume(tmp_path):
    made = Volume(tmp_path / "volume", 4)
    made.recorded = unpack(made)
    yield made
    for drive in made.drives:
        shutil.rmtree(drive)


@contextmanager
def untouched(volume):
    before = volume.minios_files()
    yield
    assert volume.minios_files() == before


@contextmanager
def stopped_at(volume, step):
    with volume.started(*STOPPED, os.environ["RINGFORT_BIN"]) as process:
        for event, pattern in list(STEPS.values())[: list(STEPS).index(step) + 1]:
            # The record is replaced on one drive after another.
            run_until(process, event, volume.glob(pattern)[: 1 if event == DELETED else None])
        yield process


def assert_complete(volume, users=FEW_USERS, **env):
    with volume.serving(**env):
        assert_answers(volume, volume.recorded, users)
        for bucket in volume.s3.list_buckets()["Buckets"]:
            volume.s3.put_object(Bucket=bucket["Name"], Key="is open", ChecksumAlgorithm="CRC32")


def flip(path, offset=-1):
    contents = bytearray(path.read_bytes())
    contents[offset] ^= 1
    path.write_bytes(contents)


def test_every_user_gets_minios_answers(volume):
    with untouched(volume):
        assert_complete(volume, users=())


@pytest.mark.long
@pytest.mark.parametrize("step", STEPS)
def test_a_kill_loses_nothing(volume, step):
    with untouched(volume):
        with stopped_at(volume, step) as process:
            process.kill()
        assert_complete(volume)


@pytest.mark.long
def test_a_killed_clean_up_can_be_repeated(volume):
    volume.takeover("run")
    serve, volume.arguments = volume.arguments, ["takeover", "clean-up", volume.pattern]
    with volume.started(*STOPPED, os.environ["RINGFORT_BIN"]) as process:
        run_until(process, DELETED, volume.drives[2].glob("plain/parts/xl.meta"))
    # The key's last file looks like the leftover of a stale drive, so it may need consent.
    with volume.started() as process:
        assert process.wait(60) in (0, 4), process.log_tail()
    volume.arguments = serve
    volume.takeover("clean-up", **consent(process.log_tail()))
    assert sorted(volume.minios_files()) == [f"{drive.name}/.minio.sys" for drive in volume.drives]
    assert_complete(volume)


def test_the_clean_up_finds_what_only_one_drive_has(volume):
    """The run that asked for consent once removed the bucket's folder from the other drives, so the next one overlooked it."""
    shutil.copytree(volume.drives[3] / "plain/large", volume.drives[3] / "plain/deleted")
    volume.takeover("run")
    volume.takeover("clean-up", **consent(volume.takeover("clean-up", code=4)))
    assert sorted(volume.minios_files()) == [f"{drive.name}/.minio.sys" for drive in volume.drives]


def test_rotten_shards_are_rebuilt_or_named(volume):
    for pattern in "plain/**/part.*", "**/xl.meta":
        for path in volume.drives[0].glob(pattern):
            flip(path)
    _, second, third, _ = volume.glob("plain/large/*/part.1")
    flip(second)
    flip(third)
    with untouched(volume):
        code, log = volume.refusal()
        assert code == 4 and set(re.findall(r'not taken over bucket="plain" key="(.*?)"', log)) == {"large"}, log
    flip(third)
    with untouched(volume):
        assert_complete(volume)


@pytest.mark.long
def test_a_lost_object_needs_consent_and_outlasts_the_clean_up(volume):
    shards = volume.glob("plain/large/*/part.1")
    for shard in shards[:3]:
        flip(shard)
    with volume.serving(**consent(volume.refusal()[1])):
        assert error_of(volume.s3.get_object, Bucket="plain", Key="large") == (404, "NoSuchKey")
    volume.takeover("clean-up", code=4)
    assert volume.glob("plain/**/part.*") == shards


def test_a_wrong_kms_key_is_refused(volume):
    with untouched(volume):
        for key in "test-key:" + base64.b64encode(bytes(32)).decode(), "":
            code, log = volume.refusal(MINIO_KMS_SECRET_KEY=key)
            assert code in (2, 4) and "MINIO_KMS_SECRET_KEY" in log.splitlines()[-1], log
        assert_complete(volume)


@pytest.mark.parametrize(
    "folder",
    [
        "plain/home",
        *(pytest.param(it, marks=pytest.mark.long) for it in ("versions", ".minio.sys/config/iam/groups", ".minio.sys/buckets/locked")),
    ],
)
def test_an_unreadable_folder_is_refused(volume, folder):
    unprivileged = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
    with untouched(volume):
        for path in volume.glob(folder):
            path.chmod(0)
        code, log = volume.refusal(*unprivileged, os.environ["RINGFORT_BIN"])
        for path in volume.glob(folder):
            path.chmod(0o755)
        assert code in (2, 4) and folder in log and "Permission denied" in log, log
        assert_complete(volume)


@pytest.mark.long
@pytest.mark.parametrize("step", ["creating", "copying", "opening"])
def test_a_full_disk_is_refused_until_there_is_room(tmp_path, step):
    volume = Volume(tmp_path, 4)
    with ExitStack() as mounts:
        for drive in volume.drives:
            mounts.callback(SmallDisk(drive, 256).unmount)
        volume.recorded = unpack(volume)
        with untouched(volume):
            with stopped_at(volume, step) as process, ExitStack() as ballast:
                for drive in volume.drives:
                    file = ballast.enter_context(tempfile.TemporaryFile(dir=drive))
                    os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(drive).free)
                process.send(signal.SIGCONT)
                if step == "opening":
                    # Everything is copied, and the disks' reserve has room for the identities.
                    wait_until(volume.is_serving, "a list of buckets", 60)
                else:
                    code, log = volume.wait_refused()
                    assert code != 0 and re.search("room|full|space", log.splitlines()[-1].replace(str(tmp_path), "")), log
            assert_complete(volume)
