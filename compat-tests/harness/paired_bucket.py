"""A linked bucket whose replica is at a paired site, and which has snapshots."""

from pathlib import Path

from .clients import s3_client
from .cluster import Cluster
from .events import Webhook
from .linked_client import LinkedBucket


class PairedBucket(LinkedBucket):
    def __init__(self, cluster: Cluster, endpoint: str, remote_binary: str, folder: Path) -> None:
        super().__init__(cluster, endpoint, remote_binary, folder)
        (folder / "follower").mkdir()
        self.remote_webhook = Webhook(folder / "follower")
        # By alias: each key's ETag when the snapshot became final, and which of the key's changes it may show.
        self.snapshots: dict[str, tuple[dict[str, str], dict[str, slice]]] = {}

    def link(self) -> None:
        self.remote_webhook.start()
        self.remote.ringfort("target", "add", "hook", self.remote_webhook.url)
        consent = ("--peer-admin-endpoint", f"http://{self.remote.admin}", "--peer-admin-token-file", self.remote.data / "admin-token")
        self.cluster.admin("site", "create", f"http://{self.remote.endpoint}", "--own-url", self.s3.meta.endpoint_url, *consent)
        self.cluster.admin("site", "sync")

    def take_snapshot(self) -> None:
        """Clients go on writing. For each key, it must show the last change that was acknowledged before it, or one made meanwhile."""
        before = {key: len(ids) for key, ids in self.acknowledged.copy().items()}
        alias = self.cluster.admin("snapshot", "create", self.name, f"s{len(self.snapshots)}", "--wait")["alias"]
        # One more change may be stored and not yet acknowledged.
        allowed = {key: slice(count - 1, len(self.acknowledged[key]) + 1) for key, count in before.items() if count}
        self.snapshots[alias] = (self._etags(alias), allowed)

    def _etags(self, alias: str) -> dict[str, str]:
        return {it["Key"]: it["ETag"] for it in self.s3.list_objects_v2(Bucket=alias).get("Contents", [])}

    def check(self) -> dict[str, int]:
        counts = super().check()
        pages = self.s3.get_paginator("list_object_versions").paginate(Bucket=self.name)
        etags = {it["VersionId"]: it["ETag"] for page in pages for it in page.get("Versions", [])}
        for alias, (shown, allowed) in self.snapshots.items():
            assert self._etags(alias) == shown, f"{alias} has changed"
            for key, changes in allowed.items():
                assert shown.get(key) in map(etags.get, self.acknowledged[key][changes]), f"{alias} shows {key} from another time"
        assert any(shown for shown, _ in self.snapshots.values())
        self._switch()
        return counts | {"snapshots": len(self.snapshots)}

    def _switch(self) -> None:
        """The follower takes over, with the leader's key."""
        self.cluster.admin("site", "sync")
        # The cluster's gateways serve websites and take old signatures, and the follower does neither.
        try:
            self.cluster.admin("replication", "failover", "--all", timeout_seconds=180)
        except AssertionError as refusal:
            assert "--allow-signature-v2 is" in str(refusal), refusal
        else:
            raise AssertionError("the switch has ignored the sites' settings")
        self.cluster.admin("replication", "failover", "--all", "--force", timeout_seconds=180)
        s3_client(f"http://{self.remote.endpoint}", self.cluster.keys).put_object(Bucket=self.name, Key="switched", Body=b"there")
        self.remote.ringfort("replication", "show", self.name, "--wait")
        assert self.s3.get_object(Bucket=self.name, Key="switched")["Body"].read() == b"there"

    def stop(self) -> None:
        super().stop()
        self.remote_webhook.process.terminate()
