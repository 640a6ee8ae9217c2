#!/usr/bin/env python3
"""Checks the versions, locks, bucket settings and identities that a release stored.

    stored_features.py check ENDPOINT ACCESS_KEY SECRET_KEY MANIFEST

The manifest names what to read and holds that release's responses. A later release may add fields. Needs boto3.
"""

import hashlib
import json
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

IDENTITY_CALLS = {
    "attached": ("list_attached_group_policies", {"GroupName": "readers"}),
    "group": ("get_group", {"GroupName": "readers"}),
    "inline": ("get_user_policy", {"UserName": "reader", "PolicyName": "inline"}),
    "keys": ("list_access_keys", {"UserName": "reader"}),
    "role": ("get_role", {"RoleName": "backup"}),
}


def response_of(call: Callable[..., Any], **arguments: str) -> object:
    """The response as the manifest has it: a digest for a body, a code for an error."""
    try:
        response = call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    if body := response.get("Body"):
        response["Body"] = hashlib.sha256(body.read()).hexdigest()
    return json.loads(json.dumps(response, default=str))


def read_entry(s3: Any, iam: Any, name: str) -> object:
    """Reads an identity, BUCKET, BUCKET?SETTING or BUCKET/KEY/VERSION."""
    if name in IDENTITY_CALLS:
        operation, arguments = IDENTITY_CALLS[name]
        return response_of(getattr(iam, operation), **arguments)
    if "?" in name:
        bucket, setting = name.split("?")
        return response_of(getattr(s3, f"get_{setting}"), Bucket=bucket)
    if "/" not in name:
        return response_of(s3.list_object_versions, Bucket=name)
    bucket, key, version = name.split("/")
    calls = [s3.get_object, s3.get_object_tagging, s3.get_object_acl]
    if bucket == "locked":
        calls.append(s3.delete_object)  # It must still be refused.
    return [response_of(call, Bucket=bucket, Key=key, VersionId=version) for call in calls]


def differences(path: str, stored: object, found: object) -> Iterator[str]:
    if isinstance(stored, list) and isinstance(found, list) and len(stored) == len(found):
        stored, found = dict(enumerate(stored)), dict(enumerate(found))
    if isinstance(stored, dict) and isinstance(found, dict):
        for field, value in stored.items():
            yield from differences(f"{path}/{field}", value, found.get(field))
    elif stored != found:
        yield f"{path}: stored {stored!r}, now {found!r}"


def main(usage: str | None, read: Callable[[Any, Any, str], object]) -> int:
    """Compares each entry of the manifest with what `read` gets from the S3 and IAM clients."""
    if len(sys.argv) != 6 or sys.argv[1] != "check":
        sys.exit(usage)
    endpoint, access_key, secret_key, manifest = sys.argv[2:]
    session = boto3.Session(access_key, secret_key, region_name="us-east-1")
    s3, iam = (session.client(service, endpoint_url=endpoint, config=Config(proxies={})) for service in ("s3", "iam"))
    entries = json.loads(Path(manifest).read_text())
    lines = [line for name, stored in entries.items() for line in differences(name, stored, read(s3, iam, name))]
    print(*lines, f"{len(entries)} entries stored, {len(lines)} differences", sep="\n")
    return int(bool(lines))


if __name__ == "__main__":
    sys.exit(main(__doc__, read_entry))
