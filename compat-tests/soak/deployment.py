"""What a soak runs on: three nodes with small disks, two gateways, two other stores and a webhook, with every feature set up."""

import shutil
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from harness.clients import s3_client
from harness.cluster import Cluster
from harness.events import Webhook, queue_rule
from harness.made import made_bytes
from harness.store import Store
from harness.tiers import TIER_BUCKET, tier_words

from .disks import MemoryDisk, SpinningDisk

MIB = 1 << 20
RESERVE_MIB = 32
DAY_SECONDS, EXPIRY_DAYS = 30, 2
PLAIN, LOCKED, REPLICATED, SNAPSHOTS, IMPORTED = "plain", "locked", "replicated", "snapshots", "imported"
WITNESSED = "witnessed"
# `STANDARD` has three replicas. Each round converts `CONVERTED` to a code, or back.
CODED, CONVERTED, TIER = "STANDARD_IA", "ONEZONE_IA", "GLACIER_IR"
KMS_KEY = "soak"
# No fault restarts these processes: a restart would hide a leak.
WITNESSES = ("n1", "g1")
# With `--spinning`, this node has the spinning disk. Every fault of a node can hit it.
SPINNING_NODE = "n3"
CACHED_SECONDS = 10
# While a scrub takes its jobs' time, a spinning disk gathers minutes of garbage. On disks this small, that is half their size.
SPINNING_SIZE_FACTOR = 2

# What takes hours or days by default must happen many times in a run.
STORAGE = {"disk-reserve-mib": str(RESERVE_MIB), "gc-interval": "30s", "tombstone-age": "3m", "orphan-age": "3m"}
SETTINGS = STORAGE | {
    "partitions": "64",
    "sweep-interval": "15s",
    "scrub-interval": "15m",
    "verify-interval": "10m",
    "down-after": "5s",
    "back-after": "2s",
    "lifecycle-day": f"{DAY_SECONDS}s",
    "allow-sse-c-over-http": "true",
}
# Jobs that run so often would use up their tenth of a spinning disk's time. This gives them four tenths.
SPINNING_SETTINGS = SETTINGS | {"background-floor-mib": "128"}


class Deployment:
    def __init__(self, folder: Path, disk_mib: int, has_spinning_disk: bool, reports: Path) -> None:
        self.folder, self.disk_bytes, self.has_spinning_disk, self.reports = folder, disk_mib * MIB, has_spinning_disk, reports
        self.exported_keys = folder / "exported.keys"
        settings = SPINNING_SETTINGS if has_spinning_disk else SETTINGS
        variables = {f"RINGFORT_{name.upper().replace('-', '_')}": value for name, value in settings.items()}
        self.cluster = Cluster(folder=folder, settings=variables)
        flags = [f"--{name}={value}" for name, value in STORAGE.items()]
        # `remote` is the destination of replication. `cold` has the tier, and the source of imports.
        self.stores = {name: Store(folder / name, more=flags) for name in ("remote", "cold")}
        self.webhook = Webhook(folder)
        self.disks: dict[str, MemoryDisk | SpinningDisk] = {}
        self.rotten_files: set[Path] = set()

    @property
    def processes(self) -> dict[str, Any]:
        stores = {name: store.process for name, store in self.stores.items()}
        return {it.name: it for it in (*self.cluster.processes, self.webhook.process)} | stores

    def s3(self) -> Any:
        return s3_client(self.cluster.endpoints[0], self.cluster.keys, retries={"total_max_attempts": 1})

    def mount_disk(self, node: str) -> None:
        kind = SpinningDisk if self.spins(node) else MemoryDisk
        self.disks[node] = kind(self.folder / node / "disk1", self.total_bytes(node) // MIB)

    def spins(self, node: str) -> bool:
        return self.has_spinning_disk and node == SPINNING_NODE

    def total_bytes(self, node: str) -> int:
        return self.disk_bytes * (SPINNING_SIZE_FACTOR if self.spins(node) else 1)

    @property
    def spinning_disk(self) -> SpinningDisk | None:
        disk = self.disks.get(SPINNING_NODE)
        return disk if isinstance(disk, SpinningDisk) else None

    def keep_cache_cold(self, stopped: threading.Event) -> None:
        while not stopped.wait(CACHED_SECONDS):
            if disk := self.spinning_disk:
                # The disk may be unplugged.
                with suppress(OSError):
                    disk.drop_cache()

    def used_bytes(self, node: str) -> int:
        return self.total_bytes(node) - int(self.disks[node].free_bytes())

    def is_replicated(self) -> bool:
        return bool(self.cluster.status()["replication"]["is_whole"])

    def restart(self, name: str) -> None:
        if name in self.stores:
            self.stores[name].start()
        elif name == self.webhook.process.name:
            self.webhook.start()
        else:
            self.cluster.restart(self.processes[name])

    def export_keys(self) -> None:
        self.exported_keys.unlink(missing_ok=True)
        self.cluster.admin("kms", "export", "--output", self.exported_keys)

    def start(self) -> None:
        for node in ("n1", "n2", "n3"):
            self.mount_disk(node)
        for store in self.stores.values():
            store.folder.mkdir()
            store.start().ringfort("kms", "create", KMS_KEY)
        self.webhook.start()
        self.cluster.start()
        self._define_services()
        self._create_buckets()
        self._fill_source()

    def _define_services(self) -> None:
        admin, remote, cold = self.cluster.admin, self.stores["remote"], self.stores["cold"]
        admin("layout", "apply", "--class", f"{CODED}:code=2+1", "--yes", "--wait")
        admin("kms", "create", KMS_KEY)
        self.export_keys()
        cold.s3().create_bucket(Bucket=TIER_BUCKET)
        admin(*tier_words(TIER, cold.endpoint, cold.keys(), self.folder))
        key = ["--remote-access-key", remote.keys().access_key, "--remote-secret-key-file", self.secret_file("remote")]
        admin("remote", "create", "remote", f"http://{remote.endpoint}", *key, "--allow-version-deletes")
        admin("target", "create", "webhook", self.webhook.url)

    def secret_file(self, store: str) -> Path:
        file = self.folder / f"{store}.secret"
        file.write_text(self.stores[store].keys().secret_key)
        return file

    def _create_buckets(self) -> None:
        s3, admin = self.s3(), self.cluster.admin
        for bucket in (PLAIN, LOCKED, REPLICATED, SNAPSHOTS, WITNESSED):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == LOCKED)
        for bucket in (REPLICATED, SNAPSHOTS):
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        for bucket, setting in {PLAIN: "encrypted-too", LOCKED: "on", REPLICATED: "encrypted-too", SNAPSHOTS: "on"}.items():
            admin("bucket", "compression", bucket, setting)
        uploads = {"Filter": {}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 4}}
        rules: dict[str, list[dict[str, Any]]] = {
            PLAIN: [
                {"Filter": {"Prefix": "expiring/"}, "Expiration": {"Days": EXPIRY_DAYS}},
                {"Filter": {"Prefix": "cooling/"}, "Transitions": [{"Days": 1, "StorageClass": TIER}]},
            ],
            SNAPSHOTS: [{"Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": EXPIRY_DAYS}}],
        }
        for bucket in (PLAIN, LOCKED, REPLICATED, SNAPSHOTS):
            enabled = [rule | {"Status": "Enabled"} for rule in (uploads, *rules.get(bucket, []))]
            s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": enabled})
        s3.put_bucket_notification_configuration(
            Bucket=REPLICATED, NotificationConfiguration={"QueueConfigurations": [queue_rule("webhook")]}
        )
        admin("replication", "create", REPLICATED, "--to", "remote", "--version-deletes", "--kms-key", KMS_KEY)
        admin("bucket", "feed", "retention", REPLICATED, "10m")

    def _fill_source(self) -> None:
        source = self.stores["cold"].s3()
        source.create_bucket(Bucket=IMPORTED)
        source.put_bucket_versioning(Bucket=IMPORTED, VersioningConfiguration={"Status": "Enabled"})
        for number in range(60):
            source.put_object(Bucket=IMPORTED, Key=f"{number % 40}", Body=made_bytes(number, (500, 20_000, 300_000)[number % 3]))
        source.delete_object(Bucket=IMPORTED, Key="0")

    def kill(self) -> None:
        for process in self.processes.values():
            process.kill()

    def save_logs(self) -> None:
        for name, process in self.processes.items():
            if process.log_path.exists():
                shutil.copy(process.log_path, self.reports / f"{name}.log")

    def unmount_disks(self) -> None:
        for disk in self.disks.values():
            disk.unmount()


@contextmanager
def running_deployment(folder: Path, disk_mib: int, has_spinning_disk: bool, reports: Path) -> Iterator[Deployment]:
    deployment = Deployment(folder, disk_mib, has_spinning_disk, reports)
    with ExitStack() as stack:
        stack.callback(deployment.unmount_disks)
        stack.callback(deployment.save_logs)
        stack.callback(deployment.kill)
        deployment.start()
        yield deployment
