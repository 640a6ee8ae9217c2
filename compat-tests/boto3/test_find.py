"""`ringfort find`, and MinIO's listing with metadata, which `mc find` uses."""

import json
import re
import subprocess

import pytest
from harness.clients import iam_client, s3_client
from harness.cluster import Keys

OBJECTS = {"open/a.jpg": (1, "red"), "open/b.jpg": (2000, "rose"), "open/c.txt": (1, "blue"), "secret/d.jpg": (1, "red")}


@pytest.fixture
def filled(s3, bucket, is_external):
    if is_external:
        pytest.skip("needs the admin API")
    for key, (size, colour) in OBJECTS.items():
        s3.put_object(Bucket=bucket, Key=key, Body=b"x" * size, Tagging=f"colour={colour}", Metadata={"made-by": colour})
    return bucket


def find(cluster, place, *flags, token=None):
    admin = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", token or cluster.admin_token]
    done = subprocess.run([cluster.binary, "find", place, *flags, *admin], env=cluster.env, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout.splitlines()


def test_every_condition_counts(cluster, filled):
    assert find(cluster, f"{filled}/open/", "--name", "*.jpg") == (0, ["open/a.jpg", "open/b.jpg"])
    assert find(cluster, filled, "--tag", "colour=r*", "--smaller", "1kB", "--newer-than", "1h") == (0, ["open/a.jpg", "secret/d.jpg"])
    assert find(cluster, filled, "--older-than", "2020-01-01") == (0, [])
    _, (line,) = find(cluster, filled, "--path", "o*", "--larger", "1", "--tag", "colour", "--json")
    assert json.loads(line)["tags"] == [["colour", "rose"]]
    assert find(cluster, filled, "--newer-than", "7")[0] == find(cluster, filled, "--name", "a/b")[0] == 2


def test_a_user_finds_only_what_it_may_read(cluster, filled):
    iam, arn = iam_client(cluster.endpoints[0], cluster.keys), f"arn:aws:s3:::{filled}"
    statements = [
        {"Action": "s3:ListBucket", "Resource": arn, "Condition": {"StringLike": {"s3:prefix": ["open/*", "secret/"]}}},
        {"Action": "s3:GetObjectTagging", "Resource": f"{arn}/open/*", "Condition": {"StringLike": {"s3:ExistingObjectTag/colour": "r*"}}},
        {"Action": "s3:GetObject", "Resource": f"{arn}/open/c.txt"},
    ]
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **it} for it in statements]}
    iam.create_user(UserName=filled)
    iam.put_user_policy(UserName=filled, PolicyName="own", PolicyDocument=json.dumps(policy))
    made = iam.create_access_key(UserName=filled)["AccessKey"]
    keys = Keys(made["AccessKeyId"], made["SecretAccessKey"])
    token = f"{keys.access_key}:{keys.secret_key}"
    assert find(cluster, filled, token=token) == (1, [])
    assert find(cluster, f"{filled}/secret/", token=token) == (0, ["secret/d.jpg"])
    assert find(cluster, f"{filled}/secret/", "--tag", "colour", token=token) == (1, [])
    assert find(cluster, f"{filled}/open/", "--tag", "colour", token=token) == (1, ["open/a.jpg", "open/b.jpg"])

    def ask_for_metadata(request, **_):
        request.url += "&metadata=true"

    user, bodies = s3_client(cluster.endpoints[0], keys), []
    user.meta.events.register("before-sign.s3", ask_for_metadata)
    user.meta.events.register("after-call.s3", lambda http_response, **_: bodies.append(http_response.text))
    user.list_objects_v2(Bucket=filled, Prefix="open/")
    assert re.findall("<UserTags>(.*?)<", bodies[0]) == ["colour=red", "colour=rose"]
    assert re.findall("<X-Amz-Meta-Made-By>(.*?)<", bodies[0]) == ["blue"]
