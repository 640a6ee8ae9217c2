"""Two real clusters under writes switch as planned and back, lose the first, and switch back. With `-s`, it prints its figures."""

import hashlib
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.imports import histories, in_parallel, running_target, unequal, version_differences
from harness.process import wait_until
from harness.sites import Line, add_remote

BUCKETS = ("photos", "logs")
REFUSED, SWITCHING = (409, "InvalidBucketState"), (503, "SlowDown")


class Writers:
    """Clients that keep their key, and try the other address whenever a write fails."""

    def __init__(self, stores, keys):
        self.clients = [s3_client(f"http://{it.endpoint}", keys, retries={"total_max_attempts": 1}) for it in stores]
        self.acknowledged, self.numbers = [], itertools.count()

    def write(self, bucket, stop):
        site = 0
        while not stop.wait(0.1):
            number = next(self.numbers)
            where, body = {"Bucket": bucket, "Key": f"key {number % 23}"}, b"write %d " % number * (1 + number % 50)
            try:
                if number % 7 == 0:
                    answer, digest = self.clients[site].delete_object(**where), None
                else:
                    answer, digest = self.clients[site].put_object(**where, Body=body), hashlib.sha256(body).digest()
                self.acknowledged.append(where | {"VersionId": answer["VersionId"], "digest": digest, "site": site, "at": time.time()})
            except BotoCoreError, ClientError:
                site = 1 - site

    @contextmanager
    def running(self):
        stop = threading.Event()
        with ThreadPoolExecutor(len(BUCKETS)) as pool:
            threads = [pool.submit(self.write, bucket, stop) for bucket in BUCKETS]
            try:
                yield
            finally:
                stop.set()
        for thread in threads:
            thread.result()

    def wait_at(self, site, count=15):
        """Waits for more writes to every bucket at a site."""
        start = len(self.acknowledged)

        def written(bucket):
            return sum((it["site"], it["Bucket"]) == (site, bucket) for it in self.acknowledged[start:])

        wait_until(lambda: min(map(written, BUCKETS)) >= count, f"writes at site {site}", 60)

    def pause_since(self, began):
        """The longest time without an acknowledged write to a bucket."""
        times = ([it["at"] for it in self.acknowledged if it["Bucket"] == bucket] for bucket in BUCKETS)
        return max(later - earlier for of_bucket in times for earlier, later in itertools.pairwise(of_bucket) if later > began)

    def missing_at(self, site):
        """The acknowledged writes that a site lacks. It reads the body of every other one."""
        s3 = self.clients[site]
        listed = {bucket: histories(s3, bucket) for bucket in BUCKETS}

        def is_there(write):
            history = listed[write["Bucket"]].get(write["Key"], {})
            if write["VersionId"] not in [it[0] for it in history.get("Versions" if write["digest"] else "DeleteMarkers", [])]:
                return False
            if write["digest"]:
                body = s3.get_object(Bucket=write["Bucket"], Key=write["Key"], VersionId=write["VersionId"])["Body"].read()
                assert hashlib.sha256(body).digest() == write["digest"], write
            return True

        return [write for write, found in zip(self.acknowledged, in_parallel(is_there, self.acknowledged), strict=True) if not found]


def roles(store):
    return {it["bucket"]: it for it in store.ringfort("replication", "role", codes=(0, 1))["roles"]}


def pair_sites(first, second, to_second, to_first, key):
    peer = ("--peer-data", second.data, "--peer-admin-endpoint", f"http://{second.admin}")
    first.ringfort("site", "add", f"http://{to_second.address}", "--own-url", f"http://{to_first.address}", *peer)
    wait_until(lambda: [it["role"] for it in roles(second).values()] == ["secondary"] * len(BUCKETS), "the secondaries", 60, 0.5)


def link_buckets(first, second, to_second, to_first, key):
    secret = second.folder / "client.secret"
    secret.write_text(key.secret_key)
    second.ringfort("key", "create", "--access-key", key.access_key, "--secret-key-file", secret)
    add_remote(first, "dr", to_second.address, second.keys())
    add_remote(second, "main", to_first.address, first.keys())
    for bucket in BUCKETS:
        first.ringfort("replication", "add", bucket, "--to", "dr")
    second.ringfort("replication", "standby", "--all", "--of", "main")


@pytest.mark.parametrize("set_up", [pair_sites, link_buckets])
def test_two_sites_switch_and_lose_only_what_they_report(tmp_path, set_up):
    with (
        running_target(tmp_path / "first", more=("--nodes", "3")) as first,
        running_target(tmp_path / "second", more=("--nodes", "3")) as second,
        Line(second.endpoint) as to_second,
        Line(first.endpoint) as to_first,
    ):
        stores = (first, second)
        made = first.ringfort("key", "create")
        key = Keys(made["access_key"], made["secret_key"])
        for bucket in BUCKETS:
            first.s3().create_bucket(Bucket=bucket)
        set_up(first, second, to_second, to_first, key)
        writers = Writers(stores, key)

        def switch(old, what):
            with writers.running():
                writers.wait_at(old)
                began = time.time()
                stores[old].ringfort("replication", "failover", "--all", timeout_seconds=180)
                writers.wait_at(1 - old)
            print(f"{what}: {writers.pause_since(began):.1f} s without writes")
            assert error_of(writers.clients[old].put_object, Bucket="photos", Key="late", Body=b"") in (SWITCHING, REFUSED)

        def assert_both_have_everything(primary):
            stores[primary].ringfort("replication", "status", "--wait", timeout_seconds=180)
            assert not writers.missing_at(0) and not writers.missing_at(1)
            for bucket in BUCKETS:
                assert not unequal(bucket, *(histories(it, bucket) for it in writers.clients))
                assert not version_differences(*writers.clients, bucket)

        switch(0, "planned switch")
        assert not writers.missing_at(1)
        switch(1, "planned switch back")
        assert_both_have_everything(0)

        with writers.running():
            began = time.time()
            wait_until(lambda: all((it["complete_before_ms"] or 0) > began * 1000 for it in roles(second).values()), "a time", 60, 0.5)
            to_second.is_cut = to_first.is_cut = True
            writers.wait_at(0)
            killed = time.time()
            first.process.kill()
            promoted = {it["bucket"]: it for it in second.ringfort("replication", "promote", "--all")["roles"]}
            writers.wait_at(1)
        lost = writers.missing_at(1)
        print(f"loss of the first: {writers.pause_since(killed):.1f} s without writes, {len(lost)} writes behind")
        assert lost and all(it["at"] * 1000 >= promoted[it["Bucket"]]["complete_before_ms"] for it in lost)

        to_second.is_cut = to_first.is_cut = False
        first.start()
        wait_until(lambda: all((it["unsent"] or {}).get("is_complete") for it in roles(first).values()), "the count", 60, 0.5)
        assert error_of(writers.clients[0].put_object, Bucket="photos", Key="late", Body=b"") == REFUSED
        assert "replication-unsent" in [it["code"] for it in first.ringfort("doctor", codes=(1,))["findings"]]
        assert "unsent" in second.run("replication", "failover", "--all").stderr
        for bucket, decision in zip(BUCKETS, ("--keep", "--discard"), strict=True):
            folder = tmp_path / bucket
            assert "outdated" in first.run("replication", "unsent", bucket, "--discard", "--preview", "0-0").stderr
            preview = first.ringfort("replication", "unsent", bucket, codes=(0, 1))["preview"]
            bound = ["--preview", preview] if decision == "--discard" else []
            first.ringfort("replication", "unsent", bucket, "--fetch", folder, decision, *bound)
            changes = json.loads((folder / "unsent.json").read_text())["changes"]
            saved = {it["version_id"]: it["file"] and hashlib.sha256((folder / it["file"]).read_bytes()).digest() for it in changes}
            expected = {it["VersionId"]: it["digest"] for it in lost if it["Bucket"] == bucket}
            # The write that the kill has interrupted may be there too.
            assert expected.items() <= saved.items() and len(saved) <= len(expected) + 1
        writers.acknowledged = [it for it in writers.acknowledged if it["Bucket"] == "photos" or it not in lost]

        switch(1, "switch back after the loss")
        assert_both_have_everything(0)
        print(f"compared {len(writers.acknowledged)} versions at both sites")
