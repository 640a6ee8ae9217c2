"""The checks at the end of a run, when the clients have stopped."""

import time
from collections.abc import Sequence
from urllib.parse import unquote_plus

from harness.events import first_deliveries, records
from harness.process import wait_until
from harness.tiers import versions

from .client import Client, by_id
from .deployment import LOCKED, PLAIN, REPLICATED, SNAPSHOTS, Deployment
from .journal import Journal
from .model import MARKER, Key, Violation
from .workload import Workload, is_versioned

# How long a lifecycle rule may leave what is due. That is ten of its days.
OVERDUE_SECONDS = 300


def audit(deployment: Deployment, workload: Workload, journal: Journal) -> None:
    cluster, keys = deployment.cluster, workload.keys()
    read_back(Client(cluster.endpoints, cluster.keys, journal, "audit"), keys, "lost or wrong")
    replicated = [key for key in keys if key.bucket == REPLICATED]
    with journal.checking("listings"):
        check_listings(deployment, workload)
    with journal.checking("expiry"):
        # A snapshot keeps versions beyond their time.
        overdue = [
            str(key) for key in keys if key.bucket == PLAIN and key.current and key.current.expires_at + OVERDUE_SECONDS < time.time()
        ]
        assert not overdue, f"these should have expired: {overdue}"
    with journal.checking("replication"):
        cluster.admin("replication", "show", REPLICATED, "--wait")
        remote = deployment.stores["remote"]
        read_back(Client([f"http://{remote.endpoint}"], remote.keys(), journal, "audit"), replicated, "lost or wrong at the remote")
    with journal.checking("events"):
        check_events(deployment, replicated)
    with journal.checking("verification"):
        cluster.admin("verify", "--objects", timeout_seconds=300)
    for name, process in deployment.processes.items():
        if not process.is_alive or "panicked at" in process.log_path.read_text(errors="replace"):
            journal.fail("a process has ended or panicked", f"see the log of {name}")


def read_back(client: Client, keys: Sequence[Key], failure: str) -> None:
    for key in keys:
        with client.journal.checking(failure):
            client.look(key, is_versioned(key))
            # No request is under way any more, so what has not shown by now never will.
            key.refused()
            for version in key.versions:
                if version.name != MARKER:
                    client.read(key, version, by_id(version))


def check_listings(deployment: Deployment, workload: Workload) -> None:
    s3, keys = deployment.s3(), workload.keys()
    broken = workload.broken_keys()
    for bucket in (PLAIN, LOCKED, REPLICATED, SNAPSHOTS):
        entries = versions(s3, bucket, ("Versions", "DeleteMarkers"))
        listed = {(it["Key"], it["VersionId"]) for it in entries if f"{bucket}/{it['Key']}" not in broken}
        known = {(key.name, it.id): it for key in keys if key.bucket == bucket for it in key.versions}
        if wrong := [it for it in listed ^ known.keys() if it not in known or time.time() < known[it].expires_at]:
            raise Violation(f"the listing of {bucket} and the model differ in {wrong[:5]}")


def check_events(deployment: Deployment, keys: Sequence[Key]) -> None:
    """Every change has its event, none is invented, and those of a key arrive in order."""
    names = {key.name for key in keys}
    owed = {(key.name, *change) for key in keys for change in key.changes}

    def arrived() -> set[tuple[str, str, str | None]]:
        events = ((it["eventName"], it["s3"]["object"]) for it in records(deployment.webhook.messages()))
        found = {
            (unquote_plus(it["key"]), "removed" if name == "ObjectRemoved:Delete" else "added", it["versionId"]) for name, it in events
        }
        return {it for it in found if it[0] in names}

    try:
        wait_until(lambda: owed <= arrived(), "every event", 15, 1)
    except AssertionError as error:
        raise Violation(f"no event for {list(owed - arrived())[:5]}") from error
    if invented := arrived() - owed:
        raise Violation(f"events without a change: {list(invented)[:5]}")
    first_deliveries(deployment.webhook.messages())
