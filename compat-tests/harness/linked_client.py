"""A versioned bucket with encryption, an erasure code, a webhook and a replica, and clients that remember what must be in all three."""

import random
import threading
from collections import defaultdict
from pathlib import Path
from typing import Any

from .clients import s3_client
from .cluster import Cluster
from .events import Webhook, first_deliveries, queue_rule
from .imports import differences, histories
from .made import made_bytes
from .names import fresh_name
from .process import wait_until
from .store import Store

KEYS_PER_CLIENT = 8
# Inline, whole, coded, and coded in several chunks.
SIZES = (300, 20_000, 200_000, 200_000) * 5 + (5 << 20,)
ENCRYPTIONS: tuple[dict[str, str], ...] = (
    {},
    {"ServerSideEncryption": "AES256"},
    {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "linked"},
)


class LinkedBucket:
    def __init__(self, cluster: Cluster, endpoint: str, remote_binary: str, folder: Path) -> None:
        self.cluster, self.name = cluster, fresh_name()
        self.s3 = s3_client(endpoint, cluster.keys, retries={"mode": "standard"})
        self.webhook, self.remote = Webhook(folder), Store(folder, more=("--partitions", "16"))
        self.remote.binary = self.remote.process.argv[0] = remote_binary
        # Each key's acknowledged version ids and delete markers, oldest first. A key has one writer.
        self.acknowledged: dict[str, list[str]] = defaultdict(list)
        self.requests = self.retries = 0
        self._lock = threading.Lock()
        self.s3.meta.events.register("after-call.s3", self._count)

    def _count(self, parsed: dict[str, Any], **_: object) -> None:
        with self._lock:
            self.requests += 1
            self.retries += parsed["ResponseMetadata"].get("RetryAttempts", 0)

    def start(self) -> None:
        self.webhook.start()
        self.remote.start()
        cluster = self.cluster
        self.remote.ringfort("kms", "create", "linked")
        cluster.admin("kms", "create", "linked")
        cluster.admin("layout", "apply", "--yes", "--class", "STANDARD:code=2+1")
        wait_until(cluster.is_whole, "the partitions of the code", 60)
        # A gateway writes replicas until it has the new layout, which takes seconds. A preview makes it fetch that layout.
        for admin in cluster.gateway_admin:
            at = ("--admin-endpoint", f"http://{admin}", "--admin-token", cluster.admin_token)
            cluster.run("rewrite", "relocate", "--preview", "--json", *at)
        self.s3.create_bucket(Bucket=self.name)
        cluster.admin("target", "add", "hook", self.webhook.url)
        self.s3.put_bucket_notification_configuration(
            Bucket=self.name, NotificationConfiguration={"QueueConfigurations": [queue_rule("hook")]}
        )
        self.link()

    def link(self) -> None:
        cluster, keys, secret = self.cluster, self.remote.keys(), self.remote.folder / "remote.secret"
        secret.write_text(keys.secret_key)
        login = ("--remote-access-key", keys.access_key, "--remote-secret-key-file", secret)
        cluster.admin("remote", "add", "copy", f"http://{self.remote.endpoint}", *login)
        cluster.admin("replication", "add", self.name, "--to", "copy", "--kms-key", "linked")

    def stop(self) -> None:
        self.webhook.process.terminate()
        self.remote.process.terminate()

    def check(self) -> dict[str, int]:
        """The bucket, its events and its replica have every acknowledged change, and no other. Returns what it has counted."""
        stored = histories(self.s3, self.name)
        found = {key: sorted(it[0] for it in history["Versions"] + history["DeleteMarkers"]) for key, history in stored.items()}
        assert found == {key: sorted(ids) for key, ids in self.acknowledged.items()}
        assert self.cluster.status()["replication"]["has_codes"]
        misplaced = self.cluster.admin("rewrite", "relocate", "--preview")["groups"]
        assert misplaced == [], f"some bodies are not coded: {misplaced}"
        changes = sum(map(len, self.acknowledged.values()))
        wait_until(lambda: sum(map(len, first_deliveries(self.webhook.messages())[0].values())) >= changes, "every event", 120, 0.5)
        delivered, duplicates = first_deliveries(self.webhook.messages())
        assert delivered == self.acknowledged
        replicas = self.remote.s3()
        wait_until(lambda: histories(replicas, self.name) == stored, "every replica", 120, 0.5)
        assert differences(self.s3, replicas, self.name) == []
        return {"requests": self.requests, "retries": self.retries, "changes": changes, "repeated events": duplicates}


class LinkedClient(threading.Thread):
    """Overwrites and deletes its own keys, and reads their older versions."""

    def __init__(self, bucket: LinkedBucket, name: str, seed: int) -> None:
        super().__init__(name=name, daemon=True)
        self.bucket, self.s3, self.random = bucket, bucket.s3, random.Random(f"{seed}/{name}")
        # Each version's key, id, round, size and encryption.
        self.kept: list[tuple[str, str, int, int, str | None]] = []
        self.stopped, self.done = threading.Event(), 0
        self.failure: Exception | None = None

    def run(self) -> None:
        try:
            while not self.stopped.wait(0.1):
                self.step()
                self.done += 1
        except Exception as failure:
            self.failure = failure

    def step(self) -> None:
        key, size = f"{self.name}-{self.random.randrange(KEYS_PER_CLIENT)}", self.random.choice(SIZES)
        place, encryption = {"Bucket": self.bucket.name, "Key": key}, self.random.choice(ENCRYPTIONS)
        version = self.s3.put_object(**place, Body=made_bytes(f"{key}/{self.done}", size), **encryption)["VersionId"]
        self.bucket.acknowledged[key].append(version)
        self.kept.append((key, version, self.done, size, encryption.get("ServerSideEncryption")))
        self.read(*self.random.choice(self.kept))
        if self.done % 4 == 0:
            self.bucket.acknowledged[key].append(self.s3.delete_object(**place)["VersionId"])

    def read(self, key: str, version: str, made_in: int, size: int, encryption: str | None) -> None:
        response = self.s3.get_object(Bucket=self.bucket.name, Key=key, VersionId=version)
        assert response["Body"].read() == made_bytes(f"{key}/{made_in}", size), f"{key} {version} is not what was stored"
        assert response.get("ServerSideEncryption") == encryption

    def end(self) -> None:
        self.stopped.set()
        self.join()
        assert self.failure is None, f"{self.name}, after {self.done} rounds: {self.failure!r}"

    def check(self) -> None:
        for version in self.kept:
            self.read(*version)
