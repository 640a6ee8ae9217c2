"""The commands that encrypt a bucket, rewrap its keys, and show what needs each key."""

from harness.clients import s3_client
from harness.made import made_bytes
from harness.names import fresh_name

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
