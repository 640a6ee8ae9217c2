"""OpenTofu or Terraform (1.10 or newer) keeps its state and its lock file in a bucket. Needs one of them."""

import json
import shutil
import subprocess

import pytest
from harness.clients import iam_client
from harness.process import PATIENCE, wait_until

PROGRAM = shutil.which("tofu") or shutil.which("terraform")
pytestmark = pytest.mark.skipif(not PROGRAM, reason="neither OpenTofu nor Terraform is installed")

# The resource is built in, so no provider is downloaded.
CONFIGURATION = """
terraform {
  backend "s3" {
    bucket                  = "BUCKET"
    key                     = "state"
    region                  = "us-east-1"
    endpoints               = { s3 = "ENDPOINT", sts = "ENDPOINT", iam = "ENDPOINT" }
    use_path_style          = true
    use_lockfile            = true
    skip_metadata_api_check = true
  }
}
resource "terraform_data" "example" { input = "hello" }
"""


def user_for(cluster, bucket):
    """The access key of a user who has only the permissions that the backend needs."""
    iam, arn = iam_client(cluster.endpoints[0], cluster.keys), f"arn:aws:s3:::{bucket}"
    statements = [
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn},
        {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"{arn}/state*"},
        {"Effect": "Allow", "Action": "s3:DeleteObject", "Resource": f"{arn}/state.tflock"},
    ]
    iam.create_user(UserName=bucket)
    iam.put_user_policy(UserName=bucket, PolicyName="state", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return iam.create_access_key(UserName=bucket)["AccessKey"]


def test_state_and_lock_file(cluster, s3, bucket, tmp_path):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    key = user_for(cluster, bucket)
    env = {
        "AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"], "HOME": str(tmp_path),
        "AWS_EC2_METADATA_DISABLED": "true", "CHECKPOINT_DISABLE": "1", "TF_CLI_ARGS": "-no-color",
    }  # fmt: skip

    def run(folder, *words, code=0):
        done = subprocess.run([PROGRAM, *words], cwd=folder, env=env, capture_output=True, text=True, timeout=120 * PATIENCE)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def keys():
        return [it["Key"] for it in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]

    # Two working directories, each with its own gateway.
    first, second = tmp_path / "first", tmp_path / "second"
    for folder, endpoint in zip((first, second), cluster.endpoints):
        folder.mkdir()
        (folder / "main.tf").write_text(CONFIGURATION.replace("BUCKET", bucket).replace("ENDPOINT", endpoint))
        run(folder, "init", "-input=false")

    # It holds the lock while it waits for approval.
    with subprocess.Popen([PROGRAM, "apply"], cwd=first, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as apply:
        wait_until(lambda: "state.tflock" in keys(), "the lock file", 120)
        assert "PreconditionFailed" in run(second, "plan", code=1)
        assert "1 added" in apply.communicate("yes\n", timeout=120 * PATIENCE)[0]
    assert keys() == ["state"]
    assert "1 destroyed" in run(second, "destroy", "-auto-approve")
    assert json.load(s3.get_object(Bucket=bucket, Key="state")["Body"])["resources"] == []
