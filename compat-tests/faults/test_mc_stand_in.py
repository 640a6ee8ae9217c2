"""The image's `mc`. One script has the exit codes and the resulting access, which the real `mc` and a real MinIO must confirm."""

import json
import os
import re
import shlex
import subprocess
from contextlib import contextmanager

import pytest
from botocore import UNSIGNED
from botocore.exceptions import ClientError
from harness import peers
from harness.ports import free_ports

SECRET = "a:b@c/d %41"
READ_TWO = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::two/*"}]}
# An exit code and a command, or who may do what with a prefix.
SCRIPT = """
    1 alias set it {url} {root} wrong-secret
    1 alias set it no-url {root} {password}
    0 alias set it {url} {root} wrong-secret --api S3v4
    0 ready it
    1 mb -p it/one
    0 --quiet alias set it {url}/ {root} {password}
    0 mb it/one
    1 mb it/one it/two/
    0 mb it/one it/two --ignore-existing
    0 mb --with-lock --region=us-east-1 it/locked
    0 mb -p --with-versioning it/versioned
    0 mb it/one/folder
    0 --version
    0 version enable it/two
    1 version enable it/missing
    0 ls it
    0 ls it/one/nothing
    1 ls it/missing
    0 policy download it/two
    anonymous two/
    1 mb it/No_Name
    1 mb it
    1 anonymous set download it/missing
    0 anonymous set none it/one
    0 anonymous set public it/one
    anonymous one/ get list put
    0 anonymous set download it/one/
    anonymous one/ get list
    0 anonymous set private it/one
    0 anonymous set download it/one/out/
    0 anonymous set upload it/one/in/
    0 policy set public it/one
    anonymous one/
    anonymous one/out/ get list
    0 anonymous set none it/one/out/
    anonymous one/out/
    anonymous one/in/ put
    1 admin user add it app short
    0 admin user add it app {secret}
    1 admin policy create it reads missing.json
    1 admin policy create it reads /dev/null
    0 admin policy create it reads /dev/stdin
    1 admin policy attach it reads
    1 admin policy attach it missing --user app
    1 admin policy attach it reads --group missing
    0 admin policy attach it reads writeonly --user app
    0 admin policy attach it reads --user=app
    app two/ get put
    0 admin user svcacct add it app
    0 admin user svcacct add it app --access-key whole --secret-key {secret} --name backups
    1 admin user svcacct add it app --access-key whole --secret-key {secret}
    whole two/ get put
    0 admin user svcacct add it app --access-key narrow --secret-key {secret} --policy /dev/stdin
    narrow two/ get
    1 admin user svcacct add it app --policy empty.json
    1 admin user svcacct add it app --expiry 2020-01-01
    0 alias set limited {url} app {secret}
    1 mb limited/three
    1 admin user add limited other {secret}
"""
AT_EVERY_START = """
    0 alias set it {url} {root} {password}
    0 mb -p it/one it/two
    0 anonymous set download it/one
    0 anonymous set public it/two/open/
    0 admin user add it app {secret}
    0 admin policy create it reads /dev/stdin
    0 admin policy attach it reads --user app
    0 admin policy attach it writeonly --user app
    anonymous one/ get list
    anonymous two/
    anonymous two/open/ get list put
    app one/ put
    app two/ get put
"""


@contextmanager
def ringfort(folder, monkeypatch, env=None):
    """Ringfort under the names `minio` and `mc`, as in the image."""
    (folder / "bin").mkdir()
    for name in ("minio", "mc"):
        (folder / "bin" / name).symlink_to(os.path.abspath(os.environ["RINGFORT_BIN"]))
    monkeypatch.setenv("RINGFORT_PEERS", str(folder / "bin"))
    own = {"MINIO_CONSOLE_ADDRESS": f"127.0.0.1:{free_ports(1)[0]}", "RINGFORT_PARTITIONS": "16"}
    with peers.minio(folder, own | (env or {})) as server:
        yield server


def allowed(server, who, target):
    bucket, prefix = target.split("/", 1)
    named = {"Bucket": bucket, "Key": f"{prefix}file"}
    server.client().put_object(**named)
    s3 = server.client(signature_version=UNSIGNED) if who == "anonymous" else server.client(who, SECRET)
    for name, request, arguments in (
        ("get", s3.head_object, named),
        ("list", s3.list_objects_v2, {"Bucket": bucket, "Prefix": prefix}),
        ("put", s3.put_object, named),
    ):
        try:
            request(**arguments)
            yield name
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error


def run(server, script, **env):
    """Returns what the last command has printed."""
    script = script.format(url=server.endpoint, root=server.access_key, password=server.secret_key, secret=shlex.quote(SECRET))
    options = {"env": {"HOME": str(server.folder), "PATH": os.defpath} | env, "cwd": server.folder, "input": json.dumps(READ_TWO)}
    for line in script.strip().splitlines():
        first, *words = shlex.split(line)
        if first.isdigit():
            done = subprocess.run([peers.program("mc"), *words], capture_output=True, text=True, timeout=120, check=False, **options)
            print(line, "->", done.stdout, done.stderr)
            assert done.returncode == int(first), line
            assert SECRET not in done.stderr + done.stdout.replace(f"Secret Key: {SECRET}", "")
            printed = done.stdout
        else:
            assert list(allowed(server, first, words[0])) == words[1:], line
    return printed


@pytest.mark.parametrize("tools", ["ours", "real"])
def test_exit_codes_and_access(tools, tmp_path, monkeypatch):
    with peers.minio(tmp_path) if tools == "real" else ringfort(tmp_path, monkeypatch) as server:
        (server.folder / "empty.json").write_text("{}")
        run(server, SCRIPT)
        s3 = server.client()
        s3.head_object(Bucket="one", Key="folder/")
        s3.get_object_lock_configuration(Bucket="locked")
        for bucket in "two", "versioned":
            assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
        for key in "a b", "c/d":
            s3.put_object(Bucket="versioned", Key=f"top/{key}", Body=b"body")
        for arguments, rows in (
            ("it", ["0B locked/", "0B one/", "0B two/", "0B versioned/"]),
            ("it/versioned", ["0B top/"]),
            ("it/versioned/top", ["4B STANDARD a b", "0B c/"]),
            ("it/versioned/top/c/d", ["4B STANDARD d"]),
            ("--recursive it/versioned/top/", ["4B STANDARD a b", "4B STANDARD c/d"]),
        ):
            assert re.findall(r"(?m)^\[[-\d]{10} [:\d]{8} UTC\] +(.*)", run(server, f"0 ls {arguments}")) == rows
        server.stop()
        run(server, "1 alias set it {url} {root} {password}")


def test_older_commands_refusals_and_health_checks(tmp_path, monkeypatch):
    with ringfort(tmp_path, monkeypatch, {"MINIO_SITE_REGION": "eu-west-1"}) as server:
        older = """
            0 config host add it {url} {root} {password} S3v4
            2 mb --json it/one
            1 mb unknown/one
            0 mb it/one
            0 policy set download it/one
            2 rm -r --force it/one
            2 anonymous set everything it/one
            anonymous one/
            0 anonymous set download it/one
            anonymous one/ get list
            0 policy set none it/one
            anonymous one/
        """
        run(server, older)
        run(server, "0 mb named/two", MC_HOST_named=f"http://{server.access_key}:{server.secret_key}@{server.address}")
        # In the server's container, a health check passes with any alias, even one that cannot be saved.
        for folder in (tmp_path / "aliases", "/dev/null/aliases"):
            for alias in ("{url}", "{url} minioadmin minioadmin", f"https://{server.address} a b --insecure --json"):
                run(server, f"0 alias set it {alias}\n0 ready it", RINGFORT_DATA=str(tmp_path / "data"), MC_CONFIG_DIR=str(folder))


def test_a_script_runs_again_after_a_takeover(tmp_path, monkeypatch):
    with peers.minio(tmp_path) as server:
        run(server, AT_EVERY_START)
    with ringfort(tmp_path, monkeypatch) as server:
        run(server, AT_EVERY_START)
        run(server, "0 anonymous set none it/one\n0 anonymous set none it/two/open/")
        for bucket in ("one", "two"):
            with pytest.raises(ClientError, match="NoSuchBucketPolicy"):
                server.client().get_bucket_policy(Bucket=bucket)
