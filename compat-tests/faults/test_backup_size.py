"""A backup whose records exceed what one request of the admin API can carry."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import iam_client
from harness.cluster import FEW_PARTITIONS
from harness.store import Store

pytestmark = pytest.mark.timeout(900)
POLICIES, VERSIONS = 350, 5
STATEMENT = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
DOCUMENT = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]}).ljust(20 * 1024)


def test_a_large_backup_is_saved_and_restored_in_batches(tmp_path, request):
    old, new = (Store(tmp_path, (name,)) for name in ("old", "new"))
    for store in (old, new):
        store.process.env = {**os.environ, **FEW_PARTITIONS}
        request.addfinalizer(store.process.kill)
        store.start()
    iam = iam_client(f"http://{old.endpoint}", old.keys())

    def add(number):
        arn = iam.create_policy(PolicyName=f"p{number}", PolicyDocument=DOCUMENT)["Policy"]["Arn"]
        for _ in range(VERSIONS - 1):
            iam.create_policy_version(PolicyArn=arn, PolicyDocument=DOCUMENT)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, range(POLICIES)))
    backup = tmp_path / "backup"
    old.ringfort("backup", "create", "--unsealed", "--output", backup)
    assert 2 * backup.stat().st_size > 64 << 20, "in hexadecimal, it would fit into one request"
    assert new.ringfort("backup", "restore", backup, "--buckets-and-keys")["problems"] == []
    restored = new.ringfort("policy", "list")
    assert len(restored) == POLICIES
    assert restored == old.ringfort("policy", "list")
