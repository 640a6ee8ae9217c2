"""Runs the recipes of docs/guide/connect.md, with only the endpoint, the key and the bucket's name replaced."""

import re
import shlex
import sys
from pathlib import Path
from typing import Any

import pytest
from harness.cli import aws_binary
from harness.clients import empty_bucket
from harness.names import fresh_name
from harness.page import DOCS, blocks
from harness.peers import program
from harness.recipe import environment, run, script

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
    bucket = fresh_name()
    argv = script(recipe(client).replace("my-bucket", bucket), cluster.endpoints[0], cluster.keys)

    assert run(argv, environment(tmp_path)).endswith("hello\n")
    assert s3.get_object(Bucket=bucket, Key="greeting")["Body"].read().strip() == b"hello"
    empty_bucket(s3, bucket)
