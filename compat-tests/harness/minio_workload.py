"""Fills a MinIO with settings, identities, one object of each kind, and then seeded random changes.

Nothing expires before 2070, so a recorded volume keeps its answers.
"""

import random
from datetime import UTC, datetime
from typing import Any

from .import_data import AWKWARD_KEYS, HEADERS, set_versioning
from .minio_volume import Volume
from .twins import public_policy

MIB = 1 << 20
# MinIO compresses the names that end in `.txt`. The folders sort differently as names and as prefixes of keys.
KEYS = [
    *AWKWARD_KEYS,
    "a-b",
    "a/b",
    "a.d/c.txt",
    "a0",
    "logs/1.txt",
    "logs/2",
    "secret/s.txt",
    "home/carol/c",
    "home/bob/b",
    ".dot",
    "dir/",
]
# Around the limits of compression, an encrypted package, an inline body and an erasure block.
SIZES = [0, 1, 100, 4096, 4097, 16 << 10, 65535, 65536, 65537, 128 << 10, (256 << 10) + 1, MIB - 1, MIB, MIB + 1, 2 * MIB + 3]
ALGORITHMS = ["CRC32", "CRC32C", "SHA1", "SHA256"]
SSE_S3 = {"ServerSideEncryption": "AES256"}
SSE_KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "test-key"}
UNTIL = datetime(2090, 1, 1, tzinfo=UTC)


def statement(effect: str, actions: str, resources: str) -> dict[str, Any]:
    arns = [f"arn:aws:s3:::{it}" for it in resources.split()]
    return {"Effect": effect, "Action": [f"s3:{it}" for it in actions.split()], "Resource": arns}


def policy(*statements: dict[str, Any]) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": statements}


class Workload:
    def __init__(self, volume: Volume, seed: int) -> None:
        self.volume, self.s3, self.chance = volume, volume.s3, random.Random(seed)
        self.buckets = ["plain", "versions", "locked", "public", "hidden", "empty"]
        self.secrets = {volume.access_key: volume.secret_key}
        # The ids that each bucket and key has ever had. Deleted ones must stay deleted.
        self.written: dict[tuple[str, str], list[str]] = {}

    def run(self, steps: int) -> Workload:
        for bucket in self.buckets:
            self.s3.create_bucket(Bucket=bucket, **{"ObjectLockEnabledForBucket": True} if bucket == "locked" else {})
        self.add_identities()
        self.add_bodies()
        self.add_histories()
        if steps:
            self.add_copies_in_place()
        for _ in range(steps):
            self.change(self.chance.choice(["plain", "versions", "versions", "locked"]), self.chance.choice(KEYS))
        self.add_settings()
        return self

    def add_identities(self) -> None:
        def secret(name: str) -> str:
            return self.secrets.setdefault(name, f"{name}-password")

        policies = {
            "most": [statement("Allow", "*", "plain/* versions/* locked/*")],
            "no-secrets": [statement("Deny", "GetObject", "*/secret/*")],
            "home": [statement("Allow", "GetObject PutObject", "*/home/${aws:username}/*"), statement("Allow", "ListBucket", "versions")],
        }
        root = self.volume.administrator()
        for name, statements in policies.items():
            root.policy_add(name, policy=policy(*statements))
        for user, name in {"alice": "readonly", "bob": "most", "carol": "home", "disabled": "readwrite", "removed": "readwrite"}.items():
            root.user_add(user, secret(user))
            root.policy_set(name, user=user)
        root.group_add("staff", ["bob"])
        root.policy_set("no-secrets", group="staff")

        bob, narrow = self.volume.administrator("bob", secret("bob")), policy(statement("Allow", "GetObject", "plain/* public/*"))
        for owner, name, limit in (
            (bob, "bob-all", None),
            (bob, "bob-narrow", narrow),
            (bob, "bob-off", None),
            (root, "root-narrow", narrow),
        ):
            owner.add_service_account(access_key=name, secret_key=secret(name), policy=limit)
        root.update_service_account(access_key="bob-off", status="off")
        root.user_disable("disabled")
        root.user_remove("removed")

    def add_bodies(self) -> None:
        self.put("plain", "headers", 10, Tagging="a%20b=c%2Bd&empty=", **HEADERS)
        self.put("plain", "large", MIB + 1, ChecksumAlgorithm="SHA256")
        self.put("plain", "large.txt", MIB + 1, ChecksumAlgorithm="CRC32C")
        self.put_parts("plain", "parts", [1, 2], ChecksumAlgorithm="CRC32")
        for key in "dir/", "a-b", "a/b", "secret/s.txt", "home/carol/c":
            self.put("plain", key, 5)
        self.put("public", "page", 100, StorageClass="REDUCED_REDUNDANCY")
        for key in "outer/inner", "outer":
            self.put("hidden", key, 20)
        if self.volume.has_kms:
            self.put("plain", "sse-s3 <é>", 100, ChecksumAlgorithm="SHA1", **SSE_S3)
            self.put("plain", "sse-kms.txt", 70_000, SSEKMSEncryptionContext="eyJhIjoiYiJ9", **SSE_KMS)
            self.put_parts("plain", "sse-parts.txt", [2, 5], **SSE_S3)

    def add_histories(self) -> None:
        self.put("versions", "deleted", 1)
        for status in "Enabled", "Suspended", "Enabled":
            set_versioning(self.s3, "versions", status)
            self.put("versions", "suspended", 30)
        self.delete("versions", "deleted")
        self.delete("versions", "suspended", VersionId=self.put("versions", "suspended", 40))
        self.put("locked", "retained", 50, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=UNTIL)
        self.put("locked", "held", 0, ObjectLockLegalHoldStatus="ON")

    def add_copies_in_place(self) -> None:
        """MinIO rewrites only their metadata, and gets some of it wrong."""
        for key, size in {"a0": 100, "logs/2": MIB + 1}.items():
            self.put("versions", key, size)
            self.copy("versions", key, key)
        for key in "a-b", "large", "parts":
            self.copy("plain", key, key)

    def add_settings(self) -> None:
        """They come last, so the defaults must not apply to the copies either."""
        s3 = self.s3
        s3.put_bucket_policy(Bucket="public", Policy=public_policy("public"))
        s3.put_bucket_tagging(Bucket="versions", Tagging={"TagSet": [{"Key": "team", "Value": "a b"}]})
        rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "unused/"}, "Expiration": {"Days": 30}}
        s3.put_bucket_lifecycle_configuration(Bucket="versions", LifecycleConfiguration={"Rules": [rule]})
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 50}}}
        s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
        self.volume.administrator().bucket_quota_set("public", 1 << 30)
        if self.volume.has_kms:
            default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
            s3.put_bucket_encryption(Bucket="versions", ServerSideEncryptionConfiguration={"Rules": [default]})

    def change(self, bucket: str, key: str) -> None:
        chance, at = self.chance, {"Bucket": bucket, "Key": key}
        listing = self.s3.list_object_versions(Bucket=bucket, Prefix=key)
        versions, markers = (
            [it["VersionId"] for it in listing.get(kind, []) if it["Key"] == key] for kind in ("Versions", "DeleteMarkers")
        )
        (action,) = chance.choices(["put", "parts", "delete", "remove", "tag", "copy", "switch"], [8, 1, 3, 3, 3, 3, 1])
        if key.endswith("/"):
            self.put(bucket, key, 0)
        elif action == "parts":
            self.put_parts(bucket, key, chance.choice([[1], [1, 2], [3, 7]]), **self.options())
        elif action == "switch":
            set_versioning(self.s3, "versions", chance.choice(["Enabled", "Enabled", "Suspended"]))
        elif action == "put" or not versions:
            self.put(bucket, key, chance.choice(SIZES), **self.options())
        elif action == "delete":
            self.delete(bucket, key)
        elif action == "tag":
            tags = [{"Key": "step", "Value": str(chance.random())}]
            self.s3.put_object_tagging(**at, VersionId=chance.choice(versions), Tagging={"TagSet": tags})
        elif action == "copy":
            # MinIO 2023-08 ruins a compressed object that is copied onto itself.
            targets = ["copy", "copy.txt"] + ([] if key.endswith(".txt") else [key])
            self.copy(bucket, key, chance.choice(targets), VersionId=chance.choice(versions))
        elif bucket == "locked":
            self.s3.put_object_legal_hold(**at, VersionId=chance.choice(versions), LegalHold={"Status": chance.choice(["ON", "OFF"])})
            self.s3.put_object_retention(
                **at, VersionId=chance.choice(versions), Retention={"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL}
            )
        else:
            self.delete(bucket, key, VersionId=chance.choice(versions + markers))

    def options(self) -> dict[str, Any]:
        choices: list[dict[str, Any]] = [HEADERS, {"Tagging": "a=b"}, {"StorageClass": "REDUCED_REDUNDANCY"}]
        choices.append({"ChecksumAlgorithm": self.chance.choice(ALGORITHMS)})
        if self.volume.has_kms:
            choices.append(self.chance.choice([SSE_S3, SSE_KMS]))
        return {name: value for it in choices if self.chance.random() < 0.4 for name, value in it.items()}

    def body(self, key: str, size: int) -> bytes:
        """The fixed objects repeat a few bytes, which keeps a recorded volume small. No block size is a multiple of the period."""
        period = self.chance.choice([251, 100_003, size + 1]) if key in KEYS else 251
        return (self.chance.randbytes(period) * (size // period + 1))[: 0 if key.endswith("/") else size]

    def put(self, bucket: str, key: str, size: int, **options: Any) -> str:
        body = self.body(key, size)
        return self.remember(bucket, key, self.s3.put_object(Bucket=bucket, Key=key, Body=body, **options))

    def put_parts(self, bucket: str, key: str, numbers: list[int], **options: Any) -> None:
        upload = {"Bucket": bucket, "Key": key}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, **options)["UploadId"]
        checksum = {name: value for name, value in options.items() if name == "ChecksumAlgorithm"}
        parts = []
        for number in numbers:
            body = self.body(key, 70_001 if number == numbers[-1] else 5 * MIB + number)
            sent = self.s3.upload_part(**upload, **checksum, PartNumber=number, Body=body)
            parts.append({"PartNumber": number} | {name: sent[name] for name in sent if name.startswith(("ETag", "Checksum"))})
        self.remember(bucket, key, self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}))

    def copy(self, bucket: str, key: str, target: str, **version: str) -> None:
        source = {"Bucket": bucket, "Key": key, **version}
        copied = self.s3.copy_object(Bucket=bucket, Key=target, CopySource=source, MetadataDirective="REPLACE", Metadata={"copy": "1"})
        self.remember(bucket, target, copied)

    def delete(self, bucket: str, key: str, **version: str) -> None:
        self.remember(bucket, key, self.s3.delete_object(Bucket=bucket, Key=key, **version))

    def remember(self, bucket: str, key: str, response: dict[str, Any]) -> str:
        version: str = response.get("VersionId", "null")
        self.written.setdefault((bucket, key), []).append(version)
        return version
