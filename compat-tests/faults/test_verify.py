"""`ringfort verify` names the versions that cannot be read."""

import json
import subprocess

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.process import wait_until
from harness.segments import Disk

CLASS = "REDUCED_REDUNDANCY"


@pytest.fixture
def one_node():
    made = Cluster(nodes=1, gateways=1, replicas=1).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def verify(cluster, *args, code):
    return command(cluster, "verify", *args, code=code)


def command(cluster, *args, code, token=None):
    argv = [cluster.binary, *args, "--admin-endpoint", f"http://{cluster.node_admin[0]}"]
    env = {**cluster.env, "RINGFORT_ADMIN_TOKEN": token or cluster.admin_token}
    done = subprocess.run(argv, check=False, capture_output=True, text=True, timeout=600, env=env)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def damage(record):
    with open(record.path, "r+b") as file:
        file.seek(record.end - 1)
        file.write(bytes([record.payload()[-1] ^ 1]))


def test_versions_without_an_intact_copy_are_named(one_node):
    changed = one_node.admin("layout", "apply", "--yes", "--wait", "--class", f"{CLASS}:replicas=1")
    assert one_node.admin("layout", "apply", "--wait")["version"] >= changed["version"]
    s3 = s3_client(one_node.endpoints[0], one_node.keys)
    s3.create_bucket(Bucket="kept")
    s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
    upload = {"Bucket": "kept", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a" * 1_000)["ETag"]}
    damaged = {
        "parts": s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})["VersionId"],
        "in a class": s3.put_object(Bucket="kept", Key="in a class", Body=b"a" * 200_000, StorageClass=CLASS)["VersionId"],
    }
    their_chunks = Disk(one_node.folder / "n1" / "disk1").chunks().values()
    s3.put_object(Bucket="kept", Key="parts", Body=b"b" * 200_000)
    clean = json.loads(verify(one_node, "--objects", "--json", code=0).stdout)
    nothing = {"unreadable": [], "unchecked": [], "parity_samples": 0, "wrong_parity": []}
    assert clean == {"versions": 3, "bytes_read": 401_000, "is_complete": True, **nothing}
    assert "versions checked: 3" in verify(one_node, "--wait", code=0).stdout

    for chunk in their_chunks:
        damage(chunk)
    both = verify(one_node, "--wait", "--json", code=1)
    assert [disk["rotten_chunks"] for disk in json.loads(both.stdout)] == [2]
    assert all(f"s3://kept/{key} (version {version})" in both.stderr for key, version in damaged.items()), both.stderr
    found = json.loads(verify(one_node, "--objects", "--bucket", "kept", "--json", code=1).stdout)
    assert {it["key"]: it["version_id"] for it in found["unreadable"]} == damaged

    # The damage is remembered until it is accepted, and only those who may see its names do.
    def logged():
        return json.loads(command(one_node, "damage", "list", "--json", code=1).stdout)["versions"]

    wait_until(lambda: {it["key"]: it["version_id"] for it in logged() if it["cause"] == "body_lost"} == damaged, "both losses", 60)
    assert "s3://kept/in a class" in command(one_node, "doctor", code=1).stdout
    reader = "{access_key}:{secret_key}".format(**one_node.admin("operator", "add", "reader", "--read-only"))
    for args, code in [(["doctor"], 1), (["status"], 0), (["damage", "list"], 1)]:
        assert "in a class" not in command(one_node, *args, "--json", code=code, token=reader).stdout
    accept = ("damage", "accept", "--bucket", "kept")
    of_one, of_both = (
        json.loads(command(one_node, *accept, *more, "--dry-run", "--json", code=0).stdout)["preview"]
        for more in (["--key", "in a class"], [])
    )
    assert "outdated" in command(one_node, *accept, "--preview", of_one, code=1).stderr
    assert "accepted as lost: 2" in command(one_node, *accept, "--preview", of_both, code=0).stdout
    command(one_node, "damage", "check", code=0)

    assert "NoSuchBucket" in verify(one_node, "--objects", "--bucket", "absent", code=1).stderr
    verify(one_node, "--bucket", "kept", code=2)

    # A version that is not named can be read, even if the body in its key's own row is lost.
    older = s3.put_object(Bucket="kept", Key="small", Body=b"older")["VersionId"]
    newest = s3.put_object(Bucket="kept", Key="small", Body=b"c" * 3_000)["VersionId"]
    assert s3.get_object(Bucket="kept", Key="small", VersionId=newest)["Body"].read() == b"c" * 3_000
    (row,) = [row for row in Disk(one_node.folder / "n1" / "disk1").rows().values() if row.body() == b"c" * 3_000]
    damage(row)
    assert s3.get_object(Bucket="kept", Key="small", VersionId=older)["Body"].read() == b"older"
