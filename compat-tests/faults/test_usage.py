"""Who uses what: the metrics of buckets and accounts, and `ringfort du`."""

import json
import os
import random
import re
import subprocess
import urllib.error
import urllib.request
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import iam_client, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.imports import running_target
from harness.process import wait_until
from harness.sites import pair, settle

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
OWNERS = {"plain": "root", "versioned": "team"}
KINDS = ("current", "old", "snapshots", "uploads")


@pytest.fixture(scope="module")
def cluster():
    made = Cluster(gateways=3, settings=FEW_PARTITIONS).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def send(method, url, body=None, **headers):
    try:
        answer = OPENER.open(urllib.request.Request(url, body, headers, method=method), timeout=120)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        return answer.status, answer.headers, answer.read()


def ask(cluster, path, gateway=0, credential=None):
    bearer = f"Bearer {credential or cluster.admin_token}"
    status, _, body = send("GET", f"http://{cluster.gateway_admin[gateway]}/admin/v1/{path}", Authorization=bearer)
    return status, body.decode()


def scrape(cluster, gateway=0, credential=None):
    """The values by (name, account, bucket)."""
    status, text = ask(cluster, "metrics", gateway, credential)
    assert status == 200, text
    series = re.findall(r'(?m)^ringfort_(\w+)\{account="(.*?)"(?:,bucket="(.*)")?\} (\d+)$', text)
    assert len(series) == len(re.findall(r"(?m)^[^#]", text)), text
    return {it[:3]: int(it[3]) for it in series}


def counters(cluster, gateway):
    return Counter({it: value for it, value in scrape(cluster, gateway).items() if it[0].endswith("_total") and it[2] in OWNERS})


def new_account(cluster, name):
    made = cluster.admin("account", "create", name)
    return Keys(made["access_key"], made["secret_key"])


class Client:
    """Works through one gateway, in folders of its own. It counts what it sends and receives, and knows what it has stored."""

    def __init__(self, cluster, gateway, keys):
        self.name, self.random, self.counts = f"g{gateway}", random.Random(gateway), Counter()
        self.s3 = {bucket: s3_client(cluster.endpoints[gateway], keys[owner]) for bucket, owner in OWNERS.items()}
        # By bucket and key: the sizes of its versions, oldest first, with None for a delete marker; the sizes of its open uploads.
        self.versions, self.uploads = defaultdict(list), defaultdict(list)

    def call(self, method, operation, bucket, body=None, expected=200, is_signed=True, **parameters):
        url = self.s3[bucket].generate_presigned_url(operation, {"Bucket": bucket, **parameters}, HttpMethod=method)
        status, headers, answer = send(method, url if is_signed else url.partition("?")[0], body)
        assert status == expected, answer
        amounts = {"requests": 1, "client_errors": status // 100 == 4, "received_bytes": len(body or b""), "sent_bytes": len(answer)}
        self.counts += {(f"bucket_{name}_total", OWNERS[bucket], bucket): int(it) for name, it in amounts.items()}
        return headers, answer.decode(errors="replace")

    def store(self, bucket, key, size):
        if bucket == "plain":
            self.versions[bucket, key].clear()
        self.versions[bucket, key].append(size)

    def work(self, steps):
        for _ in range(steps):
            bucket = self.random.choice(list(OWNERS))
            key = self.random.choice(["", "logs/", "logs/old/", "größe/"]) + self.name + self.random.choice("ab")
            body = self.random.randbytes(self.random.choice([0, 700, 5_000, 300_000]))
            exists = (self.versions[bucket, key] or [None])[-1] is not None
            match self.random.choice(["put", "put", "put", "get", "get", "delete", "list", "stranger", "upload"]):
                case "put":
                    self.call("PUT", "put_object", bucket, body, Key=key)
                    self.store(bucket, key, len(body))
                case "get":
                    self.call("GET", "get_object", bucket, expected=200 if exists else 404, Key=key)
                case "delete":
                    self.call("DELETE", "delete_object", bucket, expected=204, Key=key)
                    self.store(bucket, key, None)
                case "list":
                    self.call("GET", "list_objects_v2", bucket)
                case "stranger":
                    self.call("GET", "get_object", bucket, expected=403, is_signed=False, Key=key)
                case "upload":
                    _, answer = self.call("POST", "create_multipart_upload", bucket, Key=key)
                    upload = re.search("<UploadId>(.*)</UploadId>", answer)[1]
                    for number in (1, 2):
                        self.call("PUT", "upload_part", bucket, body, Key=key, UploadId=upload, PartNumber=number)
                    self.uploads[bucket, key].append(2 * len(body))

    def held(self, bucket):
        """The key, kind and size of all that it has in the bucket."""
        for (where, key), sizes in self.versions.items():
            kinds = ["old"] * (len(sizes) - 1) + ["current"]
            yield from ((key, kind, size) for kind, size in zip(kinds, sizes, strict=False) if where == bucket and size is not None)
        yield from ((key, "uploads", size) for (where, key), sizes in self.uploads.items() for size in sizes if where == bucket)


def by_folder(held, prefix=""):
    """What `du --json` must say."""
    folders = defaultdict(lambda: {kind: {"objects": 0, "bytes": 0} for kind in KINDS})
    for key, kind, size in held:
        if key.startswith(prefix):
            for name in (prefix + re.match(r"([^/]*/)?", key.removeprefix(prefix))[0], None):
                folders[name][kind]["objects"] += 1
                folders[name][kind]["bytes"] += size
    return {"total": folders.pop(None), "prefixes": dict(folders)}


def test_metrics_and_du_agree_with_the_clients_after_a_restart(cluster):
    keys = {"root": cluster.keys, "team": new_account(cluster, "team")}
    for bucket, owner in OWNERS.items():
        cluster.admin("bucket", "create", bucket, "--owner", owner)
    assert not +counters(cluster, 0)
    clients = [Client(cluster, gateway, keys) for gateway in range(3)]
    enable = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    # boto3 presigns no request with a document, but reading the setting has the same address.
    clients[0].call("PUT", "get_bucket_versioning", "versioned", enable)

    def agrees(gateway):
        # A request is counted after its last byte has left.
        wait_until(lambda: counters(cluster, gateway) >= clients[gateway].counts, f"the counts of gateway {gateway}", 60)
        assert counters(cluster, gateway) == clients[gateway].counts

    with ThreadPoolExecutor() as pool:
        others = [pool.submit(client.work, 80) for client in clients[:2]]
        clients[2].work(40)
        agrees(2)
        cluster.gateways[2].kill()
        cluster.restart(cluster.gateways[2])
        clients[2].counts.clear()
        clients[2].work(40)
        for other in others:
            other.result()
    for gateway in range(3):
        agrees(gateway)

    sizes = {}
    for bucket, owner in OWNERS.items():
        held = [it for client in clients for it in client.held(bucket)]
        assert {kind for _, kind, _ in held} == {"current", "uploads"} | ({"old"} if bucket == "versioned" else set())
        for prefix in ("", "logs/", "lo"):
            assert cluster.admin("du", f"{bucket}/{prefix}") == by_folder(held, prefix)
        for unit, amount in (("bytes", sum(it[2] for it in held)), ("objects", sum(it[1] != "uploads" for it in held))):
            sizes |= {(f"bucket_{unit}", owner, bucket): amount, (f"account_{unit}", owner, ""): amount}
    # The third replica may still be writing.
    for gateway in range(3):
        wait_until(lambda gateway=gateway: sizes.items() <= scrape(cluster, gateway).items(), f"the sizes {sizes}", 60)
    ranked = sorted(OWNERS, key=lambda it: -sizes["bucket_bytes", OWNERS[it], it])
    largest = cluster.admin("du")
    assert [it["name"] for it in largest["buckets"] if it["name"] in OWNERS] == ranked
    assert [it["name"] for it in largest["accounts"] if it["name"] in OWNERS.values()] == [OWNERS[it] for it in ranked]


def test_series_need_a_credential_and_end_with_their_bucket(cluster):
    keys = new_account(cluster, "guest")
    own, s3 = f"{keys.access_key}:{keys.secret_key}", s3_client(cluster.endpoints[0], keys)
    s3.create_bucket(Bucket="brief")
    cluster.admin("bucket", "quota", "brief", "--bytes", "1000")
    cluster.admin("account", "quota", "guest", "--objects", "7")
    assert send("GET", f"{cluster.endpoints[0]}/invented/key")[0] in (403, 404)

    shown = scrape(cluster, credential=own)
    assert {it[1:] for it in shown} == {("guest", ""), ("guest", "brief")}
    assert {it[0]: value for it, value in shown.items() if "quota" in it[0]} == {"bucket_quota_bytes": 1000, "account_quota_objects": 7}
    assert "invented" not in str(scrape(cluster))
    assert not re.search("brief|guest", str(cluster.metrics(cluster.gateways[0])))
    assert send("GET", f"http://{cluster.gateway_admin[0]}/admin/v1/metrics")[0] == 401

    s3_client(cluster.endpoints[1], keys).delete_bucket(Bucket="brief")
    assert "brief" not in str(scrape(cluster))


def test_du_explains_every_byte_of_a_bucket_over_several_pages(cluster):
    keys = new_account(cluster, "archive")
    s3, bucket = s3_client(cluster.endpoints[0], keys), {"Bucket": "deep"}
    s3.create_bucket(**bucket)
    s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(**bucket, Key="a/gone", Body=b"1" * 100)
    # The markers fill a page.
    for _ in range(2):
        s3.delete_objects(**bucket, Delete={"Objects": [{"Key": f"a/{number}"} for number in range(500)] + [{"Key": "a/gone"}]})
    held = [("a/gone", "old", 100)]
    for number in range(52):
        upload = s3.create_multipart_upload(**bucket, Key=f"b/{number}")["UploadId"]
        held.append((f"b/{number}", "uploads", 0))
    # A part that is sent again takes space twice.
    for _ in range(2):
        s3.upload_part(**bucket, Key="b/51", UploadId=upload, PartNumber=1, Body=b"2" * 200_000)
    held[-1] = ("b/51", "uploads", 400_000)

    assert cluster.admin("du", "deep") == by_folder(held)
    wait_until(lambda: scrape(cluster).get(("bucket_bytes", "archive", "deep")) == 400_100, "the same size in the metrics", 60)
    at = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]
    table = subprocess.run([cluster.binary, "du", "s3://deep", *at], capture_output=True, text=True, check=True).stdout
    assert [re.split(" {2,}", line.strip()) for line in table.splitlines()] == [
        ["PREFIX", "SIZE", "CURRENT", "OLD VERSIONS", "ONLY IN SNAPSHOTS", "OPEN UPLOADS"],
        ["b/", "390.6 KiB", "-", "-", "-", "390.6 KiB in 52"],
        ["a/", "100 B", "-", "100 B in 1", "-", "-"],
        ["total", "390.7 KiB", "-", "100 B in 1", "-", "390.6 KiB in 52"],
    ]
    listing = {"Effect": "Allow", "Action": "s3:ListBucket*", "Resource": "*", "Condition": {"StringLike": {"s3:prefix": "a/*"}}}
    iam = iam_client(cluster.endpoints[0], keys)
    iam.create_user(UserName="narrow")
    iam.put_user_policy(UserName="narrow", PolicyName="a", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": listing}))
    narrow = "{AccessKeyId}:{SecretAccessKey}".format(**iam.create_access_key(UserName="narrow")["AccessKey"])
    assert [ask(cluster, f"buckets/deep/usage{it}", credential=narrow)[0] for it in ("?prefix=a/", "?prefix=b/", "")] == [200, 403, 403]
    for query in ("after=zz", "after=ff", "prefix=%00"):
        assert ask(cluster, f"buckets/deep/usage?{query}")[0] == 400
    assert ask(cluster, "buckets/deep/usage", credential=f"{cluster.alt_keys().access_key}:{cluster.alt_keys().secret_key}")[0] == 403


def test_du_shows_a_deleted_version_that_a_snapshot_keeps(tmp_path):
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second:
        first.s3().create_bucket(Bucket="kept")
        first.s3().put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
        pair(first, second, "--mirror")
        versions = [first.s3().put_object(Bucket="kept", Key="key", Body=b"1" * size)["VersionId"] for size in (1, 20, 300)]
        settle(first)
        second.ringfort("snapshot", "create", "kept", "before")
        first.s3().delete_object(Bucket="kept", Key="key", VersionId=versions[-1])
        settle(first)
        assert second.ringfort("du", "kept") == by_folder([("key", "old", 1), ("key", "current", 20), ("key", "snapshots", 300)])
