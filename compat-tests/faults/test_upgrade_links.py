"""Links that the last release has set up, in both directions, while first one site is upgraded and then the other."""

import os

import pytest
from harness.imports import histories, unequal, version_differences
from harness.made import made_bytes
from harness.release import binary_of
from harness.sites import add_remote
from harness.store import Store

BUCKET = {"Bucket": "photos"}


def exchange(sites, stage):
    """Each site writes, deletes, and changes the labels of what the other has written."""

    def settle():
        for site in (*sites, sites[0]):
            site.ringfort("replication", "status", "--wait")

    clients = [site.s3() for site in sites]
    for number, s3 in enumerate(clients):
        key = f"{stage}/{number}"
        s3.put_object(**BUCKET, Key=key, Body=made_bytes(key, 2 << 20), ObjectLockLegalHoldStatus="ON")
        s3.put_object(**BUCKET, Key=f"busy/{number}", Body=stage.encode())
        s3.delete_object(**BUCKET, Key=f"busy/{number}")
    settle()
    for number, s3 in enumerate(reversed(clients)):
        s3.put_object_tagging(**BUCKET, Key=f"{stage}/{number}", Tagging={"TagSet": [{"Key": "stage", "Value": stage}]})
        s3.put_object_legal_hold(**BUCKET, Key=f"{stage}/{number}", LegalHold={"Status": "OFF"})
        s3.put_object_tagging(**BUCKET, Key=f"old/{number}", Tagging={"TagSet": [{"Key": "stage", "Value": stage}]})
        s3.put_object(**BUCKET, Key=f"busy/{number}", Body=b"from the other site")
    settle()
    assert not unequal("photos", *(histories(s3, "photos") for s3 in clients)), stage
    assert not version_differences(*clients, "photos"), stage
    for number, s3 in enumerate(clients):
        assert s3.get_object_legal_hold(**BUCKET, Key=f"{stage}/{number}")["LegalHold"] == {"Status": "OFF"}, stage
        assert s3.get_object_tagging(**BUCKET, Key=f"old/{number}")["TagSet"] == [{"Key": "stage", "Value": stage}]


def test_links_keep_working_while_the_sites_are_upgraded_in_turn(tmp_path):
    if "RINGFORT_BIN" not in os.environ:
        pytest.skip("needs processes of its own")
    old, new, sites = binary_of("4b017056"), os.environ["RINGFORT_BIN"], []
    try:
        for name in ("first", "second"):
            (tmp_path / name).mkdir()
            sites.append(Store(tmp_path / name))
            sites[-1].run_with(old)
        sites[0].s3().create_bucket(**BUCKET, ObjectLockEnabledForBucket=True)
        for here, there in (sites, reversed(sites)):
            add_remote(here, "other", there.endpoint, there.keys())
            here.ringfort("replication", "add", "photos", "--to", "other")
        exchange(sites, "old")
        for number, site in enumerate(sites):
            site.run_with(new)
            exchange(sites, f"upgraded-{number}")
            site.raise_level()
            exchange(sites, f"raised-{number}")
    finally:
        for site in sites:
            site.process.kill()
    for site in sites:
        assert "panicked at" not in site.process.log_path.read_text(), site.process.log_tail()
