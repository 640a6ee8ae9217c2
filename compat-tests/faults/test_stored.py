"""What earlier releases have promised: their stored data opens whole, and what they offered to programs is there."""

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys, http_status
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
RELEASES = sorted(archive.name.removesuffix(".tar.xz") for archive in STORED.glob("*.tar.xz"))

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


class Server:
    """`ringfort server` on the folder of an earlier release."""

    def __init__(self, release, folder):
        with tarfile.open(STORED / f"{release}.tar.xz") as packed:
            packed.extractall(folder, filter="data")
        self.data, self.manifest = folder / "server", STORED / f"{release}.json"
        self.endpoint, self.admin = (f"127.0.0.1:{port}" for port in free_ports(2))
        argv = [os.environ["RINGFORT_BIN"], "server", "--data", self.data, "--listen", self.endpoint]
        self.process = ManagedProcess("server", [*argv, "--admin-listen", self.admin], folder / "log")

    def start(self):
        self.process.start()
        wait_until(self.is_ready, "the server on the old folder", 60)

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        return http_status(f"http://{self.admin}/health/ready") == 200

    def restart(self):
        assert self.process.terminate() == 0, self.process.log_tail()
        self.start()

    def ringfort(self, *words):
        at = ("--data", self.data, "--admin-endpoint", f"http://{self.admin}", "--json")
        done = subprocess.run([self.process.argv[0], *words, *at], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def s3(self):
        keys = json.loads((self.data / "root-key.json").read_text())
        return s3_client(f"http://{self.endpoint}", Keys(keys["access_key"], keys["secret_key"]))

    def check(self):
        """Everything that is in the manifest is there, and nothing else."""
        keys = json.loads((self.data / "root-key.json").read_text())
        checks = {"stored.py": self.manifest}
        if (features := self.manifest.with_suffix(".level2.json")).exists():
            checks["stored_features.py"] = features
        for script, manifest in checks.items():
            asked = ["check", f"http://{self.endpoint}", keys["access_key"], keys["secret_key"], manifest]
            done = subprocess.run([sys.executable, STORED / script, *asked], capture_output=True, text=True)
            assert done.returncode == 0, done.stdout + done.stderr + self.process.log_tail()


@pytest.mark.parametrize("release", RELEASES)
def test_what_a_release_stored_opens_whole_before_and_after_the_feature_level_rises(release, tmp_path):
    server = Server(release, tmp_path)
    server.start()
    try:
        server.check()
        features = server.ringfort("status")["features"]
        assert features["obstacles"] == [] and features["level"] < features["newest"], features
        server.ringfort("layout", "apply", "--yes", "--level", str(features["newest"]))
        assert server.ringfort("status")["features"]["level"] == features["newest"]
        server.check()
        server.restart()
        server.check()
    finally:
        server.process.terminate()


def test_storage_classes_and_tags_wait_for_the_feature_level(tmp_path):
    server = Server("4182d6f", tmp_path)
    server.start()
    tags = {"TagSet": [{"Key": "a", "Value": "1"}]}
    place = {"Bucket": "labelled", "Key": "k"}
    try:
        s3 = server.s3()
        s3.create_bucket(Bucket="labelled")
        s3.put_object(**place, Body=b"old", StorageClass="STANDARD")

        def calls(s3):
            yield s3.put_object, {**place, "Body": b"new", "StorageClass": "STANDARD_IA"}
            yield s3.put_object, {**place, "Body": b"new", "Tagging": "a=1"}
            yield s3.create_multipart_upload, {**place, "StorageClass": "STANDARD_IA", "Tagging": "a=1"}
            yield s3.put_object_tagging, {**place, "Tagging": tags}
            yield s3.put_bucket_tagging, {"Bucket": "labelled", "Tagging": tags}

        for call, args in calls(s3):
            assert error_of(call, **args) == (501, "NotImplemented")
        # What there is without them works as ever.
        s3.put_object_tagging(**place, Tagging={"TagSet": []})
        s3.delete_object_tagging(**place)
        s3.delete_bucket_tagging(Bucket="labelled")
        assert s3.get_object_tagging(**place)["TagSet"] == []
        assert s3.get_object(**place)["Body"].read() == b"old"
        server.ringfort("layout", "apply", "--yes", "--level", str(server.ringfort("status")["features"]["newest"]))
        for call, args in calls(s3):
            call(**args)
        server.restart()
        assert s3.get_object_tagging(**place)["TagSet"] == tags["TagSet"]
        assert s3.get_bucket_tagging(Bucket="labelled")["TagSet"] == tags["TagSet"]
        assert s3.list_multipart_uploads(Bucket="labelled")["Uploads"][0]["StorageClass"] == "STANDARD_IA"
    finally:
        server.process.terminate()


@pytest.mark.parametrize("release", sorted(surface.stem for surface in STORED.glob("*.surface")))
def test_nothing_that_a_release_offered_to_programs_is_gone(release):
    asked = ["check", os.environ["RINGFORT_BIN"], STORED / f"{release}.surface"]
    done = subprocess.run([sys.executable, STORED / "surface.py", *asked], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
