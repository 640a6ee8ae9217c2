"""Runs the recipes of docs/guide/connect.md, with only the endpoint, the key and the bucket's name replaced."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from harness.cli import aws_binary
from harness.clients import empty_bucket
from harness.names import fresh_name
from harness.page import DOCS, blocks
from harness.peers import program

PAGE = "connect.md"


def recipe(client: str) -> str:
    """The client's recipe, as a shell script."""
    if client == "boto3":
        (code,) = re.findall(r"```python\n(.*?)```", (DOCS / PAGE).read_text(), re.S)
        return shlex.join([sys.executable, "-c", code])
    name, path = ("mc", program("mc")) if client == "mc" else ("aws", aws_binary())
    (block,) = blocks(client, PAGE)
    return f'{name}() {{ command {shlex.quote(path)} "$@"; }}\n{block}'


@pytest.mark.parametrize("client", ["aws CLI", "boto3", "mc"])
def test_recipe_stores_and_reads_an_object(client: str, cluster: Any, s3: Any, tmp_path: Path) -> None:
    (exports,) = blocks("Connect clients and applications", PAGE)
    script, bucket = f"{exports}\n{recipe(client)}", fresh_name()
    for placeholder, value in {
        "AWS_ENDPOINT_URL=http://127.0.0.1:9000": f"AWS_ENDPOINT_URL={cluster.endpoints[0]}",
        "ACCESS-KEY": shlex.quote(cluster.keys.access_key),
        "SECRET-KEY": shlex.quote(cluster.keys.secret_key),
        "my-bucket": bucket,
    }.items():
        assert placeholder in script
        script = script.replace(placeholder, value)
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}

    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=tmp_path, env=env, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.endswith("hello\n")
    assert s3.get_object(Bucket=bucket, Key="greeting")["Body"].read().strip() == b"hello"
    empty_bucket(s3, bucket)
