"""The SDKs of other languages, as their users have them: each program does all checks, and each check is a test case here."""

import functools
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from harness.clients import empty_bucket
from harness.cluster import REGION
from harness.names import fresh_name

HERE = Path(__file__).resolve().parent

# Each folder: what it needs, and how it is built.
FOLDERS = {
    "go": ({"go": "Go 1.27 or newer"}, "go build -o checks ."),
    "javascript": ({"node": "Node.js 26 or newer", "npm": "npm"}, "npm ci --no-audit --no-fund"),
    "java": ({"javac": "a JDK, 25 or newer", "mvn": "Maven 3.10 or newer"}, "mvn -q -B validate dependency:copy-dependencies"),
}
# Each SDK: its folder, and how its checks are run.
SDKS = {
    "go-aws": ("go", "./checks aws"),
    "go-minio": ("go", "./checks minio"),
    "javascript": ("javascript", "node checks.js"),
    "java": ("java", "java -cp target/dependency/* Checks.java"),
}

CHECKS = (
    "buckets", "objects", "odd_keys", "metadata", "ranges", "list", "delete_many", "copy", "upload", "unknown_length",
    "file", "abort", "conditions", "default_checksum", "chosen_checksums", "presigned", "behind_tls", "errors", "bad_policy",
    "annotations",
)  # fmt: skip

# Each is escaped by some SDK, its HTTP client or its XML in another way than by others.
ODD_KEYS = (
    "a b", "a+b", "100%", "%41%2F", "ä/日本語", "a//b", "/first", "last/", "./a/../b", "q?x=1&y=#z", "<&>\"'",
    "*(!)~;:@=$,[]{}|\\^`",
)  # fmt: skip


def run(command, folder, env=None):
    done = subprocess.run(command.split(), cwd=folder, env=env, capture_output=True, text=True, timeout=800)
    return done.returncode, done.stdout, done.stderr[-4000:]


@pytest.fixture(scope="module")
def build(tmp_path_factory):
    """Builds a folder once, in a copy: nothing is left in the checkout, and downloads stay in the tools' own caches."""

    @functools.cache
    def once(name):
        tools, command = FOLDERS[name]
        missing = [what for tool, what in tools.items() if shutil.which(tool) is None]
        if missing:
            return None, f"install {' and '.join(missing)}"
        folder = tmp_path_factory.mktemp("sdks") / name
        shutil.copytree(HERE / name, folder)
        code, out, errors = run(command, folder)
        return folder, f"{command}: {out[-4000:]}{errors}" if code else None

    return once


@pytest.fixture(scope="module", params=SDKS)
def outcomes(request, cluster, s3, build):
    """What one SDK's program said of each check, and its last errors."""
    name, command = SDKS[request.param]
    folder, problem = build(name)
    if folder is None:
        pytest.skip(problem)
    assert problem is None, problem
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    env = {
        # Java reads its environment by the locale.
        "LC_ALL": "C.UTF-8",
        **{k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "LC_"))},
        "AWS_ENDPOINT_URL": cluster.endpoints[0],
        "AWS_ACCESS_KEY_ID": cluster.keys.access_key,
        "AWS_SECRET_ACCESS_KEY": cluster.keys.secret_key,
        "AWS_REGION": REGION,
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "CHECK_BUCKET": bucket,
        "CHECK_KEYS": "\n".join(ODD_KEYS),
    }
    _, out, errors = run(command, folder, env)
    yield dict(line.split(" ", 1) for line in out.splitlines() if " " in line), errors
    empty_bucket(s3, bucket)


@pytest.mark.parametrize("check", CHECKS)
def test_sdk(outcomes, check):
    said, errors = outcomes
    assert check in said, f"the program ended before: {errors}"
    assert said[check] == "ok", said[check]
