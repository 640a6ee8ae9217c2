"""Loses as many drives as a real MinIO survives, after a takeover and its clean-up. Both must have said what then happens."""

import os
import random
import re
import shutil
import subprocess

import pytest
from harness.minio_volume import Volume, consent
from harness.peers import program
from harness.process import PATIENCE

# Small bodies lie in rows, middling ones are copied whole, and large ones get the code.
BODIES = {f"k{it}": random.Random(it).randbytes((100, 20_000, 200_000)[it % 3]) for it in range(60)}


def assert_serves(volume):
    for key, body in BODIES.items():
        assert volume.s3.get_object(Bucket="files", Key=key)["Body"].read() == body


@pytest.mark.parametrize(
    ("drives", "parity", "serving", "keeping"), [(2, 1, 0, 0), (4, 2, 1, 2), (5, 2, 2, 2), (8, 4, 2, 4), (16, 4, 2, 4)]
)
def test_the_store_survives_what_both_questions_say(tmp_path, drives, parity, serving, keeping):
    volume = Volume(tmp_path, drives, has_kms=False)
    volume.env |= {"RINGFORT_TAKEOVER_CONSENT": "", "RINGFORT_DISK_RESERVE_MIB": "16"}
    lost = random.Random(drives).sample(volume.drives[1:], parity)
    with volume.on_minio(program("minio")):
        volume.s3.create_bucket(Bucket="files")
        for key, body in BODIES.items():
            volume.s3.put_object(Bucket="files", Key=key, Body=body)
        for drive in lost:
            drive.rename(drive.with_suffix(".away"))
        assert_serves(volume)
    for drive in lost:
        shutil.rmtree(drive, ignore_errors=True)
        drive.with_suffix(".away").rename(drive)

    for command in "run", "clean-up":
        if serving < parity:
            files = volume.minios_files()
            log = volume.takeover(command, code=4)
            numbers = (
                rf"with {parity} of its {drives} drives lost\. This store serves with at most {serving} .* With {keeping + 1} disks? lost"
            )
            assert re.search(numbers, log) and volume.minios_files() == files, log
            volume.env |= consent(log)
        volume.takeover(command)
    assert not volume.glob("files")

    for drive in lost[:serving]:
        shutil.rmtree(drive)
    with volume.serving():
        assert_serves(volume)
        volume.s3.put_object(Bucket="files", Key="new", Body=BODIES["k2"])

    for drive in lost[serving:keeping]:
        shutil.rmtree(drive)
    disks = [f"--disk={it}" for it in volume.glob(".ringfort")]
    argv = [os.environ["RINGFORT_BIN"], "extract", *disks, "--to", tmp_path / "out"]
    done = subprocess.run(argv, env=volume.env, capture_output=True, text=True, timeout=60 * PATIENCE, check=False)
    found = {it.name: it.read_bytes() for it in (tmp_path / "out/objects/files").glob("k*")}
    assert found == BODIES, done.stdout + done.stderr
    for drive in volume.drives:
        shutil.rmtree(drive, ignore_errors=True)
