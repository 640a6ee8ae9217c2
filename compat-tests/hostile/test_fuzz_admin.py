"""Mutations of each document that the admin API reads: none may end in a panic or an internal error."""

import json

import pytest
from harness.clients import s3_client
from harness.fetch import fetch
from harness.fuzz import RUNS, dice_for, mutated_bytes, mutated_json


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


READ = policy(Action="s3:GetObject", Resource="*")
TRUST = policy(Action="sts:AssumeRole", Principal={"AWS": "*"})
DOCUMENTS = {
    "POST keys": {"name": "k", "role": "read-only", "buckets": ["fuzz"], "owner": "root", "new_account": False, "expires_ms": 2**42},
    "PUT keys/NONE": {"is_active": True},
    "POST identities/root": {"change": "set-policy", "name": "p", "document": READ},
    "POST roles/root": {"account": "root", "name": "r", "description": "d", "session_max_s": 3600, "trust": TRUST},
    "POST buckets/fuzz/policy/explain": {"action": "s3:GetObject", "key": "k", "conditions": [["aws:SourceIp", "127.0.0.1"]]},
    "POST buckets/fuzz/lifecycle/preview": {"place": None},
    "PUT buckets/fuzz/quota": {"objects": 5, "bytes": 5000},
    "PUT buckets/fuzz/limit": {"requests": 5, "bytes": 5_000_000},
    "POST backup/objects/fuzz": {"after": "k"},
    "POST backup/restore": {"registers": [{"name": "bucket/b", "ballot": "0", "record": "0100"}]},
    "POST backup/restore-tiered": {"bucket": "fuzz", "owner": "root", "keys": [{"key": "k", "states": ["0100"]}]},
    "POST tiers/GLACIER": {"action": "sweep"},
    "POST tokens": {"role": "node", "valid_for_s": 600},
    "POST tokens/revoked": {"token": "none"},
    "POST layout/plan": {"changes": [{"zone": {"node": "n2", "zone": "z"}}, {"replicas": {"count": 1}}], "node_bytes_per_s": 9},
    "POST recovery/plan": {"give_up": ["n3"], "control": ["n1"]},
    "POST jobs/release": {"era": 0, "up_to": 5, "place": "00000000"},
    "POST scrub": {"node": "n1", "rate_mib": 5, "is_mending": True},
}


@pytest.fixture(scope="module")
def target(own_cluster):
    s3_client(own_cluster.endpoints[0], own_cluster.keys).create_bucket(Bucket="fuzz")
    return own_cluster


@pytest.mark.parametrize("route", DOCUMENTS)
def test_fuzz_admin_documents(target, route):
    method, path = route.split()
    headers = {"Authorization": f"Bearer {target.admin_token}", "Content-Type": "application/json"}
    dice = dice_for(route)
    for _ in range(RUNS):
        body = json.dumps(mutated_json(DOCUMENTS[route], dice)).encode()
        if dice.random() < 0.2:
            body = mutated_bytes(body, dice)
        status, answer, _ = fetch(method, f"http://{target.node_admin[0]}/admin/v1/{path}", body, headers)
        assert status not in (401, 405, 500), (body, answer)
        assert status == 204 or isinstance(json.loads(answer), (dict, list))
