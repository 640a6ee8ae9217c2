"""Requests that take longer than a client waits for a byte, on a disk that is slow: white space keeps the client waiting, and
what can be told at once has its own status. A later try copies nothing that the first has copied."""

import os

import pytest

from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.made import made_bytes
from harness.names import fresh_name
from harness.slow import SlowSyncs

MIB = 1 << 20
SOURCE_MIB = 128
# A chunk has 4 MiB, and two are on their way at once: 16 syncs, one after the other. A chunk can queue behind a commit of the catalog,
# which takes two. All must fit into the 5 s that a gateway waits for a node.
SYNC_SECONDS = 0.8
# Less than the copy takes, and twice what a gateway is silent for.
READ_TIMEOUT_SECONDS = 10
pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def cluster():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    cluster = Cluster(nodes=1, gateways=2, replicas=1, settings=FEW_PARTITIONS).start()
    yield cluster
    cluster.stop()


def without_invocation_id(request, **_):
    del request.headers["amz-sdk-invocation-id"], request.headers["amz-sdk-request"]


def test_a_client_that_waits_less_than_a_copy_takes_is_kept_waiting(cluster):
    patient = s3_client(cluster.endpoints[0], cluster.keys)
    hasty = s3_client(cluster.endpoints[0], cluster.keys, read_timeout=READ_TIMEOUT_SECONDS)
    # Like curl and minio-go, which send no invocation id: only the open connection keeps this copy going.
    hasty.meta.events.register_last("before-send.s3.UploadPartCopy", without_invocation_id)
    bucket, body = fresh_name(), made_bytes(1, SOURCE_MIB * MIB)
    patient.create_bucket(Bucket=bucket)
    # The copies do not get SSE-KMS, so they cannot link, and take long.
    patient.put_object(Bucket=bucket, Key="source", Body=body, ServerSideEncryption="aws:kms")
    upload = patient.create_multipart_upload(Bucket=bucket, Key="parts", ServerSideEncryption="AES256")["UploadId"]
    # An upload's first part stores its data key while it can still be refused, and so may be silent for 20 s.
    patient.upload_part(Bucket=bucket, Key="parts", UploadId=upload, PartNumber=1, Body=b"replaced")
    source = {"Bucket": bucket, "Key": "source"}
    slow = SlowSyncs(cluster.nodes[0].pid, SYNC_SECONDS)
    try:
        copied = hasty.copy_object(Bucket=bucket, Key="copy", CopySource=source)
        refused = error_of(hasty.copy_object, Bucket=bucket, Key="copy", CopySource=source, IfNoneMatch="*")
        # botocore makes a 500 of an error inside a 200.
        assert refused == (412, "PreconditionFailed")
        part = hasty.upload_part_copy(Bucket=bucket, Key="parts", UploadId=upload, PartNumber=1, CopySource=source)
    finally:
        slow.end()
    assert copied["CopyObjectResult"]["ETag"] == patient.head_object(Bucket=bucket, Key="copy")["ETag"]
    assert patient.get_object(Bucket=bucket, Key="copy")["Body"].read() == body
    parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
    patient.complete_multipart_upload(Bucket=bucket, Key="parts", UploadId=upload, MultipartUpload={"Parts": parts})
    assert patient.get_object(Bucket=bucket, Key="parts")["Body"].read() == body


def test_a_later_try_at_another_gateway_is_told_of_the_first_ones_copy(cluster):
    def client(gateway, attempt):
        def as_a_try_of_one_call(request, **_):
            for name, value in {"amz-sdk-invocation-id": "one-call", "amz-sdk-request": f"attempt={attempt}; max=3"}.items():
                del request.headers[name]
                request.headers[name] = value

        made = s3_client(cluster.endpoints[gateway], cluster.keys)
        made.meta.events.register_last("before-send.s3.CopyObject", as_a_try_of_one_call)
        return made

    first, later = client(0, 1), client(1, 2)
    bucket = fresh_name()
    first.create_bucket(Bucket=bucket)
    first.put_object(Bucket=bucket, Key="source", Body=made_bytes(1, MIB))
    copy = {"Bucket": bucket, "Key": "copy", "CopySource": {"Bucket": bucket, "Key": "source"}, "IfNoneMatch": "*"}
    copied = first.copy_object(**copy)["CopyObjectResult"]
    assert later.copy_object(**copy)["CopyObjectResult"] == copied
    calls = cluster.metrics(cluster.gateways[1])
    assert not [name for name in calls if 'request="StoreChunk"' in name]
