"""Who deleted this object, can I delete this key, and what will fail soon: asked of one process, answered for all."""

import subprocess

import pytest
from botocore.exceptions import ClientError
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Cluster, Keys
from harness.names import fresh_name
from harness.process import wait_until


@pytest.fixture(scope="module")
def cluster():
    made = Cluster(nodes=3, gateways=2).start()
    yield made
    made.stop()


@pytest.fixture
def bucket(cluster):
    name = fresh_name()
    s3_client(cluster.endpoints[0], cluster.keys).create_bucket(Bucket=name)
    return name


def new_key(cluster, name, *more):
    made = cluster.admin("key", "create", "--name", name, *more)
    return Keys(made["access_key"], made["secret_key"])


def findings(cluster):
    return {it["code"]: it for it in cluster.admin("doctor", codes=(0, 1))["findings"]}


def audit_list(cluster, *words, silent_count=0):
    """The answer of all processes that run. On a crowded machine, one of them can be late."""

    def ask():
        answer = cluster.admin("audit", "list", *words)
        return len(answer["silent"]) == silent_count and answer

    return wait_until(ask, "an answer from each process that runs", 60)


def audit_lines(process, marker):
    return [line for line in process.log_with(marker).splitlines() if marker in line]


def test_each_process_says_who_deleted_and_only_what_was_there(cluster, bucket):
    ann, bob = (s3_client(endpoint, new_key(cluster, name)) for endpoint, name in zip(cluster.endpoints, ("ann", "bob"), strict=True))
    for key in ("a/1", "a/2", "b"):
        ann.put_object(Bucket=bucket, Key=key)
    ann.delete_object(Bucket=bucket, Key="a/1")
    ann.delete_object(Bucket=bucket, Key="a/never")
    bob.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in ("a/1", "a/2", "b")]})

    answer = audit_list(cluster, "--deleted", f"{bucket}/a/")
    assert "feed is off" in answer["coverage"]
    assert {(it["user"], it["account"], it["what"], it["value"]) for it in answer["entries"]} == {
        ("ann", "root", f"{bucket}/a/1", "deleted"),
        ("bob", "root", f"{bucket}/a/2", "deleted"),
    }
    [line] = audit_lines(cluster.gateways[1], 'key="a/1"')
    assert all(field in line for field in ('user="bob"', 'account="root"', 'effect="did not exist"'))

    user = fresh_name()
    iam_client(cluster.endpoints[1], new_key(cluster, "boss", "--role", "admin")).create_user(UserName=user)
    assert ("boss", f"user/{user}") in {(it["user"], it["what"]) for it in audit_list(cluster)["entries"]}


def test_the_feed_outlasts_a_gateway_and_silent_processes_are_named(cluster, bucket):
    cluster.admin("bucket", "feed", "enable", bucket)
    keys = new_key(cluster, "carol")
    for endpoint, key in zip(cluster.endpoints, ("remembered", "forgotten"), strict=True):
        s3_client(endpoint, keys).put_object(Bucket=bucket, Key=key)
        s3_client(endpoint, keys).delete_object(Bucket=bucket, Key=key)
    now_ms = cluster.status()["at_ms"]
    wait_until(lambda: (cluster.admin("bucket", "feed", "show", bucket)["published_before_ms"] or 0) > now_ms, "both events", 60, 1)
    cluster.gateways[1].kill()
    cluster.nodes[2].kill()

    answer = audit_list(cluster, "--deleted", f"{bucket}/", silent_count=2)
    assert sorted(name.split("-")[0] for name in answer["silent"]) == ["gateway", "n3"]
    assert "Incomplete" in answer["coverage"]
    assert sorted((it["what"], it["user"], it["action"]) for it in answer["entries"]) == [
        (f"{bucket}/forgotten", "carol", "s3:ObjectRemoved:Delete"),
        (f"{bucket}/remembered", "carol", "DeleteObject"),
    ]
    cluster.ensure_all_running()


def test_a_keys_use_outlasts_its_gateway_and_a_wrong_secret_is_no_use(cluster):
    used, of_api, idle = (new_key(cluster, name, "--role", "admin") for name in ("used", "of-api", "idle"))
    at = ["--admin-endpoint", f"http://{cluster.gateway_admin[0]}", "--admin-token", f"{of_api.access_key}:{of_api.secret_key}"]
    cluster.run("key", "list", "--json", *at)
    assert error_of(s3_client(cluster.endpoints[0], Keys(idle.access_key, "wrong")).list_buckets) == (403, "SignatureDoesNotMatch")
    s3_client(cluster.endpoints[0], used).list_buckets()
    wait_until(lambda: cluster.admin("key", "show", used.access_key)["last_used_ms"], "the gateway's record", 60, 1)
    cluster.gateways[0].kill()
    cluster.restart(cluster.gateways[0])

    shown = {key: cluster.admin("key", "show", key.access_key) for key in (used, of_api, idle)}
    assert shown[used]["last_used_ms"] and shown[of_api]["last_used_ms"]
    assert shown[idle]["last_used_ms"] is None and shown[idle]["unused_since_ms"] >= shown[idle]["created_ms"]


@pytest.mark.long
def test_doctor_reports_what_quotas_and_expiries_refuse_at_any_gateway(cluster, bucket):
    cluster.admin("account", "create", "team")
    cluster.admin("account", "quota", "team", "--objects", "0")
    cluster.admin("bucket", "quota", bucket, "--objects", "1")
    s3, team = (s3_client(cluster.endpoints[1], keys) for keys in (cluster.keys, new_key(cluster, "app", "--owner", "team")))
    team.create_bucket(Bucket="of-team")
    s3.put_object(Bucket=bucket, Key="1")
    wait_until(lambda: bucket in findings(cluster).get("quota-nearly-full", {}).get("what", ""), "a warning", 60, 1)
    assert not findings(cluster)["quota-nearly-full"]["is_problem"]

    assert error_of(s3.put_object, Bucket=bucket, Key="2")[1] == error_of(team.put_object, Bucket="of-team", Key="1")[1] == "QuotaExceeded"
    brief = new_key(cluster, "brief", "--expires-in", "2s")

    def refusal(call):
        try:
            call()
        except ClientError as error:
            return error.response["Error"]

    error = wait_until(lambda: refusal(s3_client(cluster.endpoints[1], brief).list_buckets), "the key's end", 60)
    assert error["Code"] == "InvalidAccessKeyId" and "has expired" in error["Message"]
    assert "has expired" in refusal(iam_client(cluster.endpoints[1], brief).list_users)["Message"]
    assert "status=403" in audit_lines(cluster.gateways[1], f'claimed_key_id="{brief.access_key}"')[0]

    wait_until(lambda: "key-expired" in findings(cluster), "the gateway's record", 60, 2)
    found = findings(cluster)
    assert brief.access_key in found["key-expired"]["what"] and not found["key-expired"]["is_problem"]
    assert found["quota-exceeded"]["is_problem"] and all(name in found["quota-exceeded"]["what"] for name in (bucket, "Account team"))
    # Neither another limit nor a lower one ends the refusals.
    cluster.admin("account", "quota", "team", "--objects", "0", "--bytes", "1GiB")
    cluster.admin("bucket", "quota", bucket, "--objects", "0")
    assert all(name in findings(cluster)["quota-exceeded"]["what"] for name in (bucket, "Account team"))
    cluster.admin("bucket", "quota", bucket, "--objects", "10")
    cluster.admin("account", "quota", "team", "--objects", "10")
    assert not any(code.startswith("quota") for code in findings(cluster))


@pytest.mark.long
def test_status_waits_until_a_restarted_node_has_caught_up(cluster, bucket):
    cluster.nodes[2].terminate()
    s3_client(cluster.endpoints[0], cluster.keys).put_object(Bucket=bucket, Key="missed", Body=b"x")
    at = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]
    with subprocess.Popen([cluster.binary, "status", "--wait", *at], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
        try:
            assert "replica" in waiting.stderr.readline()
            cluster.restart(cluster.nodes[2])
            output, _ = waiting.communicate(timeout=600)
        finally:
            waiting.kill()
    assert waiting.returncode == 0 and "3 of 3 nodes answer" in output
    assert cluster.admin("status", "--wait")["replication"]["is_whole"]
