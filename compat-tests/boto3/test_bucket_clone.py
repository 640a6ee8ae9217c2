"""`ringfort bucket clone` and `ringfort bucket restore --snapshot`."""

import os

import pytest
from harness.names import fresh_name

CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


def test_an_encrypted_multipart_object_is_cloned_and_restored(cluster, s3_other, bucket, is_external):
    if is_external:
        pytest.skip("needs the admin API")
    s3, branch = s3_other, fresh_name()  # Only this gateway allows SSE-C without TLS.
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    at, bodies = {"Bucket": bucket, "Key": "parts", **CUSTOMER}, [os.urandom(5 << 20), b"last"]
    upload = s3.create_multipart_upload(**at, Metadata={"a": "b"})["UploadId"]
    etags = [s3.upload_part(**at, UploadId=upload, PartNumber=n, Body=body)["ETag"] for n, body in enumerate(bodies, 1)]
    parts = [{"PartNumber": n, "ETag": etag} for n, etag in enumerate(etags, 1)]
    etag = s3.complete_multipart_upload(**at, UploadId=upload, MultipartUpload={"Parts": parts})["ETag"]
    cluster.admin("snapshot", "create", bucket, "good")
    s3.put_object(Bucket=bucket, Key="parts", Body=b"damaged")

    clone = cluster.admin("bucket", "clone", bucket, branch, "--snapshot", "good")
    assert (clone["state"], clone["objects"], clone["bytes"]) == ("done", 1, (5 << 20) + 4)
    assert cluster.admin("bucket", "clones", "show", branch) == clone
    assert cluster.admin("bucket", "restore", bucket, "--snapshot", "good")["restored"] == 1
    for name in (branch, bucket):
        for number, body in enumerate(bodies, 1):
            got = s3.get_object(**{**at, "Bucket": name}, PartNumber=number)
            assert (got["Body"].read() == body, got["ETag"], got["Metadata"]) == (True, etag, {"a": "b"})

    cluster.admin("snapshot", "delete", bucket, "good")
    s3.delete_object(Bucket=branch, Key="parts", VersionId=s3.head_object(**{**at, "Bucket": branch})["VersionId"])
    s3.delete_bucket(Bucket=branch)
