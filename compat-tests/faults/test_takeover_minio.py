"""Takes over what a real MinIO has just written, and goes back to it. RINGFORT_TAKEOVER_SEED chooses other workloads."""

import json
import os
import shutil
import signal

import pytest
from harness.minio_answers import assert_answers, record, repeat, unpack
from harness.minio_volume import Volume, consent
from harness.minio_workload import Workload
from harness.peers import program
from harness.tripwire import OPENED, STOPPED, run_until

SEED = int(os.environ.get("RINGFORT_TAKEOVER_SEED", "0"))
RELEASES = ["minio-2023.08.23", "minio-2024.02.06", "minio-2024.12.18", "minio"]
ROOT = [Volume.access_key]
USERS = [*ROOT, "alice", "anonymous"]
CHANGES = {
    "overwrite": lambda it: it.s3.put_object(Bucket="hidden", Key="outer", Body=b"newer"),
    "deletion": lambda it: it.s3.delete_object(Bucket="plain", Key="a-b"),
    "hold": lambda it: it.s3.put_object_legal_hold(Bucket="locked", Key="retained", LegalHold={"Status": "ON"}),
    "policy": lambda it: it.s3.delete_bucket_policy(Bucket="public"),
    "user": lambda it: it.administrator().user_remove("alice"),
}


@pytest.fixture
def volume(tmp_path):
    made = Volume(tmp_path, 4)
    made.recorded = unpack(made)
    yield made
    for drive in made.drives:
        shutil.rmtree(drive)


def start_over(volume):
    for store in volume.glob(".ringfort"):
        store.rename(store.with_name(".ringfort-old"))


@pytest.mark.parametrize("drives", [1, 4])
@pytest.mark.parametrize("release", RELEASES)
def test_a_random_workload_keeps_its_answers_and_its_way_back(tmp_path, release, drives):
    number = RELEASES.index(release)
    # With seed 0, this MinIO loses a version's body by itself, so its answers cannot be compared.
    seed = SEED or int((release, drives) == ("minio-2024.02.06", 4))
    # Every other case has a KMS.
    volume = Volume(tmp_path, drives, has_kms=(seed + number + drives) % 2 == 0)
    with volume.on_minio(program(release)):
        recorded = record(Workload(volume, 100 * seed + 10 * number + drives).run(80))
    (tmp_path / "answers.json").write_text(json.dumps(recorded))
    files = volume.minios_files()

    with volume.serving():
        assert_answers(volume, recorded)
    assert volume.minios_files() == files

    with volume.on_minio(program(release)):
        assert_answers(volume, recorded, ROOT)
    # Reading from MinIO is no change.
    volume.takeover("clean-up")
    with volume.serving():
        assert_answers(volume, recorded, ROOT)
    for drive in volume.drives:
        shutil.rmtree(drive)


def test_a_stale_drive_revives_nothing(volume, tmp_path):
    shutil.copytree(volume.drives[0], tmp_path / "stale")
    with volume.on_minio(program("minio")):
        for change in CHANGES.values():
            change(volume)
        volume.s3.delete_object(Bucket="versions", Key="suspended", VersionId="null")
        volume.s3.delete_bucket(Bucket="empty")
        recorded = repeat(volume, volume.recorded, USERS)
    shutil.rmtree(volume.drives[0])
    (tmp_path / "stale").rename(volume.drives[0])
    files = volume.minios_files()
    with volume.serving():
        assert_answers(volume, recorded)
    assert volume.minios_files() == files


@pytest.mark.parametrize("change", CHANGES)
def test_a_minio_that_writes_meanwhile_is_noticed(volume, change):
    minio = Volume(volume.folder, 4)
    with minio.on_minio(program("minio")), volume.started(*STOPPED, os.environ["RINGFORT_BIN"]) as process:
        run_until(process, OPENED, volume.glob("plain/parts/*/part.2"))
        run_until(process, OPENED, volume.glob("versions/deleted/xl.meta"))
        CHANGES[change](minio)
        process.send(signal.SIGCONT)
        code, log = volume.wait_refused()
        assert code == 1 and "stop MinIO" in log, log
        recorded = repeat(minio, volume.recorded, USERS)
    with volume.serving():
        assert_answers(volume, recorded)


@pytest.mark.parametrize("change", CHANGES)
def test_writes_after_going_back_are_refused_and_kept(volume, change):
    with volume.serving():
        volume.s3.put_object(Bucket="plain", Key="only here", Body=b"kept")
    with volume.on_minio(program("minio")):
        CHANGES[change](volume)
        recorded = repeat(volume, volume.recorded, USERS)
    files = volume.minios_files()

    code, log = volume.refusal()
    assert code == 4 and "MinIO's files have changed" in log, log
    with volume.serving(**consent(log)):
        assert volume.s3.get_object(Bucket="plain", Key="only here")["Body"].read() == b"kept"
    assert "MinIO's files have changed" in volume.takeover("clean-up", code=4)
    assert volume.minios_files() == files

    start_over(volume)
    with volume.serving():
        assert_answers(volume, recorded)
