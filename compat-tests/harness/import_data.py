"""Fills a source with everything that an import must keep, and keeps changing it."""

import gzip
import random
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from .imports import in_parallel

AWKWARD_KEYS = ["a b+c%41", " spaces ", "é/日本/🙂", "<&>\"'", "?#=;", "tab\tand\nline", "back\\slash", "/".join(["n" * 200] * 5)]
# MinIO refuses these, and SeaweedFS changes them.
PATH_LIKE_KEYS = [".", "..", "a/../b", "a//b", "/rooted"]
HEADERS = {
    "ContentType": "text/plain; charset=utf-8",
    "ContentLanguage": "ga",
    "ContentDisposition": 'attachment; filename="a b.txt"',
    "CacheControl": "max-age=60",
    "Expires": datetime(2040, 1, 1, tzinfo=UTC),
    "Metadata": {"colour": "red & <green>", "Mixed-Case": "1"},
}
VARIANTS: list[dict[str, Any]] = [
    {},
    HEADERS,
    {"Tagging": "a%20b=c%2Bd&empty="},
    {"ChecksumAlgorithm": "SHA256"},
    {"ServerSideEncryption": "AES256", "ChecksumAlgorithm": "SHA1"},
    {"StorageClass": "REDUCED_REDUNDANCY"},
    {"ContentEncoding": "gzip", "Body": gzip.compress(b"stays compressed")},
    {"Body": b""},
]


def set_versioning(s3: Any, bucket: str, status: str = "Enabled") -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def put_parts(s3: Any, bucket: str, key: str, numbers: Sequence[int] = (1, 2), last_size: int = 7, **options: str) -> None:
    """Parts of unequal sizes."""
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ContentType="video/mp4", **options)["UploadId"]
    checksum = {name: value for name, value in options.items() if name == "ChecksumAlgorithm"}
    parts = []
    for number in numbers:
        size = last_size if number == numbers[-1] else (5 << 20) + number
        sent = s3.upload_part(**upload, **checksum, PartNumber=number, Body=random.Random(number).randbytes(size))
        fields = ["ETag", *(f"Checksum{algorithm}" for algorithm in checksum.values())]
        parts.append({"PartNumber": number} | {field: sent[field] for field in fields})
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def fill_plain(s3: Any, bucket: str, keys: Sequence[str]) -> None:
    """Uses only what every store has."""
    s3.create_bucket(Bucket=bucket)
    in_parallel(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=key.encode(), **HEADERS), keys)
    for key in ("empty", "folder/"):
        s3.put_object(Bucket=bucket, Key=key, ContentType="text/plain")
    put_parts(s3, bucket, "parts")


def numbered_key(number: int) -> str:
    """The folders sort differently as names and as prefixes of keys, which stores get wrong between pages."""
    return f"{('logs', 'logs-old', 'logs.d')[number % 3]}/{number:06}"


def fill_versions(s3: Any, bucket: str, keys: Sequence[str]) -> None:
    """Four versions or delete markers for each key, and null versions at the bottom and in the middle of a history."""

    def write_history(number: int) -> None:
        chance = random.Random(number)
        for step in range(4):
            if step and chance.random() < 0.2:
                s3.delete_object(Bucket=bucket, Key=keys[number])
            else:
                body = chance.randbytes(1_500_000 if chance.random() < 0.002 else chance.randrange(8000))
                s3.put_object(Bucket=bucket, Key=keys[number], **{"Body": body} | VARIANTS[(number + step) % len(VARIANTS)])

    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key=keys[0], Body=b"before versioning")
    for status in ("Enabled", "Suspended", "Enabled"):
        set_versioning(s3, bucket, status)
        s3.put_object(Bucket=bucket, Key="suspended", Body=status.encode())
    in_parallel(write_history, range(len(keys)))
    put_parts(s3, bucket, "parts", (1, 2, 3), ChecksumAlgorithm="CRC32", ServerSideEncryption="AES256", Tagging="a=b")
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": "a b"}]})
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 30}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [encryption]})


def fill_locked(s3: Any, bucket: str) -> None:
    """The default retention comes last, so it must not apply to the copies either."""
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(days=2)
    for mode in ("COMPLIANCE", "GOVERNANCE"):
        s3.put_object(Bucket=bucket, Key="retained", Body=mode.encode(), ObjectLockMode=mode, ObjectLockRetainUntilDate=until)
    s3.delete_object(Bucket=bucket, Key="retained")
    for key in ("held", "released"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"held", ObjectLockLegalHoldStatus="ON")
    s3.put_object(Bucket=bucket, Key="free", Body=b"free")
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})


def change(s3: Any, bucket: str, key: str, number: int) -> None:
    """By `number`: overwrites or deletes the key, or deletes or tags one of its versions."""
    listed = s3.list_object_versions(Bucket=bucket, Prefix=key).get("Versions", [])
    ids = [version["VersionId"] for version in listed if version["Key"] == key]
    if number % 4 == 0 or not ids:
        s3.put_object(Bucket=bucket, Key=key, Body=b"change %d" % number)
    elif number % 4 == 1:
        s3.delete_object(Bucket=bucket, Key=key)
    elif number % 4 == 2:
        s3.delete_object(Bucket=bucket, Key=key, VersionId=random.Random(number).choice(ids))
    else:
        s3.put_object_tagging(Bucket=bucket, Key=key, VersionId=ids[-1], Tagging={"TagSet": [{"Key": "change", "Value": str(number)}]})


@contextmanager
def changing(s3: Any, objects: Sequence[tuple[str, str]]) -> Iterator[None]:
    """A client that changes up to ten of these objects a second."""
    stop = threading.Event()

    def work() -> None:
        chance = random.Random(0)
        while not stop.wait(0.1):
            change(s3, *chance.choice(objects), chance.getrandbits(32))

    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
        client.result()
