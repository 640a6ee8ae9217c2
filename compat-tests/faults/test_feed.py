"""The change feed as operators and `mc` see it."""

import json
import subprocess
from contextlib import contextmanager

import pytest
from harness import peers
from harness.process import ManagedProcess, wait_until
from harness.store import Store


@pytest.fixture
def store(tmp_path):
    made = Store(tmp_path, more=("--partitions", "16"))
    try:
        made.start().s3().create_bucket(Bucket="photos")
        yield made
    finally:
        made.stop()


@contextmanager
def following(store, argv, env=None):
    """Yields the process, and a function that returns the lines of JSON that it has printed."""
    process = ManagedProcess("watcher", argv, store.folder / "watcher.log", env=env)
    process.start()
    try:
        yield process, lambda: [json.loads(it) for it in process.log_path.read_text().splitlines() if it[:1] + it[-1:] == "{}"]
    finally:
        process.kill()


def watch(store, *words):
    return [store.binary, "bucket", "watch", "photos", *words, "--json", "--data", store.data, "--admin-endpoint", f"http://{store.admin}"]


def feed(store, command="status", *words):
    return store.ringfort("bucket", "feed", command, "photos", *words)


def test_bucket_watch_follows_through_a_crash_and_resumes_from_a_cursor(store):
    s3, keys = store.s3(), [f"a b/{number}" for number in range(20)]
    assert not feed(store)["is_on"]
    assert feed(store, "on")["retention_s"] == 7 * 86400
    assert feed(store, "retention", "2h")["retention_s"] == 7200
    with following(store, watch(store, "--from", "oldest")) as (process, printed):
        wait_until(lambda: "Watching" in process.log_tail(), "a watch", 30)
        for key in keys:
            s3.put_object(Bucket="photos", Key=key, Body=b"x")
        store.process.kill()
        store.start()
        s3.delete_object(Bucket="photos", Key=keys[-1])
        expected = {("s3:ObjectCreated:Put", key) for key in keys} | {("s3:ObjectRemoved:Delete", keys[-1])}
        wait_until(lambda: {(it["name"], it["key"]) for it in printed()} == expected, "every event", 30)
        first, second = printed()[:2]
    assert (first["principal"], first["address"], first["size"]) == (store.keys().access_key, "127.0.0.1", 1)

    def resume():
        return subprocess.run(watch(store, "--from", first["cursor"], "--count", "1"), capture_output=True, text=True, timeout=60)

    assert json.loads(resume().stdout) == second
    assert not feed(store, "off")["is_on"]
    assert (resume().returncode, "CursorExpired" in resume().stderr) == (1, True)


def test_mc_watch_turns_the_feed_on_and_ends_with_its_key(store):
    s3, key = store.s3(), store.ringfort("key", "create", "--role", "read-only")
    env = {"HOME": str(store.folder), "MC_HOST_store": f"http://{key['access_key']}:{key['secret_key']}@{store.endpoint}"}
    argv = [peers.program("mc"), "watch", "--json", "--suffix", ".jpg", "store/photos"]
    with following(store, argv, env) as (_, printed):

        def seen():
            return [(it["events"]["type"], it["events"]["path"].split("/photos/")[1]) for it in printed() if "events" in it]

        def has_begun():
            s3.put_object(Bucket="photos", Key="probe.jpg", Body=b"")
            return seen()

        wait_until(has_begun, "a first event", 30)
        assert feed(store)["watched_until_ms"]
        s3.put_object(Bucket="photos", Key="a b+c.txt", Body=b"x")
        s3.put_object(Bucket="photos", Key="d/a b+c.jpg", Body=b"x")
        s3.delete_object(Bucket="photos", Key="d/a b+c.jpg")
        expected = [("s3:ObjectCreated:Put", "d/a b+c.jpg"), ("s3:ObjectRemoved:Delete", "d/a b+c.jpg")]
        wait_until(lambda: [it for it in seen() if it[1] != "probe.jpg"] == expected, "both events", 30)

        store.ringfort("key", "delete", key["access_key"])
        s3.put_object(Bucket="photos", Key="secret.jpg", Body=b"x")
        wait_until(lambda: any(it["status"] == "error" for it in printed()), "a refusal", 30)
        assert seen()[-1] == expected[-1]
