"""What earlier releases have promised: their stored data opens whole, and what they offered to programs is there."""

import hashlib
import json
import os
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import pytest
from harness.events import Webhook, records
from harness.made import made_bytes
from harness.ports import STORED_REMOTE_PORT, STORED_WEBHOOK_PORT, stored_ports
from harness.process import wait_until
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
# The scripts, and the ends of the names of their manifests.
CHECKS = {"stored.py": ".json", "stored_features.py": ".level2.json", "stored_level3.py": ".level3.json"}
# The feed of 3fc2004b's folder keeps its waiting event until then.
EVENT_KEPT_UNTIL_S = 1798561751 + 360 * 86400

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


def unpack(release, folder):
    with tarfile.open(STORED / f"{release}.tar.xz") as packed:
        packed.extractall(folder, filter="data")


class Server(Store):
    """`ringfort server` on a folder of an earlier release."""

    def __init__(self, release, data, port=None):
        super().__init__(data.parent, [data.name], ["--allow-sse-c-over-http"], port)
        self.release = release

    def restart(self):
        self.stop()
        self.start()

    def check(self):
        """Everything that is in the manifest is there, and nothing else."""
        keys = json.loads((self.data / "root-key.json").read_text())
        checks = {script: manifest for script, end in CHECKS.items() if (manifest := STORED / f"{self.release}{end}").exists()}
        assert checks
        for script, manifest in checks.items():
            asked = ["check", f"http://{self.endpoint}", keys["access_key"], keys["secret_key"], manifest]
            done = subprocess.run([sys.executable, STORED / script, *asked], capture_output=True, text=True)
            assert done.returncode == 0, done.stdout + done.stderr + self.process.log_tail()


@pytest.mark.parametrize("release", ["4182d6f", "e07a261"])
def test_what_a_release_stored_opens_whole_before_and_after_the_feature_level_rises(release, tmp_path):
    unpack(release, tmp_path)
    server = Server(release, tmp_path / "server")
    server.start()
    try:
        server.check()
        assert server.ringfort("status", codes=(0, 1))["features"]["level"] == 6
        server.raise_level()
        server.check()
        server.restart()
        server.check()
    finally:
        server.process.terminate()


@pytest.fixture
def linked(tmp_path):
    """The store of 3fc2004b, the one that holds its tier and its replicas, and its webhook."""
    unpack("3fc2004b", tmp_path)
    server, other = Server("3fc2004b", tmp_path / "server"), Server("3fc2004b", tmp_path / "other", STORED_REMOTE_PORT)
    webhook = Webhook(tmp_path, port=STORED_WEBHOOK_PORT)
    with stored_ports("3fc2004b"):
        try:
            for part in (other, webhook, server):
                part.start()
            yield server, other, webhook
        finally:
            for part in (server, other, webhook):
                part.process.terminate()


def test_keys_codes_tiers_replication_and_events_go_on_before_and_after_the_feature_level_rises(linked):
    server, other, webhook = linked
    s3, replicas = server.s3(), other.s3()

    def wait_for_event(key):
        wait_until(lambda: key in [it["s3"]["object"]["key"] for it in records(webhook.messages())], f"the event of {key}", 60)

    def check(key):
        server.check()
        for bucket in ("copied", "watched"):
            s3.put_object(Bucket=bucket, Key=key, Body=made_bytes(key, 200_000))
        wait_for_event(key)
        wait_until(lambda: replicas.list_objects_v2(Bucket="copied", Prefix=key)["KeyCount"], f"the replica of {key}", 60)
        assert replicas.get_object(Bucket="copied", Key=key)["Body"].read() == made_bytes(key, 200_000)

    check("as-stored")
    if time.time() < EVENT_KEPT_UNTIL_S:
        wait_for_event("undelivered")
    for store in (server, other):
        store.raise_level()
    check("raised")
    server.restart()
    check("restarted")

    (upload,) = s3.list_multipart_uploads(Bucket="sealed")["Uploads"]
    place = {"Bucket": "sealed", "Key": "open"}
    (part,) = s3.list_parts(**place, UploadId=upload["UploadId"])["Parts"]
    s3.complete_multipart_upload(**place, UploadId=upload["UploadId"], MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert s3.get_object(**place)["Body"].read() == (hashlib.sha256(b"open").digest() * 5000)[:150_000]


@pytest.mark.parametrize("backup", ["backup", "sealed-backup"])
def test_a_backup_of_an_earlier_release_is_read(backup, tmp_path):
    unpack("3fc2004b", tmp_path)
    key = ["--key-file", tmp_path / "backup.key"] if backup == "sealed-backup" else []
    done = subprocess.run([os.environ["RINGFORT_BIN"], "backup", "show", tmp_path / backup, *key, "--json"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    stored = {"release": "0.3.0", "buckets": 5, "access_keys": 1, "objects": 31, "object_bytes": 2327510, "tiered_objects": 2, "chunks": 8}
    assert stored.items() <= json.loads(done.stdout).items()


def test_nothing_that_the_last_release_offered_to_programs_is_gone():
    asked = ["check", os.environ["RINGFORT_BIN"], STORED / "4b017056.surface"]
    done = subprocess.run([sys.executable, STORED / "surface.py", *asked], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
