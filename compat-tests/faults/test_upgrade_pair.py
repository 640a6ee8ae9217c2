"""A pair that an earlier release has set up as its guide says, while first one site is upgraded and then the other."""

import os
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from harness.clients import error_of
from harness.imports import histories, unequal, version_differences
from harness.process import wait_until
from harness.release import binary_of
from harness.sites import pair, settle
from harness.store import Store

NOW = datetime.now(UTC).replace(microsecond=0)
GOVERNED = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": NOW + timedelta(days=100)}
HELD = {"ObjectLockLegalHoldStatus": "ON"}
VAULT = {"Bucket": "vault"}

pytestmark = [pytest.mark.timeout(1200), pytest.mark.parametrize("order", [(0, 1), (1, 0)], ids=["leader-first", "follower-first"])]


@pytest.fixture
def sites(tmp_path: Path, release: str) -> Iterator[list[Store]]:
    with ExitStack() as stack:
        sites = [Store(tmp_path / name, more=("--partitions", "16")) for name in ("first", "second")]
        for site in sites:
            site.folder.mkdir()
            stack.callback(site.process.kill)
            site.run_with(binary_of(release))
            site.ringfort("site", "schedule", "--every", "10s", "--keep", "72")
        sites[0].s3().create_bucket(**VAULT, ObjectLockEnabledForBucket=True)
        pair(sites[0], sites[1], "--version-deletes")
        yield sites
    for site in sites:
        assert "panicked at" not in site.process.log_path.read_text(), site.process.log_tail()


def upgrade(sites: list[Store], order: tuple[int, int]) -> Iterator[str]:
    """Takes one step of the upgrade at a time, and names it."""
    for index in order:
        sites[index].run_with(os.environ["RINGFORT_BIN"])
        yield f"upgraded-{index}"
        sites[index].raise_level(status_codes=(0, 1))
        yield f"raised-{index}"


def put(s3: Any, bucket: str, key: str, **more: Any) -> dict[str, str]:
    return {"Bucket": bucket, "Key": key, "VersionId": s3.put_object(Bucket=bucket, Key=key, Body=key.encode(), **more)["VersionId"]}


def lock_of(s3: Any, version: dict[str, str]) -> dict[str, Any]:
    return {name: value for name, value in s3.head_object(**version).items() if name.startswith("ObjectLock")}


def snapshots(site: Store, bucket: str) -> set[str]:
    return {it["name"] for it in site.ringfort("snapshot", "list", bucket)["snapshots"]}


def await_snapshot(site: Store, bucket: str) -> None:
    earlier = snapshots(site, bucket)
    wait_until(lambda: snapshots(site, bucket) - earlier, "the next snapshot", 120, 1)


def buckets(site: Store, prefix: str) -> list[str]:
    return [it["name"] for it in site.ringfort("bucket", "list")["buckets"] if it["name"].startswith(prefix)]


@pytest.mark.parametrize("release", ["4b017056"])
def test_changes_arrive_and_the_sites_switch_at_every_step(sites: list[Store], order: tuple[int, int]) -> None:
    old, days = put(sites[0].s3(), "vault", "old", **GOVERNED), 100
    settle(sites[0])
    for stage in upgrade(sites, order):
        for leader, follower in (sites, reversed(sites)):
            s3, there, days = leader.s3(), follower.s3(), days + 1
            s3.create_bucket(Bucket=f"new-{days}")
            held, erased = put(s3, "vault", stage, **HELD), put(s3, "vault", stage)
            settle(leader)
            s3.delete_object(**erased)
            s3.put_object_legal_hold(**held, LegalHold={"Status": "OFF"})
            s3.put_object_retention(**old, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": NOW + timedelta(days=days)})
            s3.put_object_tagging(**old, Tagging={"TagSet": [{"Key": "days", "Value": str(days)}]})
            # A site of that release cannot tell its settings or its health, which is not the same as having no difference.
            is_unknown = stage.endswith(str(order[0])) and leader is sites[order[0]]
            if is_unknown:
                refused = leader.run("replication", "failover", "--all")
                assert refused.returncode == 1 and "does not report its settings" in refused.stderr, stage
            leader.ringfort("replication", "failover", "--all", *["--force"] * is_unknown, timeout_seconds=180)

            assert not unequal("vault", histories(s3, "vault"), histories(there, "vault")), stage
            assert not version_differences(s3, there, "vault"), stage
            assert lock_of(there, old)["ObjectLockRetainUntilDate"] == NOW + timedelta(days=days), stage
            assert lock_of(there, held) == {"ObjectLockLegalHoldStatus": "OFF"}, stage
            put(there, f"new-{days}", "key")


@pytest.mark.parametrize("release", ["c61ef3c5"])
def test_the_upgrade_deletes_and_unlocks_nothing(sites: list[Store], order: tuple[int, int]) -> None:
    leader, follower = sites
    s3 = leader.s3()
    for name in ("deleted", "reopened"):
        s3.create_bucket(Bucket=name)
    settle(leader)
    purged = put(s3, "deleted", "purged")
    shortened, bypassed = (put(s3, "vault", key, **GOVERNED) for key in ("shortened", "bypassed"))
    released = put(s3, "vault", "released", **HELD)
    settle(leader)
    await_snapshot(follower, "deleted")
    wait_until(lambda: snapshots(follower, "reopened"), "a snapshot", 120, 1)

    # The follower closes both copies. Only a snapshot shows the object in one, and somebody starts to use the other.
    last_good = max(snapshots(follower, "deleted"))
    s3.delete_object(**purged)
    settle(leader)
    for name in ("deleted", "reopened"):
        s3.delete_bucket(Bucket=name)
    settle(leader)
    follower.s3().delete_bucket_policy(Bucket="reopened")
    used, taken = put(follower.s3(), "reopened", "used"), snapshots(follower, "deleted")
    follower.ringfort("site", "schedule", "--every", "10s", "--keep", "2")

    # Release 0.5.0 keeps all three versions locked at the follower.
    follower.stop()
    s3.put_object_retention(**shortened, Retention={}, BypassGovernanceRetention=True)
    s3.delete_object(**bypassed, BypassGovernanceRetention=True)
    s3.put_object_legal_hold(**released, LegalHold={"Status": "OFF"})
    s3.delete_object(**released)
    follower.start()

    def check(stage: str) -> None:
        """Gives the link every reason to send these keys again."""
        s3, there, tags = leader.s3(), follower.s3(), [{"Key": "stage", "Value": stage}]
        s3.put_object_tagging(**shortened, Tagging={"TagSet": tags})
        for key in ("bypassed", "released"):
            put(s3, "vault", key)
        leader.ringfort("site", "sync", codes=(0, 1))
        leader.ringfort("replication", "repair", "vault")
        leader.ringfort("replication", "show", "vault", "--wait", codes=(0, 1), timeout_seconds=180)
        wait_until(lambda: there.get_object_tagging(**shortened)["TagSet"] == tags, "the tag", 120)
        assert [lock_of(there, it) for it in (shortened, bypassed, released)] == [GOVERNED, GOVERNED, HELD], stage
        assert there.get_object(**used)["Body"].read() == b"used", stage
        assert snapshots(follower, *buckets(follower, "deleted")) == taken, stage

    check("old")
    # The pair is paused until both sites are upgraded.
    for index in order:
        sites[index].run_with(os.environ["RINGFORT_BIN"])
    # The follower refuses the leader until it has asked for that site's level again.
    wait_until(lambda: leader.run("site", "sync").stdout, "the follower to accept the leader", 120, 1)
    wait_until(
        lambda: all(it["state"] != "paused" for it in leader.ringfort("replication", "show", codes=(0, 1))["links"]), "the links", 120, 1
    )
    check("upgraded")
    # The schedule keeps two snapshots, so the kept copy would have expired by now.
    for _ in range(4):
        await_snapshot(follower, "vault")
    check("later")

    (kept,) = buckets(follower, "deleted-kept-")
    assert error_of(follower.s3().list_objects_v2, Bucket="deleted") == (404, "NoSuchBucket")
    follower.ringfort("bucket", "clone", kept, "saved", "--snapshot", last_good)
    assert follower.s3().get_object(Bucket="saved", Key="purged")["Body"].read() == b"purged"

    # Only the consent ends any of this, and its preview names what is at stake.
    preview = follower.ringfort("site", "mirror", codes=(1,))
    assert all(name in str(preview["losses"]) for name in (kept, "shortened", "bypassed", "released")), preview
    follower.ringfort("site", "mirror", "--preview", preview["preview"])
    wait_until(lambda: not buckets(follower, "deleted"), "the end of the kept copy", 120, 1)
