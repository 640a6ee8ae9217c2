"""The commands that encrypt a bucket, rewrap its keys, and show what needs each key."""

import subprocess

import pytest
from harness.clients import s3_client
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.store import Store

PARTS = [made_bytes("first", (5 << 20) + 1), made_bytes("second", 1000)]
ATTRIBUTES = ["ETag", "Checksum", "ObjectParts", "ObjectSize", "StorageClass"]


def test_a_multipart_object_keeps_its_parts_and_checksums_under_each_key(own_cluster):
    cluster, bucket = own_cluster, fresh_name()
    s3, at = s3_client(cluster.endpoints[0], cluster.keys), {"Bucket": bucket, "Key": "parts"}
    s3.create_bucket(Bucket=bucket)
    upload = s3.create_multipart_upload(**at, ChecksumAlgorithm="SHA256", StorageClass="STANDARD_IA")["UploadId"]
    parts = []
    for number, body in enumerate(PARTS, 1):
        part = s3.upload_part(**at, UploadId=upload, PartNumber=number, Body=body, ChecksumAlgorithm="SHA256")
        parts.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumSHA256": part["ChecksumSHA256"]})
    s3.complete_multipart_upload(**at, UploadId=upload, MultipartUpload={"Parts": parts})

    def attributes():
        found = s3.get_object_attributes(**at, ObjectAttributes=ATTRIBUTES)
        return {name: found[name] for name in [*ATTRIBUTES, "LastModified"]}

    def usage():
        return [(it["key"], it["generation"], it["is_current"]) for it in cluster.admin("kms", "usage")["usage"]]

    def rewrite(*words):
        (job,) = cluster.admin("rewrite", *words, "--wait")["rewrites"]
        assert (job["state"], job["rewritten"]) == ("done", 1)
        assert attributes() == before
        for number, body in enumerate(PARTS, 1):
            assert s3.get_object(**at, PartNumber=number, ChecksumMode="ENABLED")["Body"].read() == body

    before = attributes()
    assert usage() == [(None, None, None)]
    for key, flags in [("one", []), ("two", ["--reencrypt"])]:
        cluster.admin("kms", "create", key)
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": f"alias/{key}"}}
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        rewrite("encrypt", bucket, *flags)
        assert s3.head_object(**at)["SSEKMSKeyId"] == f"alias/{key}"
    cluster.admin("kms", "rotate", "two")
    assert usage() == [("two", 1, False)]
    rewrite("rewrap")
    assert usage() == [("two", 2, True)]
    assert cluster.admin("rewrite", "cancel", bucket)["rewrites"] == []


def test_a_decompression_pauses_while_clients_can_still_write(tmp_path):
    """It used to run until the disk was below its reserve, which stopped the writes to all buckets."""
    point, body = tmp_path / "small", b"GET /index.html 200\n" * 200_000
    point.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "none", point], capture_output=True, check=False).returncode:
        pytest.skip("cannot mount here")
    store = Store(tmp_path, ["small/store"], ("--partitions", "16", "--disk-reserve-mib", "32"))
    try:
        s3 = store.start().s3()
        store.ringfort("bucket", "create", "logs", "--compression", "on")
        for number in range(40):
            s3.put_object(Bucket="logs", Key=str(number), Body=body)
        store.ringfort("bucket", "compression", "logs", "off")
        store.ringfort("rewrite", "relocate", "logs", "--recompress")

        def paused():
            (job,) = store.ringfort("rewrite", "list")["rewrites"]
            return job["last_error"] and job

        job = wait_until(paused, "a pause", 60, 0.2)
        assert "`ringfort rewrite cancel logs`" in job["last_error"] and job["rewritten"] > 0 and job["failed"] == 0, job
        for number in range(4):
            s3.put_object(Bucket="logs", Key=f"new/{number}", Body=body)

        # The way back frees space, so it does not pause.
        store.ringfort("bucket", "compression", "logs", "on")
        (job,) = store.ringfort("rewrite", "relocate", "logs", "--recompress", "--wait")["rewrites"]
        assert job["state"] == "done" and job["rewritten"] > 4, job
    finally:
        store.process.kill()
        subprocess.run(["umount", point], check=True)
