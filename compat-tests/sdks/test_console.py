"""The console in Chromium, behind a proxy with a path prefix. The scenarios are in admin/console/browser-tests."""

import http.client
import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.console import CHROMIUM, NEEDS_BROWSER, run_in_chromium
from harness.imports import running_target
from harness.oidc import CodeProvider
from harness.peers import minio
from harness.ports import free_ports
from harness.process import wait_until
from harness.tiers import TIER_BUCKET, tier_words

WRITERS = 16

pytestmark = NEEDS_BROWSER


@contextmanager
def three_nodes(**settings):
    settings = {"RINGFORT_PARTITIONS": "256", "RINGFORT_BACK_AFTER": "2s", **settings}
    cluster = Cluster(gateways=1, settings=settings).start()
    try:
        yield cluster
        assert not cluster.panics()
    finally:
        cluster.stop()


def run_scenario(name, cluster):
    # Gateways issue no join tokens.
    admin = cluster.node_admin[0] if name == "nodes" else cluster.gateway_admin[0]
    setup = {
        "chromium": CHROMIUM,
        "python": sys.executable,
        "binary": cluster.binary,
        "folder": str(cluster.folder),
        "admin": f"http://{admin}",
        "s3": cluster.endpoints[0],
        "token": cluster.admin_token,
        "key": [cluster.keys.access_key, cluster.keys.secret_key],
        "node": {"pid": cluster.nodes[-1].pid, "argv": [str(word) for word in cluster.nodes[-1].restart_argv]},
        "freePorts": free_ports(2),
    }
    run_in_chromium(name, setup, cluster.env)


def fill_folders(cluster):
    """Writes without signatures, which is several times as fast as boto3."""
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket="scale")
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::scale/*"}
    s3.put_bucket_policy(Bucket="scale", Policy=json.dumps({"Version": "2012-10-17", "Statement": statement}))
    keys = [f"{folder}/{i:06}" for folder, count in (("small", 1000), ("large", 100_000)) for i in range(count)]

    def write(first):
        with closing(http.client.HTTPConnection(cluster.endpoints[0].removeprefix("http://"))) as connection:
            for key in keys[first::WRITERS]:
                connection.request("PUT", f"/scale/{key}", b"")
                response = connection.getresponse()
                assert (response.status, response.read()) == (200, b"")

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))


def test_basics():
    with three_nodes() as cluster:
        run_scenario("basics", cluster)


@pytest.mark.parametrize(
    "name",
    ["objects", "files", "sessions", "buckets", "settings", "access", "names", "views", "journey", "nodes", "snapshots", "administration"],
)
def test_scenario(name):
    with three_nodes() as cluster:
        run_scenario(name, cluster)


def test_scenario_of_actions():
    with three_nodes() as cluster:
        run_scenario("actions", cluster)


def test_scenario_with_bulk_changes():
    with three_nodes() as cluster:
        run_scenario("bulk", cluster)


def test_scenario_with_a_large_folder():
    with three_nodes() as cluster:
        fill_folders(cluster)
        run_scenario("scale", cluster)


def test_scenario_with_imports(tmp_path):
    with three_nodes() as cluster, running_target(tmp_path / "source") as source:
        s3, keys = source.s3(), source.keys()
        s3.create_bucket(Bucket="photos")
        s3.create_multipart_upload(Bucket="photos", Key="<b>unfinished</b>")
        for number in range(300):
            s3.put_object(Bucket="photos", Key=str(number), Body=bytes(100_000))
        cluster.env |= {"RINGFORT_SOURCE_ACCESS_KEY": keys.access_key, "RINGFORT_SOURCE_SECRET_KEY": keys.secret_key}
        start = ["import", "start", f"http://{source.endpoint}"]
        with pytest.raises(AssertionError, match="exited 4"):
            cluster.admin(*start, "--name", "trial", "--dry-run")
        cluster.admin(*start, "--name", "slow", "--rate", "64KiB", "--parallel", "1", "--detach")
        run_scenario("imports", cluster)


def test_scenario_with_a_tier(tmp_path):
    with three_nodes() as cluster, running_target(tmp_path / "remote") as remote:
        remote.s3().create_bucket(Bucket=TIER_BUCKET)
        cluster.admin(*tier_words("GLACIER_IR", remote.endpoint, remote.keys(), tmp_path))
        s3 = s3_client(cluster.endpoints[0], cluster.keys)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="old", Body=b"old", ContentType="text/plain", StorageClass="GLACIER_IR")
        cluster.admin("tier", "sweep", "GLACIER_IR", "--wait")
        run_scenario("tiers", cluster)


def printed_by(store):
    """The addresses and the key that a new server's welcome names."""
    welcome = wait_until(lambda: re.search(r"(?s)S3 endpoint.*State of the cluster", store.process.log_path.read_text()), "the welcome", 60)
    line = dict(re.findall(r"(?m)^ *(S3 endpoint|access key|console)  +(.+)$", welcome[0]))
    key = json.loads(Path(line["access key"].removeprefix("in ")).read_text())
    return {"admin": line["console"].removesuffix("/console/"), "s3": line["S3 endpoint"], "key": [key["access_key"], key["secret_key"]]}


def setup_of_two_sites(store, other):
    """Without an admin token."""
    setup = {"chromium": CHROMIUM, "binary": store.binary, "folder": str(store.folder), "disks": [str(disk) for disk in store.disks]}
    return {**setup, **printed_by(store), "token": "", "other": printed_by(other)}


def test_scenario_of_an_operator(tmp_path):
    with (
        minio(tmp_path / "minio") as source,
        running_target(tmp_path / "main", disks=["d1", "d2", "d3", "d4"]) as store,
        running_target(tmp_path / "other") as other,
    ):
        old = source.client()
        old.create_bucket(Bucket="photos")
        old.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        bodies = {f"{year}/{number}.jpg": os.urandom(200_000) for year in (2024, 2025) for number in range(3)}
        for key, body in bodies.items():
            old.put_object(Bucket="photos", Key=key, Body=body)
        old.create_multipart_upload(Bucket="photos", Key="unfinished")

        peer = {"s3": source.endpoint, "key": [source.access_key, source.secret_key]}
        node = {"pid": store.process.pid, "argv": store.process.argv}
        run_in_chromium("operator", {**setup_of_two_sites(store, other), "minio": peer, "node": node}, os.environ)

        # The scenario has replaced the process along with the disk, and ended its own.
        store.start()
        for key, body in bodies.items():
            here = store.s3().get_object(Bucket="photos", Key=key)
            assert (here["ServerSideEncryption"], here["Body"].read() == body) == ("AES256", True), key
        store.ringfort("replication", "show", "photos", "--wait")
        for key, body in bodies.items():
            assert other.s3().get_object(Bucket="photos", Key=key)["Body"].read() == body, key


def test_scenario_with_two_sites(tmp_path):
    with running_target(tmp_path / "main") as store, running_target(tmp_path / "other") as other:
        other.s3().create_bucket(Bucket="cold")
        for bucket in ("photos", "reports"):
            store.s3().create_bucket(Bucket=bucket)
            store.s3().put_object(Bucket=bucket, Key="first", Body=b"first")
        run_in_chromium("services", setup_of_two_sites(store, other), os.environ)


def test_scenario_with_single_sign_on(tmp_path, request):
    provider = CodeProvider()
    request.addfinalizer(provider.stop)
    secret = tmp_path / "secret"
    secret.write_text("a+b")
    with three_nodes(
        RINGFORT_OIDC_ISSUER=provider.url, RINGFORT_OIDC_AUDIENCE="store", RINGFORT_OIDC_CLIENT_SECRET_FILE=str(secret)
    ) as cluster:
        run_scenario("sign-in", cluster)
