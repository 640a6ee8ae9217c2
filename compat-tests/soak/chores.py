"""An operator's jobs. Each starts just before a fault, runs through it, and is checked once the cluster has healed."""

from collections.abc import Iterator
from contextlib import contextmanager

from harness.clients import empty_bucket, error_of
from harness.imports import differences

from .client import Client
from .deployment import CONVERTED, IMPORTED, KMS_KEY, LOCKED, PLAIN, REPLICATED, SNAPSHOTS, Deployment
from .journal import Journal
from .model import Key, Version, Violation
from .workload import Workload

CLONE = "clone"


class Chores:
    def __init__(self, deployment: Deployment, workload: Workload, journal: Journal) -> None:
        self.deployment, self.workload, self.journal = deployment, workload, journal
        self.admin, self.s3 = deployment.cluster.admin, deployment.s3()
        self.rounds = 0
        # The latest snapshot, and the object that it must show for each key.
        self.snapshot = ""
        self.shown: dict[str, Version | None] = {}

    @contextmanager
    def running(self) -> Iterator[None]:
        self.rounds += 1
        chores = [(it.__name__, it()) for it in (self.snapshots, self.imports, self.rewrites)]
        for name, chore in chores:
            with self.journal.checking(name):
                next(chore)
        yield
        for name, chore in chores:
            with self.journal.checking(name):
                next(chore, None)

    def snapshots(self) -> Iterator[None]:
        """Replaces the snapshot of the last round, whose versions a lifecycle rule has tried to remove since, and clones the new one."""
        if self.snapshot:
            self.check_snapshot(f"{SNAPSHOTS}--{self.snapshot}-s3alias")
            self.admin("snapshot", "delete", SNAPSHOTS, self.snapshot)
        self.take_snapshot()
        self.admin("bucket", "clone", SNAPSHOTS, CLONE, "--snapshot", self.snapshot, "--detach")
        yield
        self.admin("bucket", "clones", "show", CLONE, "--wait")
        self.check_snapshot(CLONE)
        empty_bucket(self.s3, CLONE)
        self.journal.count("snapshots and clones")

    def take_snapshot(self) -> None:
        """The model does not know which side of the snapshot a simultaneous change is on, so it leaves out those keys."""
        keys = [key for key in self.workload.keys() if key.bucket == SNAPSHOTS]
        before = [(key, key.attempts, key.undecided, key.current) for key in keys]
        self.snapshot = f"round{self.rounds}"
        self.admin("snapshot", "create", SNAPSHOTS, self.snapshot, "--wait")
        self.shown = {key.name: current for key, attempts, undecided, current in before if undecided is None and attempts == key.attempts}
        name, held = next((name, version) for name, version in self.shown.items() if version)
        if (refusal := error_of(self.s3.delete_object, Bucket=SNAPSHOTS, Key=name, VersionId=held.id)) != (403, "AccessDenied"):
            raise Violation(f"deleting a version of a snapshot gets {refusal}")

    def check_snapshot(self, bucket: str) -> None:
        client = Client(self.deployment.cluster.endpoints, self.deployment.cluster.keys, self.journal, bucket)
        for name, version in self.shown.items():
            if version:
                client.read(Key(bucket, name), version, ())
            elif client.send("HEAD", Key(bucket, name), also=[404]).status != 404:
                raise Violation(f"{bucket} shows {name}, which was deleted before")

    def imports(self) -> Iterator[None]:
        source = self.deployment.stores["cold"]
        key = ["--source-access-key", source.keys().access_key, "--source-secret-key-file", self.deployment.secret_file("cold")]
        self.admin("import", "start", f"http://{source.endpoint}", *key, "--bucket", IMPORTED, "--rate", "1MiB", "--detach")
        yield
        self.admin("import", "finish")
        if found := differences(source.s3(), self.s3, IMPORTED):
            raise Violation(f"the import differs from its source: {found[:3]}")
        empty_bucket(self.s3, IMPORTED)
        self.journal.count("imports")

    def rewrites(self) -> Iterator[None]:
        with self.journal.disturbed("a key's rotation", ["kms-key-not-exported"]):
            self.admin("kms", "rotate", KMS_KEY)
            self.deployment.export_keys()
        self.admin("layout", "apply", "--class", f"{CONVERTED}:{'code=2+1' if self.rounds % 2 else 'standard'}", "--yes", "--wait")
        self.admin("rewrite", "rewrap", LOCKED)
        self.admin("rewrite", "encrypt", REPLICATED)
        self.admin("rewrite", "relocate", PLAIN)
        yield
        for rewrite in self.admin("rewrite", "list", "--wait")["rewrites"]:
            if rewrite["rewritten"]:
                self.journal.count(f"rewrites of {rewrite['bucket']}")
