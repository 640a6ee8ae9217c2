"""How a bucket gets its compression: from commands, files, the store's default, a paired site and MinIO's settings."""

import json
import os
import re
import subprocess
import urllib.request

import pytest
from harness import release
from harness.imports import running_target
from harness.made import made_log
from harness.minio_volume import Volume
from harness.peers import program
from harness.process import wait_until
from harness.sites import pair, settle

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

LAST_RELEASE = "4b017056"
LOG = made_log("log", 1 << 20)


def settings(store):
    return {it["name"]: it["compression"] for it in store.ringfort("bucket", "list")["buckets"]}


def default(store):
    return store.ringfort("status", codes=(0, 1)).get("protections", {}).get("default-compression", "off")


def apply(store, text, **options):
    file = store.folder / "setup.yaml"
    file.write_text(text)
    return store.ringfort("apply", file, **options)


def test_new_buckets_get_the_default_and_the_savings_are_shown(tmp_path):
    with running_target(tmp_path / "store", more=["--default-compression", "on", "--bucket", "first"]) as store:
        store.s3().create_bucket(Bucket="by-s3")
        store.ringfort("bucket", "create", "by-command")
        store.ringfort("bucket", "create", "raw", "--compression", "off")
        apply(store, "buckets: {by-file: {}}")
        assert settings(store) == dict.fromkeys(["first", "by-s3", "by-command", "by-file"], "on") | {"raw": "off"}
        assert "give off, on or encrypted-too" in store.run("bucket", "compression", "raw", "gzip").stderr

        for bucket in "first", "by-s3", "raw":
            store.s3().put_object(Bucket=bucket, Key="log", Body=LOG)
        saved = store.ringfort("bucket", "show", "first")["saved_bytes"]
        assert saved > len(LOG) / 2 and store.ringfort("bucket", "show", "raw")["saved_bytes"] == 0
        keys = store.ringfort("operator", "create", "prometheus", "--read-only")
        bearer = {"Authorization": f"Bearer {keys['access_key']}:{keys['secret_key']}"}
        with urllib.request.urlopen(urllib.request.Request(f"http://{store.admin}/admin/v1/metrics", headers=bearer)) as answer:
            assert sum(map(int, re.findall(r"(?m)^ringfort_bucket_saved_bytes.* (.*)", answer.read().decode()))) == 2 * saved

        apply(store, "default_compression: off")
        store.s3().create_bucket(Bucket="later")
        assert (default(store), settings(store)["later"], settings(store)["first"]) == ("off", "off", "on")


def test_the_setting_and_the_default_follow_to_a_paired_site(tmp_path):
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second:
        first.s3().create_bucket(Bucket="raw")
        apply(first, "default_compression: on\nbuckets: {logs: {}}")
        pair(first, second)
        first.s3().put_object(Bucket="logs", Key="log", Body=LOG)
        settle(first)
        assert (default(second), settings(second)) == ("on", {"logs": "on", "raw": "off"})
        assert second.ringfort("bucket", "show", "logs")["saved_bytes"] > len(LOG) / 2

        first.ringfort("bucket", "compression", "logs", "off")
        settle(first)
        apply(first, "default_compression: encrypted-too")
        first.ringfort("replication", "failover", "--all")
        second.s3().create_bucket(Bucket="later")
        assert settings(second) == {"later": "encrypted-too", "logs": "off", "raw": "off"}


@release.long_unless_built(LAST_RELEASE)
def test_a_follower_below_the_level_stores_no_setting_until_its_raise(tmp_path):
    new, old = os.environ["RINGFORT_BIN"], release.binary_of(LAST_RELEASE)
    with running_target(tmp_path / "first") as first:
        (tmp_path / "second").mkdir()
        second = type(first)(tmp_path / "second")
        try:
            second.run_with(old)
            second.run_with(new)
            refusal = apply(second, "default_compression: on", codes=(1,))
            assert "level 7" in str(refusal) and default(second) == "off"
            first.s3().create_bucket(Bucket="logs")
            pair(first, second)
            settle(first)
            first.ringfort("bucket", "compression", "logs", "on")
            assert "compression needs feature level 7" in first.run("site", "sync").stdout

            second.run_with(old)
            first.s3().put_object(Bucket="logs", Key="log", Body=LOG)
            assert "upgrade it" in first.run("site", "sync").stdout
            first.ringfort("replication", "show", "--wait")

            second.run_with(new)
            second.raise_level(status_codes=(0, 1))
            settle(first)
            assert settings(second) == {"logs": "on"}
        finally:
            second.process.kill()


def show(volume, bucket):
    at = ["--data", volume.pattern, "--admin-endpoint", f"http://{volume.admin}", "--json"]
    return json.loads(subprocess.check_output([os.environ["RINGFORT_BIN"], "bucket", "show", bucket, *at]))


def test_a_takeover_keeps_the_compression_that_minio_has_stored(tmp_path):
    volume = Volume(tmp_path, has_kms=False)
    volume.env = {name: value for name, value in volume.env.items() if "COMPRESSION" not in name}
    with volume.on_minio(program("minio")):
        volume.administrator().config_set("compression", {"enable": "on", "allow_encryption": "on"})
        volume.s3.create_bucket(Bucket="logs")
        volume.s3.put_object(Bucket="logs", Key="a.log", Body=LOG)
    with volume.serving(MINIO_COMPRESSION_EXTENSIONS=".txt") as process:
        shown = show(volume, "logs")
        assert shown["compression"] == "encrypted-too" and shown["saved_bytes"] > len(LOG) / 2
        assert "MINIO_COMPRESSION_EXTENSIONS, which has no effect here: Ringfort decides by" in process.log_path.read_text()


def test_minios_variable_reaches_existing_buckets_and_never_stops_a_start(tmp_path):
    volume = Volume(tmp_path, has_kms=False)
    with volume.serving(MINIO_COMPRESSION_ENABLE="onn"):
        volume.s3.create_bucket(Bucket="old")
        assert show(volume, "old")["compression"] == "off"
    with volume.serving(MINIO_COMPRESSION_ALLOW_ENCRYPTION="off"):
        wait_until(lambda: show(volume, "old")["compression"] == "on", "the setting", 60)
