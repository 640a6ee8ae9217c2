"""What `unsafe-recover --restored` tells an operator, before and after the merge."""

import json
import os
import shlex
from pathlib import Path

import pytest
from harness.cluster import http_status
from harness.process import wait_until
from test_restore import check, copy, filled_cluster, put_back, ringfort

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


@pytest.mark.long
def test_a_key_that_was_perhaps_deleted_waits_for_the_printed_command(tmp_path: Path) -> None:
    with filled_cluster(tmp_path, 3, RINGFORT_GC_INTERVAL="1s", RINGFORT_TOMBSTONE_AGE="1s") as (cluster, s3):
        at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
        key = cluster.admin("key", "create", "--name", "old", "--role", "read-only")["access_key_id"]
        cluster.wait_converged()
        first, *others = cluster.nodes
        first.terminate()
        copy(tmp_path / first.name, tmp_path / "backup" / first.name)
        cluster.restart(first)
        s3.delete_object(Bucket="data", Key="old/4")
        cluster.admin("key", "delete", key)
        wait_until(lambda: sum(cluster.metric(it, "ringfort_gc_rows_dropped_total") for it in cluster.nodes) >= 2, "collection", 60)
        for node in others:
            node.terminate()
            copy(tmp_path / node.name, tmp_path / "backup" / node.name)
        put_back(cluster, "--atomic")
        for node in cluster.nodes:
            node.start()
        wait_until(lambda: http_status(f"{at[1]}/admin/v1/status") == 401, "the admin API", 60)

        def plan() -> dict:
            return cluster.admin("unsafe-recover", "--restored", "--dry-run")

        wait_until(lambda: not plan()["obstacles"], "all disks", 60)
        before = plan()["restore"]
        assert (len(before["copies"]), before["incomplete"]) == (3, 0)
        print(ringfort("doctor", *at, code=1), ringfort("unsafe-recover", "--restored", *at, code=2))
        print(ringfort("unsafe-recover", "--restored", "--confirm", cluster.cluster_id, *at))
        cluster.ensure_all_running()
        wait_until(cluster.is_whole, "all replicas", 60)
        check(s3)

        assert "perhaps deleted" in ringfort("doctor", *at)
        assert plan()["restore"]["perhaps_deleted"] == ["s3://data/old/4"]
        assert key not in json.dumps(cluster.admin("key", "list"))
        listed = ringfort("unsafe-recover", "--restored", *at)
        print(listed, ringfort(*shlex.split(listed.split("To keep it: ringfort ")[1]), *at))
        assert key in json.dumps(cluster.admin("key", "list"))
        assert plan()["restore"]["unconfirmed"] == []
