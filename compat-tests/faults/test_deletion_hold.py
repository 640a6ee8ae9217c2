"""A restored server deletes nothing until `jobs release`."""

import os
import subprocess
from pathlib import Path
from urllib.request import urlopen

import pytest
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


def test_the_hold_outlasts_a_restart_and_ends_with_the_printed_command(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    store = Store(tmp_path, more=("--partitions", "16", "--lifecycle-day", "1s"))
    request.addfinalizer(store.process.kill)
    s3 = store.start().s3()
    s3.create_bucket(Bucket="data")
    s3.put_object(Bucket="data", Key="k", Body=b"x")
    assert not store.ringfort("jobs", "release")["is_held"]
    store.stop()
    subprocess.run([store.binary, "cluster", "restore", "--atomic", "--data", store.data], check=True, capture_output=True)

    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    store.start().s3().put_bucket_lifecycle_configuration(Bucket="data", LifecycleConfiguration={"Rules": [rule]})
    wait_until(lambda: store.ringfort("jobs", "release", "--dry-run")["due"], "an object that is due", 30)
    store.stop()
    s3 = store.start().s3()
    assert store.ringfort("jobs", "release", codes=(1,))["is_held"]
    assert "--dry-run" in store.run("jobs", "release", "--era", "0", "--up-to", "1").stderr

    def has_metric() -> bool:
        with urlopen(f"http://{store.admin}/metrics") as answer:
            return b"\nringfort_deletions_held 1" in answer.read()

    wait_until(has_metric, "the metric", 60)
    findings = {it["code"]: it for it in store.ringfort("doctor", codes=(0, 1))["findings"]}
    finding = findings["deletions-held"]
    # The test machine's own file system may be nearly full.
    assert finding["is_problem"] == ("disk-nearly-full" in findings)
    assert "1 object in data" in finding["what"]
    assert not store.ringfort(*finding["steps"][-1]["command"].split()[1:])["is_held"]
    wait_until(lambda: s3.list_objects_v2(Bucket="data")["KeyCount"] == 0, "the expiry", 30)
