"""The `ringfort` command: profiles, disabling a user, and deleting a bucket."""

import json
import os
import subprocess

import pytest
from botocore.config import Config
from harness.clients import client_of, error_of, s3_client
from harness.cluster import REGION
from harness.names import fresh_name


def policy(**statement):
    return json.dumps({"Statement": {"Effect": "Allow", **statement}})


def client(service, endpoint, access_key, secret_key, token=None):
    return client_of(
        service, endpoint_url=endpoint, region_name=REGION, config=Config(proxies={}),
        aws_access_key_id=access_key, aws_secret_access_key=secret_key, aws_session_token=token,
    )  # fmt: skip


@pytest.fixture
def ringfort(cluster, is_external, tmp_path):
    """Runs a command as somebody whose default profile names the cluster."""
    if is_external:
        pytest.skip("needs the admin API")

    def run(line, code=0, **variables):
        env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), **variables}
        done = subprocess.run([cluster.binary, *line.split()], capture_output=True, text=True, env=env, cwd=tmp_path)
        assert done.returncode == code, done.stderr
        assert cluster.admin_token not in done.stdout + done.stderr
        return json.loads(done.stdout) if "--json" in line else done.stdout + done.stderr

    run(f"profile create --admin-endpoint http://{cluster.node_admin[0]}", RINGFORT_ADMIN_TOKEN=cluster.admin_token)
    return run


def test_a_profiles_token_goes_only_to_its_own_endpoint(cluster, ringfort):
    other = f"--admin-endpoint http://{cluster.node_admin[1]}"
    assert os.stat(ringfort("profile show --json")["file"]).st_mode & 0o777 == 0o600
    ringfort("--profile default key list", RINGFORT_ADMIN_TOKEN="of another store")
    assert "no admin token" in ringfort(f"key list {other}", 2, RINGFORT_PROFILE="default")
    for name in ("RINGFORT_PROFILE", "RINGFORT_ADMIN_ENDPOINT"):
        assert "set but empty" in ringfort("key list", 2, **{name: ""})
    assert "nothing was saved" in ringfort(f"profile create wrong {other} --admin-token wrong", 1)
    ringfort("profile delete default")
    assert ringfort("profile list --json") == {"profiles": []}


def test_a_disabled_user_loses_its_keys_and_sessions_on_every_gateway(cluster, ringfort, tmp_path):
    name = fresh_name()
    (tmp_path / "trust").write_text(policy(Principal={"AWS": "root"}, Action="sts:AssumeRole"))
    (tmp_path / "read").write_text(policy(Action="s3:ListAllMyBuckets", Resource="*"))
    role = ringfort(f"role create {name} --trust trust --policy read --json")
    ringfort(f"user create {name}")
    ringfort(f"policy attach AdministratorAccess --user {name}")
    key = ringfort(f"key create --user {name} --json")
    keys = (key["access_key"], key["secret_key"])
    sts = client("sts", cluster.endpoints[0], *keys)
    sessions = [sts.get_session_token(), sts.assume_role(RoleArn=role["arn"], RoleSessionName="monday")]
    issued = [session["Credentials"] for session in sessions]
    signers = [keys, *((it["AccessKeyId"], it["SecretAccessKey"], it["SessionToken"]) for it in issued)]
    clients = [client("s3", endpoint, *signer) for endpoint in cluster.endpoints for signer in signers]
    for s3 in clients:
        s3.list_buckets()
    ringfort(f"user disable {name}")
    assert [error_of(s3.list_buckets) for s3 in clients] == [(403, "AccessDenied")] * len(clients)
    assert ringfort(f"user show {name} --json")["is_disabled"]
    ringfort(f"user enable {name}")
    for s3 in clients:
        s3.list_buckets()
    ringfort(f"user delete {name}")
    ringfort(f"role delete {name}")


def test_only_an_empty_bucket_is_deleted(cluster, ringfort):
    name, s3 = fresh_name(), s3_client(cluster.endpoints[0], cluster.keys)
    ringfort(f"bucket create {name}")
    s3.put_object(Bucket=name, Key="a", Body=b"x")
    assert "BucketNotEmpty" in ringfort(f"bucket delete {name}", 1)
    s3.delete_object(Bucket=name, Key="a")
    assert ringfort(f"bucket delete {name} --json") == {"deleted": name}
    assert "NoSuchBucket" in ringfort(f"bucket show {name}", 1)
