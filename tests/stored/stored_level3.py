#!/usr/bin/env python3
"""Checks the encrypted, coded, tiered, replicated and imported versions that a release stored, and their buckets' settings.

    stored_level3.py check ENDPOINT ACCESS_KEY SECRET_KEY MANIFEST

The manifest names what to read and holds that release's responses. The store of the tier must be running. Needs boto3.
"""

import hashlib
import sys
from typing import Any

from stored_features import main

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
FIELDS = ("ETag", "LastModified", "ServerSideEncryption", "SSEKMSKeyId", "StorageClass", "ChecksumSHA256", "ReplicationStatus")
SETTINGS = {
    "encryption": ("get_bucket_encryption", "sealed", "ServerSideEncryptionConfiguration"),
    "notification": ("get_bucket_notification_configuration", "watched", "QueueConfigurations"),
    "replication": ("get_bucket_replication", "copied", "ReplicationConfiguration"),
}


def read_entry(s3: Any, _iam: Any, name: str) -> object:
    """Reads a setting, or BUCKET/KEY/VERSION."""
    if name in SETTINGS:
        operation, bucket, field = SETTINGS[name]
        return getattr(s3, operation)(Bucket=bucket)[field]
    bucket, *key, version = name.split("/")
    place = {"Bucket": bucket, "Key": "/".join(key), "VersionId": version}
    response = s3.get_object(**place, ChecksumMode="ENABLED", **(CUSTOMER_KEY if key[0] == "customer" else {}))
    digest = hashlib.sha256(response["Body"].read()).hexdigest()
    return [digest, s3.get_object_tagging(**place)["TagSet"], *(str(response.get(field)) for field in FIELDS)]


if __name__ == "__main__":
    sys.exit(main(__doc__, read_entry))
