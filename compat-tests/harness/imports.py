"""Runs imports, and compares two stores through boto3 alone."""

import hashlib
import json
import os
import subprocess
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from .store import Store

Facts = dict[str, Any]

HEADERS = (
    "etag",
    "last-modified",
    "expires",
    "cache-control",
    "content-",
    "x-amz-meta-",
    "x-amz-checksum-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
    "x-amz-website-",
)
SETTINGS = {
    "get_bucket_versioning": "Status",
    "get_bucket_tagging": "TagSet",
    "get_bucket_cors": "CORSRules",
    "get_bucket_lifecycle_configuration": "Rules",
    "get_bucket_encryption": "ServerSideEncryptionConfiguration",
    "get_object_lock_configuration": "ObjectLockConfiguration",
}


class Target(Store):
    """A store that imports."""

    allows_hidden_keys = True

    def run_import(self, *words: object, codes: Collection[int] = (0,), **env: str) -> Facts:
        if self.allows_hidden_keys and {"finish", "--finish"} & set(words):
            words = (*words, "--allow-hidden-keys")
        argv = [self.binary, "import", *map(str, words), "--data", self.data, "--admin-endpoint", f"http://{self.admin}", "--json"]
        done = subprocess.run(argv, env=os.environ | env, capture_output=True, text=True, timeout=3600, check=False)
        assert done.returncode in codes, f"exit code {done.returncode}: {' '.join(done.stdout.split())[:2000]} {done.stderr[-2000:]}"
        return dict(json.loads(done.stdout)) if done.stdout else {"error": done.stderr}

    def start_import(self, endpoint: str, keys: Any, *words: object, codes: Collection[int] = (0,)) -> Facts:
        env = {"RINGFORT_SOURCE_ACCESS_KEY": keys.access_key, "RINGFORT_SOURCE_SECRET_KEY": keys.secret_key}
        return self.run_import("start", endpoint, *words, codes=codes, **env)

    def progress(self) -> Facts:
        return self.run_import("status", codes=(0, 1, 4))


@contextmanager
def running_target(folder: Path, **options: Sequence[str]) -> Iterator[Target]:
    folder.mkdir()
    target = Target(folder, **options)
    try:
        yield target.start()
    finally:
        target.process.kill()
    assert "panicked at" not in target.process.log_path.read_text(), target.process.log_tail()


def in_parallel(function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(function, items))


def histories(s3: Any, bucket: str, prefix: str = "") -> dict[str, Facts]:
    """Each key's versions and delete markers, in the order of the listing."""
    found: dict[str, Facts] = defaultdict(lambda: {"Versions": [], "DeleteMarkers": []})
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Prefix=prefix):
        for kind in ("Versions", "DeleteMarkers"):
            for entry in page.get(kind, []):
                found[entry["Key"]][kind].append((entry["VersionId"], entry["IsLatest"], entry["LastModified"].isoformat()))
    return dict(found)


def describe(s3: Any, **version: str) -> Facts:
    response = s3.get_object(**version, ChecksumMode="ENABLED")
    headers = response["ResponseMetadata"]["HTTPHeaders"]
    facts = {name: value for name, value in headers.items() if name.startswith(HEADERS)}
    facts["body"] = hashlib.sha256(response["Body"].read()).hexdigest()
    if response.get("TagCount"):
        facts["tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**version)["TagSet"]}
    part_count = int(response.get("ETag", "").strip('"').partition("-")[2] or 0)
    facts["parts"] = [len(s3.get_object(**version, PartNumber=number + 1)["Body"].read()) for number in range(part_count)]
    # Stores write this date with different precision.
    facts["x-amz-object-lock-retain-until-date"] = response.get("ObjectLockRetainUntilDate")
    return facts


def settings(s3: Any, bucket: str) -> Facts:
    found = {}
    for operation, field in SETTINGS.items():
        try:
            found[operation] = getattr(s3, operation)(Bucket=bucket).get(field)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (404, 501):
                raise
    if encryption := found.get("get_bucket_encryption"):
        found["get_bucket_encryption"] = [rule["ApplyServerSideEncryptionByDefault"] for rule in encryption["Rules"]]
    return found


def unequal(subject: object, there: Facts, here: Facts, ignored: Collection[str] = ()) -> list[str]:
    names = sorted(name for name in there | here if there.get(name) != here.get(name) and name not in ignored)
    return [f"{subject} {name!r}: {there.get(name)!r:.300} became {here.get(name)!r:.300}" for name in names]


def version_differences(source: Any, target: Any, bucket: str, ignored: Collection[str] = ()) -> list[str]:
    """Compares every version that the target has."""
    listed = histories(target, bucket).items()
    versions = [{"Bucket": bucket, "Key": key, "VersionId": entry[0]} for key, history in listed for entry in history["Versions"]]
    found = in_parallel(lambda it: unequal(it, describe(source, **it), describe(target, **it), ignored), versions)
    return [line for lines in found for line in lines]


def differences(source: Any, target: Any, bucket: str, ignored: Collection[str] = ()) -> list[str]:
    """Compares settings, histories and versions, except for the headers in `ignored`."""
    listed = unequal(bucket, histories(source, bucket), histories(target, bucket))
    versions = listed or version_differences(source, target, bucket, ignored)
    return unequal(bucket, settings(source, bucket), settings(target, bucket)) + versions
