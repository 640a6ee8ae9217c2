"""Copies move no bytes, and count like any other object."""

from pathlib import Path

import pytest
from harness.clients import error_of
from harness.made import made_bytes
from harness.process import wait_until

SIZE = (16 << 20) + 70_000
COUNTERS = [f"ringfort_copy_{how}_bytes_total" for how in ("linked", "moved", "hashed")]


def test_a_managed_copy_of_a_managed_upload_only_links(cluster, s3, make_bucket, is_external, tmp_path: Path):
    if is_external:
        pytest.skip("needs the admin API")
    one, two, body = make_bucket(), make_bucket(), made_bytes("links", SIZE)
    (tmp_path / "body").write_bytes(body)
    encrypted = {"ServerSideEncryption": "AES256"}
    s3.upload_file(str(tmp_path / "body"), one, "source", ExtraArgs=encrypted)
    source = {"Bucket": one, "Key": "source"}
    etag = s3.head_object(**source)["ETag"]

    before = cluster.sums(cluster.gateways[0], *COUNTERS)
    s3.copy(source, two, "copy", ExtraArgs=encrypted)
    after = cluster.sums(cluster.gateways[0], *COUNTERS)
    assert [now - then for then, now in zip(before, after, strict=True)] == [SIZE, 0, 0]

    wait_until(lambda: cluster.admin("bucket", "info", two)["usage"] == {"objects": 1, "bytes": SIZE}, "the copy's usage", 60)
    cluster.admin("bucket", "quota", two, "--bytes", str(SIZE + 1))
    assert error_of(s3.copy_object, Bucket=two, Key="more", CopySource=source, **encrypted) == (403, "QuotaExceeded")

    s3.delete_object(**source)
    got = s3.get_object(Bucket=two, Key="copy", ChecksumMode="ENABLED")
    assert got["Body"].read() == body and got["ETag"] == etag and got["ChecksumCRC64NVME"]
