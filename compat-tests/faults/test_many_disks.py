"""Buckets on nodes with more disks than their shards can cover."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.process import wait_until


@pytest.fixture(scope="module")
def wide():
    made = Cluster(gateways=1, disks=5, settings={"RINGFORT_PARTITIONS": "256"}).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def put_all(cluster, bucket, keys, body=b""):
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=body), keys))
    return s3


def chunks(cluster):
    return [disk["chunks"] for node in cluster.status()["nodes"] for disk in node["disks"]]


def test_small_bodies_reach_the_disks_that_hold_no_shard(wide):
    wide.admin("bucket", "create", "narrow", "--shards", 2)
    put_all(wide, "narrow", ["tiny"], bytes(4096))
    assert sum(chunks(wide)) == 0
    body = os.urandom(4097)
    s3 = put_all(wide, "narrow", map(str, range(100)), body)
    wait_until(lambda: sum(chunks(wide)) == 300, "three replicas of each body", 60)
    assert min(chunks(wide)) > 0
    assert s3.get_object(Bucket="narrow", Key="7")["Body"].read() == body


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["refused", "--shards", "0"], "1 to 256"),
        (["refused", "--shards", "257"], "1 to 256"),
        (["refused", "--account", "nobody"], "no such account"),
        (["Not_Valid"], "bucket name"),
        (["taken", "--shards", "8"], "exists"),
    ],
)
def test_a_bad_bucket_is_refused(wide, args, message):
    s3 = s3_client(wide.endpoints[0], wide.keys)
    s3.create_bucket(Bucket="taken")
    before = s3.list_buckets()["Buckets"]
    where = ["--admin-endpoint", f"http://{wide.node_admin[0]}", "--admin-token", wide.admin_token]
    done = subprocess.run([wide.binary, "bucket", "create", *args, *where], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert message in done.stderr
    assert s3.list_buckets()["Buckets"] == before


@pytest.mark.parametrize("shards", [16, 256])
def test_listings_are_complete_while_a_node_is_down_and_when_it_is_behind(wide, shards):
    bucket = f"listed-{shards}"
    assert wide.admin("bucket", "create", bucket, "--shards", shards)["shards"] == shards
    keys = [f"{folder:02}/{number}" for folder in range(20) for number in range(5)]
    s3 = put_all(wide, bucket, keys)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    def listed(operation, field, **more):
        return list(s3.get_paginator(operation).paginate(Bucket=bucket, PaginationConfig={"PageSize": 17}, **more).search(field))

    def check(live, versions):
        assert listed("list_objects_v2", "Contents[].Key") == live
        assert listed("list_objects_v2", "CommonPrefixes[].Prefix", Delimiter="/") == sorted({key[:3] for key in live})
        assert listed("list_object_versions", "Versions[].Key") == sorted(versions)

    check(keys, keys)
    wide.nodes[2].kill()
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys[:12]]})
    busy = ["20/busy"] * 20
    put_all(wide, bucket, busy)
    check(keys[12:] + busy[:1], keys + busy)
    wide.restart(wide.nodes[2])
    check(keys[12:] + busy[:1], keys + busy)


def test_a_rewrite_spreads_a_bucket_that_began_small(own_cluster):
    cluster, body, keys = own_cluster, os.urandom(32 << 10), [str(number) for number in range(20)]
    cluster.admin("bucket", "create", "early", "--shards", 1)
    s3 = put_all(cluster, "early", keys, body)
    cluster.join_node("n4")
    wait_until(lambda: len(chunks(cluster)) == 4, "the new disk in the layout", 60)
    cluster.admin("layout", "apply", "--use", "n4", "--yes", "--wait", timeout_seconds=300)
    assert sum(chunks(cluster)) == 0
    cluster.admin("rewrite", "relocate", "--wait", timeout_seconds=300)
    wait_until(lambda: sum(chunks(cluster)) == 3 * len(keys), "three replicas of each body", 60)
    assert min(chunks(cluster)) > 0
    assert all(s3.get_object(Bucket="early", Key=key)["Body"].read() == body for key in keys)
