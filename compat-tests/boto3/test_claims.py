"""What the admin API claims, beside what S3 then does. The console and the command line only print these answers."""

import json
import os
import random
import re
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.fetch import fetch
from harness.imports import running_target
from harness.process import wait_until

pytestmark = pytest.mark.skipif("RINGFORT_ENDPOINTS" in os.environ, reason="needs the admin API")

KEYS = ["photos/a", "photos/secret/b", "photos-private/c", "d.key", "by-acl"]
PATTERNS = ["/*", "/photos/*", "/photos*", "/photos/secret/*", "/*.key", "/?.key", "//photos/*", "/${aws:username}/*"]
ACTIONS = ["s3:GetObject", "s3:GetObject", "s3:Get*", "s3:*", ["s3:GetObject", "s3:ListBucket"], ["s3:PutObject", "s3:DeleteObject"]]
CONDITIONS = [
    {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}},
    {"StringEquals": {"aws:Referer": "friend"}},
    {"Bool": {"aws:SecureTransport": "false"}},
    {"StringEquals": {"aws:PrincipalType": "Anonymous"}},
    {"StringEquals": {"aws:PrincipalAccount": "root"}},
]
# The conditions that a stranger on this machine fulfils, as the API words them.
FULFILLED = {"aws:SourceIp IpAddress 127.0.0.0/8", "aws:SecureTransport Bool false", "aws:PrincipalType StringEquals Anonymous"}
BLOCKS = ["BlockPublicAcls", "IgnorePublicAcls", "RestrictPublicBuckets"]


def call(cluster, route, expect=200, signer=None, **body):
    method, path = route.split()
    token = f"{signer['access_key']}:{signer['secret_key']}" if signer else cluster.admin_token
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    status, data, _ = fetch(method, f"http://{cluster.gateway_admin[0]}/admin/v1/{path}", json.dumps(body) if body else None, headers)
    assert status == expect, (route, data)
    return json.loads(data)


def claims_of(store, kind):
    return [it for it in store.ringfort("doctor", codes=(0, 1))["claims"] if it["kind"] == kind]


def policy_of(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def reading(bucket, pattern="/*", **more):
    return {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}{pattern}", **more}


def draw_statement(draw, bucket):
    arn = f"arn:aws:s3:::{bucket}"
    statement = {
        "Effect": draw.choice(["Allow", "Allow", "Deny"]),
        "Principal": draw.choice(["*", "*", "*", {"AWS": "*"}, {"AWS": "arn:aws:iam::root:root"}]),
        "Action": draw.choice(ACTIONS),
    }
    resources = [arn + it for it in draw.sample(PATTERNS, draw.randint(1, 2))]
    if draw.random() < 0.15:
        statement["NotResource"] = [it for it in resources if "$" not in it] or [arn + "/photos/*"]
    else:
        statement["Resource"] = resources + draw.choice([[], [arn]])
    if draw.random() < 0.4:
        statement["Condition"] = draw.choice(CONDITIONS)
    return statement


def predict(access, action, resource, facts):
    """Reads the answer as a person would: some grant covers the request, and no denial does."""

    def covers(rule):
        patterns = rule["resource"].removeprefix("anything but ")
        is_named = any(fnmatchcase(resource, it) for it in patterns.split(" and "))
        return action in rule["actions"] and is_named == (patterns == rule["resource"]) and facts.issuperset(rule["conditions"])

    return {rule["is_denial"] for rule in access["rules"] if covers(rule)} == {False}


def draw_bucket(draw, s3, bucket):
    """Sets ACLs and the block, and returns a policy to set. It comes last, because it may deny the owner's requests too."""
    for key in KEYS:
        s3.put_object(Bucket=bucket, Key=key, Body=b"x", ACL="public-read" if key == "by-acl" else "private")
    if draw.random() < 0.5:
        s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]})
    else:
        s3.put_bucket_acl(Bucket=bucket, ACL=draw.choice(["private", "private", "public-read", "public-read-write", "authenticated-read"]))
    block = {name: draw.random() < 0.25 for name in BLOCKS}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    document = policy_of(*(draw_statement(draw, bucket) for _ in range(draw.randint(1, 4))))
    return document, block


@pytest.mark.parametrize("seeds", [range(40), range(140)], ids=["few", "many"])
def test_the_statement_about_public_access_agrees_with_what_a_stranger_gets(cluster, s3, make_bucket, seeds):
    summaries, outcomes = set(), set()
    for seed in seeds:
        bucket = make_bucket(ObjectOwnership="ObjectWriter")
        document, block = draw_bucket(random.Random(seed), s3, bucket)
        preview = call(cluster, "POST policy/validate", kind="bucket", bucket=bucket, document=document)
        if not preview["errors"]:
            s3.put_bucket_policy(Bucket=bucket, Policy=document)
        info = call(cluster, f"GET buckets/{bucket}")
        access, case = info["public_access"], (seed, document, block, info)
        assert preview["errors"] or preview["public_access"] == access, case
        assert not access["rules"] or "public" in info["traits"], case
        summaries.add(access["summary"])

        reads = [("GET", "GetObject", f"/{key}") for key in KEYS] + [("GET", "ListBucket", "")]
        writes = [(*request, key) for key in ("/photos/new", "/new") for request in (("PUT", "PutObject"), ("DELETE", "DeleteObject"))]
        for referer in ("friend", "other"):
            facts = FULFILLED | {f"aws:Referer StringEquals {referer}"}
            for method, action, path in reads + writes:
                status = fetch(method, f"{cluster.endpoints[0]}/{bucket}{path}", b"" if method == "PUT" else None, {"referer": referer})[0]
                assert status in (200, 204, 403), (case, method, path, status)
                expected = predict(access, action, f"arn:aws:s3:::{bucket}{path}", facts)
                is_by_own_acl = path == "/by-acl" and access["honours_acls"]
                assert (status != 403) == expected or (is_by_own_acl and status == 200), (case, method, path, referer, status)
                assert status == 403 or access["summary"] != "This bucket is private", (case, method, path)
                outcomes.add((action, status != 403))
        s3.delete_bucket_policy(Bucket=bucket)
    assert len(summaries) == 4 and len(outcomes) == 8, (summaries, outcomes)


def test_a_preview_names_the_folder_the_condition_and_the_block(cluster, s3, bucket):
    def preview(*statements):
        return call(cluster, "POST policy/validate", kind="bucket", bucket=bucket, document=policy_of(*statements))["public_access"]

    assert [it["sentence"] for it in preview(reading(bucket, "/photos/*"))["rules"]] == [f"Anyone can download: {bucket}/photos/*"]
    [rule] = preview(reading(bucket, "/*") | {"Action": ["s3:GetObjectVersion", "s3:DeleteObjectVersion"]})["rules"]
    assert rule["sentence"] == f"Anyone can download versions, delete versions for good: {bucket}/*"
    assert preview(reading(bucket, "/photos/*"), reading(bucket, Effect="Deny"))["summary"] == "This bucket is private"

    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(reading(bucket, Condition=CONDITIONS[1])))
    access = cluster.admin("bucket", "show", bucket)["public_access"]
    assert access["summary"] == "This bucket is public under conditions"
    assert access["rules"][0]["sentence"].endswith(", if aws:SourceIp IpAddress 10.0.0.0/8")

    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    blocked = preview(reading(bucket))
    assert blocked["rules"] == [] and "RestrictPublicBuckets" in blocked["blocked_by"]


def test_only_readers_of_the_policy_learn_what_is_public(cluster, s3, bucket):
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(reading(bucket)))
    cluster.admin("account", "create", f"a-{bucket}")
    stranger = call(cluster, "POST keys", 201, role="admin", owner=f"a-{bucket}")
    asked = {"kind": "bucket", "bucket": bucket, "document": policy_of(reading(bucket))}
    assert call(cluster, "POST policy/validate", signer=stranger, **asked)["public_access"] is None


def test_an_explanation_refuses_impossible_requests_and_knows_disabled_keys(cluster, bucket):
    explain = f"POST buckets/{bucket}/policy/explain"
    for asked in ({"action": "s3:GetObject"}, {"action": "s3:ListBucket", "key": "a"}):
        assert "needs a key" in str(call(cluster, explain, 400, **asked))

    key = call(cluster, "POST keys", 201, role="read-only", name=bucket)
    asked = {"action": "s3:ListBucket", "access_key": key["access_key"]}
    assert call(cluster, explain, **asked)["is_allowed"]
    call(cluster, f"PUT keys/{key['access_key']}", is_active=False)
    told = call(cluster, explain, **asked)
    assert not told["is_allowed"] and told["reason"].startswith("the access key is disabled")
    assert error_of(s3_client(cluster.endpoints[0], Keys(key["access_key"], key["secret_key"])).list_objects_v2, Bucket=bucket)[0] == 403


def test_an_explanation_names_the_kind_and_the_end_of_a_lock(cluster, s3, make_bucket):
    bucket = make_bucket(ObjectLockEnabledForBucket=True)
    end = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)

    def explain(*conditions):
        asked = ("--action", "s3:DeleteObjectVersion", "--access-key", cluster.keys.access_key, *conditions)
        return cluster.admin("policy", "explain", f"{bucket}/a", *asked)

    for lock, reason in (
        ({"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": end}, f"locked in GOVERNANCE mode until {end:%Y-%m-%dT%H:%M:%SZ}"),
        ({"ObjectLockLegalHoldStatus": "ON"}, "under a legal hold"),
        ({}, None),
    ):
        version = {"Bucket": bucket, "Key": "a", "VersionId": s3.put_object(Bucket=bucket, Key="a", Body=b"x", **lock)["VersionId"]}
        told = explain("--condition", f"s3:versionid={version['VersionId']}")
        assert told["is_allowed"] == (reason is None)
        if reason:
            assert reason in told["reason"] and error_of(s3.delete_object, **version)[0] == 403
        s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
        s3.delete_object(**version, BypassGovernanceRetention=True)
    assert explain()["depends_on"] == ["s3:versionid"]


def test_a_disabled_user_and_the_quota_of_an_account_show(cluster, bucket):
    account, name = f"b-{bucket}", f"{bucket}-b"
    cluster.admin("account", "create", account)
    cluster.admin("user", "create", "ann", "--account", account)
    key = call(cluster, "POST keys", 201, role="by-policy", owner=account, user="ann")["access_key"]
    for verb in ("disable", "enable"):
        cluster.admin("user", verb, "ann", "--account", account)
        assert [it["is_user_disabled"] for it in call(cluster, "GET keys")["keys"] if it["access_key"] == key] == [verb == "disable"]

    cluster.admin("bucket", "create", name, "--owner", account)
    call(cluster, f"PUT accounts/{account}/quota", bytes=10**12)
    assert cluster.admin("bucket", "show", name)["account_quota"] == {"bytes": 10**12, "objects": None}
    cluster.admin("bucket", "delete", name)


def test_a_restored_object_has_the_same_content(cluster, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    first = s3.put_object(Bucket=bucket, Key="a", Body=b"good")["VersionId"]
    cluster.admin("snapshot", "create", bucket, "one", "--wait")
    s3.put_object(Bucket=bucket, Key="a", Body=b"evil")
    assert [it["kind"] for it in call(cluster, f"GET buckets/{bucket}/diff?from=one")["changes"]] == ["changed"]
    s3.copy_object(Bucket=bucket, Key="a", CopySource={"Bucket": bucket, "Key": "a", "VersionId": first})
    [change] = call(cluster, f"GET buckets/{bucket}/diff?from=one")["changes"]
    assert change["from"]["etag"] == change["to"]["etag"]
    cluster.admin("snapshot", "delete", bucket, "one")


def test_a_copy_names_its_filters_and_has_one_source_for_each_key(tmp_path):
    with running_target(tmp_path / "main") as store, running_target(tmp_path / "other") as other:
        secret = tmp_path / "secret"
        secret.write_text(other.keys().secret_key)
        key = ("--remote-access-key", other.keys().access_key, "--remote-secret-key-file", secret)
        store.ringfort("remote", "create", "dr", f"http://{other.endpoint}", *key)
        for bucket in ("one", "two"):
            store.s3().create_bucket(Bucket=bucket)
        for prefix in ("a/", "b/"):
            store.ringfort("replication", "create", "one", "--to", "dr/copy", "--prefix", prefix)
        [link] = store.ringfort("replication", "show", "one", "--wait")["links"]
        assert link["rules"] == ['objects under "a/"', 'objects under "b/"'] and not link["needs_action"]
        assert re.search('has arrived.*; this covers only objects under "a/", and objects under "b/"$', link["summary"])

        for prefix in ("", "a/", "b/deeper/"):
            refused = store.run("replication", "create", "two", "--to", "dr/copy", *(("--prefix", prefix) if prefix else ()))
            assert refused.returncode != 0 and "the bucket one is replicated there already" in refused.stderr + refused.stdout
        store.ringfort("replication", "create", "two", "--to", "dr/copy", "--prefix", "c/")

        s3 = store.s3()
        own, taken = (s3.get_bucket_replication(Bucket=it)["ReplicationConfiguration"] for it in ("two", "one"))
        with pytest.raises(s3.exceptions.ClientError, match="the bucket one is replicated there already"):
            s3.put_bucket_replication(Bucket="two", ReplicationConfiguration=taken)
        s3.put_bucket_replication(Bucket="two", ReplicationConfiguration=own)
        assert [it["evidence"]["is_shared"] for it in store.ringfort("replication", "list")["links"]] == [False, False]

        assert "invalid bucket name" in store.run("replication", "create", "two", "--to", "dr/Bad_Name").stderr

        def change_link(**body):
            key = store.keys()
            headers = {"authorization": f"Bearer {key.access_key}:{key.secret_key}", "content-type": "application/json"}
            return fetch("POST", f"http://{store.admin}/admin/v1/replication/one", json.dumps(body), headers)[0]

        assert [change_link(action=it, rule='objects under "b/"') for it in ("repair", "remove", "remove")] == [400, 200, 404]
        assert [it["rules"] for it in store.ringfort("replication", "show", "one")["links"]] == [['objects under "a/"']]

        version = store.s3().put_object(Bucket="one", Key="a/lost")["VersionId"]
        store.ringfort("replication", "show", "one", "--wait")
        other.s3().delete_object(Bucket="copy", Key="a/lost", VersionId=version)
        assert store.run("replication", "compare", "one").returncode != 0
        [claim] = [it for it in claims_of(store, "remote_copy") if "one" in it["subject"].split()]
        assert claim["state"] == "broken", claim

        store.s3().create_bucket(Bucket="late")
        store.s3().put_object(Bucket="late", Key="skipped")
        store.ringfort("replication", "create", "late", "--to", "dr", "--skip-existing")
        store.s3().put_object(Bucket="late", Key="sent")
        store.ringfort("replication", "show", "late", "--wait")
        [compared] = store.ringfort("replication", "compare", "late")["comparisons"]
        assert compared["keys"] == 1 and compared["rules"][0].startswith("objects written since")


def test_objects_that_no_pass_has_read_are_not_called_intact(tmp_path):
    with running_target(tmp_path / "store") as store:
        wait_until(lambda: "none at the last pass" in str(claims_of(store, "readable")), "a pass over the empty store", 120, 0.5)
        s3 = store.s3()
        s3.create_bucket(Bucket="new")
        for number in range(50):
            s3.put_object(Bucket="new", Key=str(number), Body=b"x")
        [claim] = claims_of(store, "readable")
        assert claim["state"] == "unknown" and "not been checked yet" in claim["evidence"], claim
