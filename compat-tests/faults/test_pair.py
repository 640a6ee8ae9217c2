"""Paired sites as the guide sets them up: behind HAProxy, after a purge, and through an upgrade. With `-s`, it prints its figures.

RINGFORT_PURGED_OBJECTS sets how many objects the purge erases.
"""

import json
import os
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.events import Certificates, Webhook, queue_rule, records, wait_for_port
from harness.haproxy import CONFIG, haproxy_binary
from harness.imports import differences, histories, in_parallel, running_target
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until
from harness.release import binary_of
from harness.sites import pair, settle
from harness.store import Store

BUCKET = "photos"
PURGED = int(os.environ.get("RINGFORT_PURGED_OBJECTS", "300"))
LONG_SECONDS = 3600
RETRIES = {"mode": "standard", "total_max_attempts": 10}

pytestmark = pytest.mark.timeout(LONG_SECONDS)


def tls_cluster(stack: ExitStack, folder: Path, certificates: Certificates) -> Cluster:
    """Three node processes and a gateway."""
    folder.mkdir()
    cluster: Cluster = Cluster(gateways=1, folder=folder, settings=FEW_PARTITIONS).start()
    stack.callback(cluster.stop)
    gateway = cluster.gateways[0]
    gateway.terminate()
    gateway.env |= {"RINGFORT_TLS_CERT": str(certificates.certificate), "RINGFORT_TLS_KEY": str(certificates.key)}
    gateway.start()
    wait_for_port(gateway, int(cluster.endpoints[0].rpartition(":")[2]))
    cluster.endpoints = [cluster.endpoints[0].replace("http:", "https:")]
    return cluster


def balancer(stack: ExitStack, folder: Path, certificates: Certificates, sites: list[Cluster]) -> str:
    """The example with its lines for two sites, each with one gateway."""
    (port,) = free_ports(1)
    (folder / "s3.pem").write_text(certificates.certificate.read_text() + certificates.key.read_text())
    text = re.sub(r"(?m)^( +)#(?=\w)", r"\1", CONFIG.read_text()).replace("uri /health/ready", "uri /health/writable")
    text = re.sub(r".*(gateway2|second2).*\n", "", text).replace(":443", f"127.0.0.1:{port}").replace("/etc/haproxy", str(folder))
    for example, site in zip(("127.0.0.1:9101", "127.0.0.1:9201"), sites, strict=True):
        text = text.replace(example, f"{site.endpoints[0].removeprefix('https://')} ssl ca-file {certificates.authority}")
    (folder / "haproxy.cfg").write_text(text)
    process = ManagedProcess("haproxy", [haproxy_binary(), "-db", "-f", folder / "haproxy.cfg"], folder / "haproxy.log")
    process.start()
    stack.callback(process.kill)
    wait_for_port(process, port)
    return f"https://127.0.0.1:{port}"


def create_full_bucket(site: Cluster, s3: Any) -> None:
    s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "payroll"}}
    rule = {"ID": "cold", "Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 30, "StorageClass": "GLACIER_IR"}]}
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [encryption]})
    s3.put_object(Bucket=BUCKET, Key="unlocked", Body=b"x" * 200_000, StorageClass="GLACIER_IR", Tagging="a=b")
    s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration=lock)
    s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": [queue_rule("hook")]})
    site.admin("bucket", "quota", BUCKET, "--bytes", "1GB")


def test_clients_ride_out_a_switch_and_back(tmp_path: Path) -> None:
    if haproxy_binary() is None:
        pytest.skip("haproxy is not installed")
    with ExitStack() as stack:
        certificates, hook = Certificates(tmp_path), Webhook(tmp_path)
        hook.start()
        stack.callback(hook.process.kill)
        cold = stack.enter_context(running_target(tmp_path / "cold"))
        cold.s3().create_bucket(Bucket="cold")
        sites = first, second = [tls_cluster(stack, tmp_path / name, certificates) for name in ("first", "second")]
        for site in sites:
            site.env |= {"RINGFORT_REMOTE_ACCESS_KEY": cold.keys().access_key, "RINGFORT_REMOTE_SECRET_KEY": cold.keys().secret_key}
            site.admin("kms", "create", "payroll")
            site.admin("target", "create", "hook", hook.url)
            site.admin("tier", "create", "GLACIER_IR", f"http://{cold.endpoint}", "--bucket", "cold", "--prefix", site.folder.name)
            site.admin("site", "schedule", "--every", "1m", "--keep", "3")
        authority = str(certificates.authority)
        direct = [s3_client(it.endpoints[0], first.keys, authority, retries=dict(RETRIES)) for it in sites]
        create_full_bucket(first, direct[0])
        consent = ("--peer-admin-endpoint", f"http://{second.node_admin[0]}", "--peer-data", second.folder / "n1")
        addresses = (second.endpoints[0], "--own-url", first.endpoints[0], "--peer-ca-file", authority)
        first.admin("site", "create", *addresses, *consent)
        s3 = s3_client(balancer(stack, tmp_path, certificates, sites), first.keys, authority, retries=dict(RETRIES))
        written: dict[str, tuple[int, float]] = {}
        stop = threading.Event()

        def write() -> None:
            while not stop.wait(0.5):
                began = time.monotonic()
                answer = s3.put_object(Bucket=BUCKET, Key=f"key{len(written) % 23}", Body=os.urandom(2000))
                written[answer["VersionId"]] = (answer["ResponseMetadata"]["RetryAttempts"], time.monotonic() - began)

        writer = stack.enter_context(ThreadPoolExecutor(1)).submit(write)
        stack.callback(stop.set)

        def wait_for_writes() -> None:
            goal = len(written) + 10
            wait_until(lambda: writer.done() or len(written) >= goal, "more writes", 180)

        wait_until(lambda: second.admin("snapshot", "list", BUCKET)["snapshots"], "a snapshot", 120, 2)
        for leader in sites:
            wait_for_writes()
            leader.admin("replication", "failover", "--all", timeout_seconds=300)
        wait_for_writes()
        stop.set()
        writer.result()
        first.admin("replication", "show", "--wait", timeout_seconds=300)

        assert differences(direct[0], direct[1], BUCKET) == []
        rules = [it.get_bucket_notification_configuration(Bucket=BUCKET)["QueueConfigurations"] for it in direct]
        quotas = [it.admin("bucket", "show", BUCKET)["quota"] for it in sites]
        assert rules[0] == rules[1] and quotas[0] == quotas[1]
        versions = {it[0] for history in histories(direct[1], BUCKET).values() for it in history["Versions"]}
        assert written.keys() <= versions

        def events() -> set[tuple[str, str]]:
            return {(it["s3"]["object"]["versionId"], it["s3"]["object"]["sequencer"]) for it in records(hook.messages())}

        wait_until(lambda: written.keys() <= dict(events()).keys(), "every event", 60)
        assert len(events()) == len(dict(events())), "both sites have announced a version"
        retries, seconds = map(max, zip(*written.values(), strict=True))
        print(f"{len(written)} PUTs, at most {retries} retries and {seconds:.1f} s; {len(versions)} versions are equal")


def new_key(store: Store) -> Keys:
    made = store.ringfort("key", "create", "--role", "admin")
    return Keys(made["access_key"], made["secret_key"])


@pytest.mark.parametrize("takes", ["objects", "bucket"])
def test_the_followers_snapshot_undoes_a_purge(tmp_path: Path, takes: str) -> None:
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second:
        for site in (first, second):
            site.ringfort("site", "schedule", "--every", "10s", "--keep", "250")
        pair(first, second)
        stolen = new_key(first)
        s3 = s3_client(f"http://{first.endpoint}", stolen, retries=dict(RETRIES))
        s3.create_bucket(Bucket=BUCKET)
        keys = [f"key{number}" for number in range(PURGED if takes == "objects" else 10)]
        in_parallel(lambda key: s3.put_object(Bucket=BUCKET, Key=key, Body=key.encode()), keys)
        settle(first)

        def snapshots() -> set[str]:
            return {it["name"] for it in second.ringfort("snapshot", "list", BUCKET)["snapshots"]}

        earlier = snapshots()
        wait_until(lambda: snapshots() - earlier, "the next snapshot", 120, 2)
        good = max(snapshots())

        versions = [(key, it[0]) for key, history in histories(s3, BUCKET).items() for it in history["Versions"]]
        in_parallel(lambda it: s3.delete_object(Bucket=BUCKET, Key=it[0], VersionId=it[1]), versions)
        settle(first)
        assert histories(second.s3(), BUCKET) == {}
        if takes == "bucket":
            s3.delete_bucket(Bucket=BUCKET)
            first.ringfort("site", "sync")
        (copy,) = [it["name"] for it in second.ringfort("bucket", "list")["buckets"] if it["name"].startswith(BUCKET)]
        as_thief = ("--admin-endpoint", f"http://{second.admin}", "--admin-token", f"{stolen.access_key}:{stolen.secret_key}")
        for words in (("site", "schedule", "--off"), ("snapshot", "delete", copy, good)):
            refused = subprocess.run([second.binary, *words, *as_thief], capture_output=True, text=True, check=False)
            assert "AccessDenied" in refused.stderr, refused

        began = time.monotonic()
        second.ringfort("site", "schedule", "--off")
        second.ringfort("replication", "promote", "--all")
        second.ringfort("key", "delete", stolen.access_key)
        remedy = ("restore", BUCKET) if takes == "objects" else ("clone", copy, BUCKET)
        done = second.run("bucket", *remedy, "--snapshot", good, timeout_seconds=LONG_SECONDS)
        assert done.returncode == 0, done.stderr
        settle(second)
        print(f"{len(keys)} objects are back at both sites after {time.monotonic() - began:.0f} s")
        for site in (first, second):
            assert read_all(site.s3(), BUCKET, keys) == keys


def test_a_refused_switch_succeeds_after_its_remedy(tmp_path: Path) -> None:
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second:
        s3 = first.s3()
        s3.create_bucket(Bucket=BUCKET)
        pair(first, second, "--no-version-deletes")
        s3.put_object(Bucket=BUCKET, Key="key", Body=b"good")
        bad = s3.put_object(Bucket=BUCKET, Key="key", Body=b"bad")["VersionId"]
        settle(first)
        s3.delete_object(Bucket=BUCKET, Key="key", VersionId=bad)
        settle(first)
        assert "replication-keys-differ" in [it["code"] for it in first.ringfort("doctor")["findings"]]
        refused = first.run("replication", "failover", "--all")
        assert refused.returncode == 1 and f"unsent {BUCKET} --erased" in refused.stderr, refused
        # A preview saves nothing, and this may be the last copy.
        listing = ("replication", "unsent", "--all", "--erased")
        preview = json.loads(second.run(*listing).stdout)["preview"]
        unsaved = second.run(*listing, "--discard", "--preview", preview)
        assert unsaved.returncode == 2 and "--fetch FOLDER" in unsaved.stderr, unsaved
        (copy,) = second.ringfort(*listing, "--fetch", tmp_path / "saved", "--discard", "--preview", preview)["changes"]
        assert (tmp_path / "saved" / BUCKET / copy["file"]).read_bytes() == b"bad"
        assert first.ringfort("replication", "failover", "--all")["warnings"] == []
        assert read_all(second.s3(), BUCKET, ["key"]) == ["good"]


def test_a_copy_with_a_customer_key_is_discarded_once_its_owner_has_saved_it(tmp_path: Path) -> None:
    more = ["--allow-sse-c-over-http"]
    with running_target(tmp_path / "first", more=more) as first, running_target(tmp_path / "second", more=more) as second:
        s3, secret = first.s3(), {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
        s3.create_bucket(Bucket=BUCKET)
        pair(first, second, "--no-version-deletes")
        version = {"Bucket": BUCKET, "Key": "key"}
        version["VersionId"] = s3.put_object(**version, **secret, Body=b"sealed")["VersionId"]
        settle(first)
        s3.delete_object(**version)
        discard = ("replication", "unsent", BUCKET, "--erased", "--fetch", tmp_path / "saved", "--discard")
        refused = second.run(*discard)
        (name,) = re.findall(r"SSE-C.* to (\S+), and repeat", refused.stdout)
        Path(name).write_bytes(b"sea")
        assert refused.returncode == second.run(*discard).returncode == 1
        Path(name).write_bytes(second.s3().get_object(**version, **secret)["Body"].read())
        (copy,) = second.ringfort(*discard)["changes"]
        assert (tmp_path / "saved" / copy["file"]).read_bytes() == b"sealed"
        assert "Versions" not in second.s3().list_object_versions(Bucket=BUCKET)


@pytest.mark.parametrize("setting", ["--region=eu-west-1", "--allow-anonymous-kms", "--download-stall-timeout=1m"])
def test_a_switch_waits_for_the_leaders_process_settings(tmp_path: Path, setting: str) -> None:
    more = ["--allow-any-region"]
    with (
        running_target(tmp_path / "first", more=[*more, setting]) as first,
        running_target(tmp_path / "second", more=[*more, "--verify-interval=1d"]) as second,
    ):
        first.s3().create_bucket(Bucket=BUCKET)
        pair(first, second)
        settle(first)
        refused = first.run("replication", "failover", "--all")
        assert refused.returncode == 1 and re.findall(r"(--[a-z-]+) is ", refused.stderr) == [setting.split("=")[0]]
        second.stop()
        second.process.restart_argv.append(setting)
        second.start()
        first.ringfort("replication", "failover", "--all")
        second.s3().put_object(Bucket=BUCKET, Key="key")


def test_a_pair_without_buckets_switches(tmp_path: Path) -> None:
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second:
        assert first.run("replication", "failover", "--all").returncode == 1
        pair(first, second)
        first.ringfort("replication", "failover", "--all")
        assert [it.ringfort("site", "show")["site"]["role"] for it in (first, second)] == ["following", "leading"]


def read_all(s3: Any, bucket: str, keys: list[str]) -> list[str]:
    return in_parallel(lambda key: s3.get_object(Bucket=bucket, Key=key)["Body"].read().decode(), keys)


@pytest.mark.parametrize("order", [(0, 1), (1, 0)], ids=["leader-first", "follower-first"])
def test_a_pair_of_release_0_4_0_is_upgraded_site_by_site(tmp_path: Path, order: tuple[int, int]) -> None:
    with ExitStack() as stack:
        sites = first, second = [Store(tmp_path / name) for name in ("first", "second")]
        for site in sites:
            site.folder.mkdir()
            stack.callback(site.process.kill)
            site.run_with(binary_of("6e5e649f"))
        first.s3().create_bucket(Bucket=BUCKET)
        pair(first, second)
        erased = first.s3().put_object(Bucket=BUCKET, Key="kept", Body=b"old")["VersionId"]
        first.s3().put_object(Bucket=BUCKET, Key="kept", Body=b"new")
        settle(first)
        first.s3().delete_object(Bucket=BUCKET, Key="kept", VersionId=erased)

        def switch_and_back() -> None:
            for leader, follower in ((first, second), (second, first)):
                key = new_key(leader)
                name, there = key.access_key, s3_client(f"http://{follower.endpoint}", key)
                leader.s3().put_object(Bucket=BUCKET, Key=name, Body=name.encode())
                leader.s3().put_bucket_tagging(Bucket=BUCKET, Tagging={"TagSet": [{"Key": "last", "Value": name}]})
                settle(leader)
                assert read_all(there, BUCKET, [name]) == [name]
                assert there.get_bucket_tagging(Bucket=BUCKET)["TagSet"][0]["Value"] == name
                leader.ringfort("key", "delete", name)
                leader.ringfort("replication", "failover", "--all", timeout_seconds=180)
                assert error_of(there.list_buckets) == (403, "InvalidAccessKeyId")

        def has_resumed() -> bool:
            """The site that was upgraded first refuses the other until it has asked it again."""
            links = first.ringfort("replication", "show", codes=(0, 1))["links"]
            return all(it["state"] == "following" for it in links) and first.run("site", "sync").returncode == 0

        for index in order:
            sites[index].run_with(os.environ["RINGFORT_BIN"])
        wait_until(has_resumed, "the end of the pause", 120, 1)
        switch_and_back()
        assert second.s3().get_object(Bucket=BUCKET, Key="kept", VersionId=erased)["Body"].read() == b"old"
