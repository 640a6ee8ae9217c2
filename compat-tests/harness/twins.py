"""A MinIO or a Ringfort, started by the same command line and given the same contents, for comparing what clients see."""

import base64
import hashlib
import json
import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from .peers import Peer, program
from .ports import free_ports
from .process import ManagedProcess, wait_until

SMALL, BIG = b"a,b\n1,2\n", random.Random(0).randbytes((5 << 20) + 70_001)
QUEUE = "arn:minio:sqs::hook:webhook"
SEEDED_KEYS = ("007", "a b+c", "dir/a", "dir/b &<'>", "dir/sub/ä%41", "folder/")


def public_policy(bucket: str) -> str:
    rule = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": [f"arn:aws:s3:::{bucket}/*"]}
    return json.dumps({"Version": "2012-10-17", "Statement": [rule]})


class Twin(Peer):
    """It has the KMS key `test-key`, the target `QUEUE`, and a `destination` to replicate to."""

    def __init__(self, folder: Path, is_minio: bool, certificates: Path | None) -> None:
        super().__init__(folder)
        self.is_minio, self.certificates, self.admin = is_minio, certificates, f"127.0.0.1:{free_ports(1)[0]}"
        self.scheme = "https" if certificates else "http"
        self.endpoint = f"{self.scheme}://{self.address}"
        self.ca_file = str(certificates / "public.crt") if certificates else None
        self.trust = {"SSL_CERT_FILE": self.ca_file, "NODE_EXTRA_CA_CERTS": self.ca_file} if self.ca_file else {}
        self.env |= {"MINIO_ROOT_USER": self.access_key, "MINIO_ROOT_PASSWORD": self.secret_key, **self.trust}
        self.s3 = self.client(verify=self.ca_file, response_checksum_validation="when_required")
        self.minio_client = self.client(verify=self.ca_file, user_agent="MinIO (linux; x64) twin")

    @contextmanager
    def serving(self, remote: Peer, webhook: str) -> Iterator[None]:
        if self.is_minio:
            self.env |= {
                "MINIO_KMS_SECRET_KEY": "test-key:" + base64.b64encode(bytes(32)).decode(),
                "MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on",
                "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": webhook,
                "MINIO_BROWSER": "off",
                "MINIO_UPDATE": "off",
                "MINIO_CI_CD": "on",
            }
        binary = program("minio") if self.is_minio else os.environ["RINGFORT_BIN"]
        argv = [binary, "server", self.folder / "data", "--address", self.address, "--console-address", self.admin]
        argv += ["--certs-dir", self.certificates] if self.certificates else []
        self.process = ManagedProcess("server", argv, self.folder / "server.log", env=self.env)
        self.process.start()
        try:
            wait_until(self.is_ready, "a store that lists its buckets", 60)
            for bucket in "seeded", "source", "events", "batches", "scratch":
                self.s3.create_bucket(Bucket=bucket)
            self.connect(remote, webhook)
            self.seed()
            yield
        finally:
            self.stop()

    def is_ready(self) -> bool:
        assert self.process.is_alive, self.process.log_tail()
        try:
            return bool(self.s3.list_buckets())
        except BotoCoreError, ClientError:
            return False

    def connect(self, remote: Peer, webhook: str) -> None:
        self.s3.put_bucket_versioning(Bucket="source", VersioningConfiguration={"Status": "Enabled"})
        keys = f"{self.access_key}:{self.secret_key}"
        if self.is_minio:
            self.env["MC_HOST_twin"] = f"{self.scheme}://{keys}@{self.address}"
            self.run("mc", "replicate", "add", "twin/source", "--remote-bucket", f"http://{keys}@{remote.address}/copy")
        else:
            self.env |= {"RINGFORT_REMOTE_ACCESS_KEY": remote.access_key, "RINGFORT_REMOTE_SECRET_KEY": remote.secret_key}
            at = ["--data", self.folder / "data", "--admin-endpoint", f"{self.scheme}://{self.admin}"]
            at += ["--ca-file", self.ca_file] if self.ca_file else []
            for command in (
                "kms create test-key",
                f"target create hook {webhook} --format minio",
                f"remote create far {remote.endpoint}",
                "replication create source --to far/copy",
            ):
                self.run(os.environ["RINGFORT_BIN"], *command.split(), *at)
        rules = self.s3.get_bucket_replication(Bucket="source")["ReplicationConfiguration"]["Rules"]
        self.destination = rules[0]["Destination"]["Bucket"]
        off = {"Status": "Disabled"}
        rule = {"ID": "all", "Priority": 1, "Status": "Enabled", "Filter": {}, "DeleteMarkerReplication": off}
        rule |= {"ExistingObjectReplication": off, "Destination": {"Bucket": self.destination}}
        self.s3.put_bucket_replication(Bucket="source", ReplicationConfiguration={"Role": "", "Rules": [rule]})

    def seed(self) -> None:
        """AWS's SDK writes things that MinIO's would not, and they must be able to read them."""
        s3 = self.s3
        for key in SEEDED_KEYS:
            body = b"" if key.endswith("/") else SMALL
            s3.put_object(Bucket="seeded", Key=key, Body=body, ContentType="text/csv", Metadata={"my-name": "x"}, Tagging="a=b")
        s3.put_object(Bucket="scratch", Key="a", Body=SMALL)
        s3.put_bucket_tagging(Bucket="source", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        s3.put_bucket_policy(Bucket="source", Policy=public_policy("source"))
        default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "test-key"}}
        s3.put_bucket_encryption(Bucket="source", ServerSideEncryptionConfiguration={"Rules": [default | {"BucketKeyEnabled": True}]})
        rule = {"ID": "all", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 9}}
        s3.put_bucket_lifecycle_configuration(Bucket="source", LifecycleConfiguration={"Rules": [rule]})
        queue = {"Id": "all", "QueueArn": QUEUE, "Events": ["s3:ObjectRemoved:*"]}
        s3.put_bucket_notification_configuration(Bucket="source", NotificationConfiguration={"QueueConfigurations": [queue]})

    def contents(self) -> dict[str, Any]:
        """Every version and setting, except in the buckets named `scratch…`."""
        found: dict[str, Any] = {}
        for bucket in (it["Name"] for it in self.s3.list_buckets()["Buckets"] if not it["Name"].startswith("scratch")):
            for setting in "versioning", "tagging", "policy", "encryption", "lifecycle_configuration", "notification_configuration":
                found[f"{bucket} {setting}"] = self.read(f"get_bucket_{setting}", Bucket=bucket)
            found[f"{bucket} lock"] = self.read("get_object_lock_configuration", Bucket=bucket)
            found[f"{bucket} uploads"] = [it["Key"] for it in self.s3.list_multipart_uploads(Bucket=bucket).get("Uploads", [])]
            listing = self.s3.list_object_versions(Bucket=bucket)
            found[f"{bucket} markers"] = [[it["Key"], it["IsLatest"]] for it in listing.get("DeleteMarkers", [])]
            for version in listing.get("Versions", []):
                named = {"Bucket": bucket, "Key": version["Key"]} | ({} if version["IsLatest"] else {"VersionId": version["VersionId"]})
                secret = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32} if version["Key"].startswith("sse-c") else {}
                read = self.s3.get_object(**named, **secret)
                read |= {"Body": hashlib.md5(read["Body"].read()).hexdigest(), "ResponseMetadata": None, "VersionId": version["VersionId"]}
                read["TagSet"] = self.s3.get_object_tagging(**named)["TagSet"]
                found.setdefault(f"{bucket}/{version['Key']}", []).append(read)
        return found

    def read(self, operation: str, **parameters: str) -> Any:
        # Only MinIO's clients get a policy as one of them has written it.
        s3 = self.minio_client if operation == "get_bucket_policy" else self.s3
        try:
            return getattr(s3, operation)(**parameters) | {"ResponseMetadata": None}
        except ClientError as error:
            return error.response["Error"]["Code"]
