"""Nothing removes a locked version or cuts its lock short: every operation that could, and every background job, against each
kind of lock. Afterwards each version reads back, with its lock."""

import json
from datetime import datetime, timezone

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until

pytestmark = pytest.mark.timeout(1800)
UNTIL = datetime(2040, 1, 1, tzinfo=timezone.utc)
SOONER = datetime(2039, 1, 1, tzinfo=timezone.utc)
DENIED = (403, "AccessDenied")
LOCKS = {
    "governance": {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": UNTIL},
    "compliance": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": UNTIL},
    "hold": {"ObjectLockLegalHoldStatus": "ON"},
}


@pytest.fixture(scope="module")
def collecting():
    """Nodes that compare and collect every second what is a few seconds old."""
    made = Cluster(
        settings={
            **FEW_PARTITIONS,
            "RINGFORT_SWEEP_INTERVAL": "1s",
            "RINGFORT_GC_INTERVAL": "1s",
            "RINGFORT_TOMBSTONE_AGE": "5s",
            "RINGFORT_ORPHAN_AGE": "20s",
            "RINGFORT_LIFECYCLE_DAY": "3s",
        }
    ).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


class Attack:
    """Operations on one version. Some are refused; those that are not must leave it alone."""

    def __init__(self, s3, bucket, key, version, lock):
        self.s3, self.lock = s3, lock
        self.key = {"Bucket": bucket, "Key": key}
        self.version = {**self.key, "VersionId": version}

    def overwrite(self):
        self.s3.put_object(**self.key, Body=b"newer")

    def overwrite_if_it_is_the_same(self):
        self.s3.put_object(**self.key, Body=b"newer", IfMatch=self.s3.head_object(**self.key)["ETag"])

    def copy_onto_itself(self):
        self.s3.copy_object(**self.key, CopySource=self.version, MetadataDirective="REPLACE", Metadata={"a": "b"})

    def complete_an_upload(self):
        upload = {**self.key, "UploadId": self.s3.create_multipart_upload(**self.key)["UploadId"]}
        part = {"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"newer")["ETag"]}
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})

    def delete(self):
        self.s3.delete_object(**self.key)

    def delete_and_remove_the_marker(self):
        marker = self.s3.delete_object(**self.key)["VersionId"]
        self.s3.delete_object(**self.key, VersionId=marker)

    def delete_the_version(self):
        assert error_of(self.s3.delete_object, **self.version) == DENIED

    def delete_the_older_version(self):
        self.s3.put_object(**self.key, Body=b"newer")
        assert error_of(self.s3.delete_object, **self.version) == DENIED

    def delete_it_among_others(self):
        named = {name: self.version[name] for name in ("Key", "VersionId")}
        done = self.s3.delete_objects(Bucket=self.key["Bucket"], Delete={"Objects": [named, {"Key": "other"}]})
        assert [e["Code"] for e in done["Errors"]] == ["AccessDenied"]

    def delete_it_by_a_right_that_does_not_help(self):
        if self.lock != "governance":
            assert error_of(self.s3.delete_object, **self.version, BypassGovernanceRetention=True) == DENIED

    def cut_its_retention_short(self):
        if self.lock != "hold":
            for mode in ("GOVERNANCE", "COMPLIANCE"):
                retention = {"Mode": mode, "RetainUntilDate": SOONER}
                assert error_of(self.s3.put_object_retention, **self.version, Retention=retention) == DENIED

    def take_its_retention_away(self):
        if self.lock != "hold":
            assert error_of(self.s3.put_object_retention, **self.version, Retention={}) == DENIED

    def tag_it(self):
        tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
        self.s3.put_object_tagging(**self.version, Tagging=tags)
        self.s3.delete_object_tagging(**self.version)

    def tag_the_older_version(self):
        self.s3.put_object(**self.key, Body=b"newer")
        self.tag_it()


ATTACKS = [name for name in vars(Attack) if not name.startswith("_")]


def test_a_locked_version_outlives_every_operation_and_every_job(collecting):
    s3 = s3_client(collecting.endpoints[0], collecting.keys)
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    kept = []
    for number, attack in enumerate(ATTACKS):
        for lock, headers in LOCKS.items():
            key = f"{attack}/{lock}"
            # Some are kept beside the key's value, the others in chunks.
            body = made_bytes(number, 300_000 if number % 2 else 100)
            version = s3.put_object(Bucket=bucket, Key=key, Body=body, **headers)["VersionId"]
            getattr(Attack(s3, bucket, key, version, lock), attack)()
            kept.append((key, version, body, headers))
    suspended = {"Status": "Suspended"}
    refused = error_of(s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=suspended)
    assert refused == (409, "InvalidBucketState")
    assert error_of(s3.delete_bucket, Bucket=bucket) == (409, "BucketNotEmpty")

    def check_all():
        for endpoint in collecting.endpoints:
            client = s3_client(endpoint, collecting.keys)
            for key, version, body, headers in kept:
                got = client.get_object(Bucket=bucket, Key=key, VersionId=version)
                assert got["Body"].read() == body, key
                assert {name: got.get(name) for name in headers} == headers, key

    check_all()
    # A node misses what is written next, and comes back without its disk: all is copied to it.
    collecting.nodes[2].kill()
    for key, *_ in kept:
        s3.put_object(Bucket=bucket, Key=key, Body=b"newest")
    collecting.exchange_disk("n3")
    collecting.restart(collecting.nodes[2])
    wait_until(collecting.is_whole, "the new disk to be filled", 300, 0.5)
    # Tombstones are dropped, and chunks that nothing names deleted, by passes that began after all this was old enough.
    passes = {node.name: collecting.metric(node, "ringfort_gc_passes_total") for node in collecting.nodes}

    # Meanwhile a lifecycle rule expires everything. It comes to the last key after all the locked ones.
    s3.put_object(Bucket=bucket, Key="unlocked", Body=b"")
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    wait_until(lambda: "Versions" not in s3.list_object_versions(Bucket=bucket, Prefix="unlocked"), "the rule to be applied", 300, 0.5)
    s3.delete_bucket_lifecycle(Bucket=bucket)

    def have_collected():
        now = {node.name: collecting.metric(node, "ringfort_gc_passes_total") for node in collecting.nodes}
        return all(now[name] >= passes[name] + 30 for name in now)

    wait_until(have_collected, "passes over all that is garbage", 300, 0.5)
    check_all()
    # With the first node gone, every answer needs the one whose disk is new.
    collecting.nodes[0].kill()
    check_all()
    collecting.ensure_all_running()
    print(json.dumps({"test": "object lock", "versions": len(kept), "operations": len(ATTACKS)}))
