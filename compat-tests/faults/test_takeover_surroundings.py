"""Takeovers amid health checks, kills and a MinIO that returns. RINGFORT_TAKEOVER_OBJECTS sets the size of the test of kills."""

import json
import os
import shlex
import shutil
import subprocess
import time

import pytest
from harness.minio_volume import Volume, consent
from harness.peers import program
from harness.tripwire import OPENED, STOPPED, run_until

OBJECTS = int(os.environ.get("RINGFORT_TAKEOVER_OBJECTS", "50000"))
ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket", "s3:GetObjectTagging"]
POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ACTIONS, "Resource": ["arn:aws:s3:::*"]}]}
SET_UP = """
    mb -p it/files
    version enable it/files
    anonymous set download it/files/public
    tag set it/files a=1&b=2&c=3&d=4
    quota set it/files --size 1GiB
    admin policy create it mine policy.json
    admin user add it app app-secret
    admin user add it other other-secret
    admin group add it team app other
    admin policy attach it mine diagnostics --user app
    admin user svcacct add it app --access-key backups --secret-key backups-secret --policy policy.json
    admin config set it scanner speed=fast
"""


@pytest.fixture
def volume(tmp_path):
    made = Volume(tmp_path, has_kms=False)
    yield made
    shutil.rmtree(made.drives[0])


def fill(volume, count):
    """Returns the keys, of which half share one folder. A small object's file does not hold its key, so links make further objects."""
    with volume.on_minio(program("minio")):
        volume.s3.create_bucket(Bucket="files")
        volume.s3.put_object(Bucket="files", Key="first", Body=b"body")
    keys = [f"{number % 100}/{number}" if number % 2 else f"flat-{number}" for number in range(1, count)]
    for key in keys:
        link(volume, key)
    return sorted(["first", *keys])


def link(volume, key):
    bucket = volume.drives[0] / "files"
    (bucket / key).mkdir(parents=True)
    os.link(bucket / "first/xl.meta", bucket / key / "xl.meta")


def listed(volume):
    return list(volume.s3.get_paginator("list_objects_v2").paginate(Bucket="files").search("Contents[].Key"))


def run_mc(volume, script):
    (volume.folder / "policy.json").write_text(json.dumps(POLICY))
    env = {"HOME": str(volume.folder), "MC_HOST_it": f"http://{volume.access_key}:{volume.secret_key}@{volume.address}"}
    for line in script.strip().splitlines():
        subprocess.run([program("mc"), *shlex.split(line)], env=env, cwd=volume.folder, check=True)


@pytest.mark.timeout(3600)
def test_a_kill_after_every_cpu_second_only_delays_the_takeover(volume):
    keys = fill(volume, OBJECTS)
    serve, volume.arguments = volume.arguments, ["takeover", "run", volume.pattern]
    # The limit on starts only ends a takeover that makes no progress.
    for _ in range(10 + OBJECTS // 100):
        with volume.started() as process:
            while process.is_alive and process.cpu_seconds() < 1:
                time.sleep(0.01)
        if process.wait(1) != -9:
            break
    assert process.wait(1) == 0, process.log_tail()
    print(f"{OBJECTS} objects took {volume.starts - 1} starts")
    volume.arguments = serve
    with volume.serving():
        assert listed(volume) == keys
        assert {volume.s3.get_object(Bucket="files", Key=key)["Body"].read() for key in keys[::100]} == {b"body"}


@pytest.mark.parametrize("writer", ["minio", "hand"])
def test_a_key_before_the_cursor_arrives_after_a_kill(volume, writer):
    keys = fill(volume, 3000)
    # MinIO writes when the last survey has passed the key. A change by hand leaves no trace, so only that survey can find it.
    walks = 4 if writer == "minio" else 2
    with volume.started(*STOPPED, os.environ["RINGFORT_BIN"]) as process:
        for _ in range(walks):
            for key in keys[0], keys[-200]:
                run_until(process, OPENED, volume.glob(f"files/{key}"))
    if writer == "hand":
        link(volume, "0")
    else:
        with volume.on_minio(program("minio")):
            volume.s3.put_object(Bucket="files", Key="0")
    with volume.serving():
        assert listed(volume) == ["0", *keys]


def test_only_liveness_checks_pass_during_the_takeover(volume):
    fill(volume, 10_000)
    for name in "curl", "mc", "ringfort":
        (volume.folder / name).symlink_to(os.path.abspath(os.environ["RINGFORT_BIN"]))

    def passes(line):
        name, *words = line.split()
        return subprocess.run([volume.folder / name, *words], env={"RINGFORT_DATA": volume.pattern}, check=False).returncode == 0

    live = [f"curl -f {volume.endpoint}/minio/health/live", "ringfort ready --or-progress"]
    ready = [f"curl -f {volume.endpoint}/minio/health/ready", "mc ready local"]
    with volume.started() as process:
        process.log_with("taking over MinIO's volume")
        assert [passes(it) for it in live + ready] == [True, True, False, False]
    assert not any(map(passes, live))


def test_a_false_etag_or_checksum_keeps_no_intact_body_out(volume):
    """Newer releases of MinIO store wrong checksums by themselves. Here, two objects swap their files."""
    bodies = {"one": os.urandom(300_000), "two": os.urandom(300_000)}
    with volume.on_minio(program("minio")):
        volume.s3.create_bucket(Bucket="files")
        for key, body in bodies.items():
            volume.s3.put_object(Bucket="files", Key=key, Body=body, ChecksumAlgorithm="SHA256")
    one, two = volume.glob("files/*/*/part.1")
    for path, contents in (one, two.read_bytes()), (two, one.read_bytes()):
        path.write_bytes(contents)

    volume.arguments.insert(1, "--no-compat")
    with volume.on_minio(program("minio")):
        volume.s3.put_object(Bucket="files", Key="random", Body=b"body", ChecksumAlgorithm="SHA256")
        upload = {"Bucket": "files", "Key": "parts", "UploadId": volume.s3.create_multipart_upload(Bucket="files", Key="parts")["UploadId"]}
        parts = [{"PartNumber": it, "ETag": volume.s3.upload_part(**upload, PartNumber=it, Body=bytes(5 << 20))["ETag"]} for it in (1, 2)]
        volume.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        etags = {key: volume.s3.head_object(Bucket="files", Key=key)["ETag"] for key in listed(volume)}
    volume.arguments.remove("--no-compat")

    assert "arrives without that checksum" in volume.takeover("run")
    volume.takeover("clean-up")
    with volume.serving():
        for key, body in {"one": bodies["two"], "two": bodies["one"], "random": b"body", "parts": bytes(10 << 20)}.items():
            got = volume.s3.get_object(Bucket="files", Key=key, ChecksumMode="ENABLED")
            assert (got["Body"].read() == body, got["ETag"], "ChecksumSHA256" in got) == (True, etags[key], key == "random")


def test_a_visit_to_minio_counts_only_by_what_it_changes(volume):
    again = f"admin user svcacct rm it backups\nadmin policy detach it mine --user app{SET_UP}"
    with volume.on_minio(program("minio")):
        run_mc(volume, SET_UP)
    volume.takeover("run", **consent(volume.takeover("run", code=4)))
    with volume.on_minio(program("minio")):
        run_mc(volume, again)
    volume.takeover("run")

    with volume.on_minio(program("minio")):
        run_mc(volume, "admin user add it late late-secret")
    log = volume.takeover("run", code=4)
    assert 'These differ: [".minio.sys/config/iam/users/late/identity.json"]' in log, log
    with volume.on_minio(program("minio")):
        run_mc(volume, again)
    volume.takeover("clean-up", **consent(log))
    assert not volume.glob("files")


@pytest.mark.parametrize("place", ["beside", "container"])
def test_the_clean_up_notices_an_idle_minio(volume, place):
    if place == "container" and os.geteuid() != 0:
        pytest.skip("a PID namespace needs root")
    fill(volume, 1)
    volume.takeover("run")
    wrapper = ["unshare", "--pid", "--fork", "--mount-proc"] if place == "container" else []
    argv = [*wrapper, os.environ["RINGFORT_BIN"], "takeover", "clean-up", volume.pattern]
    with volume.on_minio(program("minio")):
        done = subprocess.run(argv, env=volume.env, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 1 and "MinIO still runs" in done.stderr, done.stderr
    assert volume.glob("files/first/xl.meta")
    volume.takeover("clean-up")
