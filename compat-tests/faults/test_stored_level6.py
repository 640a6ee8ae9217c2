"""What 0.6.0 stored at feature level 6: a store taken over from MinIO, a person from a directory, a kept bucket at a paired site, a deletion
hold, a pinned backup and a recovery kit.

`moved` is a volume that MinIO wrote and Ringfort took over. It leads `other`. `held` was restored from a backup, and its lifecycle rule is
overdue. `backup` is that pinned backup, and `store.kit` its kit. `facts` lists MinIO's versions, and has the person's key.
"""

import base64
import hashlib
import json
import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.directory import PATH, SignInError, sign_in
from harness.ports import STORED_LEVEL6_PORTS, stored_ports
from harness.process import ManagedProcess, wait_until
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
KEYS = Keys("AKSTOREDSTORED000000", "skstored00000000000000000000000000000000")
DIRECTORY = f"127.0.0.1:{STORED_LEVEL6_PORTS['directory']}"
MINIO_VARIABLES = {
    "MINIO_ROOT_USER": KEYS.access_key,
    "MINIO_ROOT_PASSWORD": KEYS.secret_key,
    "MINIO_KMS_SECRET_KEY": "stored:" + base64.b64encode(bytes(range(32))).decode(),
    "MINIO_IDENTITY_LDAP_SERVER_ADDR": DIRECTORY,
    "MINIO_IDENTITY_LDAP_SERVER_INSECURE": "on",
    "MINIO_IDENTITY_LDAP_LOOKUP_BIND_DN": "cn=admin,dc=test",
    "MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD": "secret",
    "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_BASE_DN": "dc=test",
    "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_FILTER": "(uid=%s)",
    "MINIO_IDENTITY_LDAP_GROUP_SEARCH_BASE_DN": "dc=test",
    "MINIO_IDENTITY_LDAP_GROUP_SEARCH_FILTER": "(&(objectclass=groupOfNames)(member=%d))",
}
# The store knows the person and the group by these ids.
ENTRIES = """\
dn: dc=test
objectClass: domain
dc: test

dn: uid=member,dc=test
objectClass: inetOrgPerson
uid: member
cn: member
sn: member
userPassword: secret
entryUUID: 00000000-0000-4000-8000-000000000001

dn: cn=team,dc=test
objectClass: groupOfNames
cn: team
member: uid=member,dc=test
entryUUID: 00000000-0000-4000-8000-000000000002
"""
SIZES = {"empty": 0, "small": 900, "sealed": 3000, "large": 300_000}
BODIES = {key: hashlib.shake_128(key.encode()).digest(size) for key, size in SIZES.items()}

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")
at_both_levels = pytest.mark.parametrize("is_raised", [False, True], ids=["as-stored", "raised"])


class MovedStore(Store):
    """The store in MinIO's volume, started with MinIO's command line and variables."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, ["moved/.ringfort"], port=STORED_LEVEL6_PORTS["moved"])
        argv = [self.binary, "server", folder / "moved", "--address", self.endpoint, "--console-address", self.admin]
        self.process = ManagedProcess("moved", argv, folder / "moved.log", env={**os.environ, "HOME": str(folder), **MINIO_VARIABLES})

    def keys(self) -> Keys:
        return KEYS


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with tarfile.open(STORED / "4b017056.tar.xz") as packed:
        packed.extractall(tmp_path, filter="data")
    return tmp_path


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Holds the fixed ports until the test's processes have stopped."""
    with stored_ports("4b017056"), ExitStack() as stack:
        yield stack


def start(stack: ExitStack, store: Store, is_raised: bool) -> Store:
    stack.callback(store.process.terminate)
    store.start()
    assert store.ringfort("status", codes=(0, 1))["features"]["level"] == 6, "0.6.0 must still be able to open the store"
    if is_raised:
        store.raise_level(status_codes=(0, 1))
        store.stop()
        store.start()
    return store


def start_directory(stack: ExitStack, folder: Path) -> None:
    if not shutil.which("slapd", path=PATH):
        pytest.skip("needs slapd")
    folder.mkdir()
    config, env = folder / "slapd.conf", {"PATH": PATH}
    schemas = [f"include /etc/ldap/schema/{name}.schema" for name in ("core", "cosine", "inetorgperson")]
    database = ["database mdb", "suffix dc=test", "rootdn cn=admin,dc=test", "rootpw secret", f"directory {folder}"]
    config.write_text("\n".join([*schemas, "modulepath /usr/lib/ldap", "moduleload back_mdb", *database, ""]))
    subprocess.run(["slapadd", "-f", config], input=ENTRIES, text=True, env=env, check=True)
    slapd = ManagedProcess("slapd", ["slapd", "-d", "none", "-f", config, "-h", f"ldap://{DIRECTORY}"], folder / "slapd.log", env=env)
    stack.callback(slapd.terminate)
    slapd.start()


def run_in(folder: Path, *words: str) -> None:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *words], cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def bodies_in(s3: Any, bucket: str = "data") -> dict[str, bytes]:
    listed = [it["Key"] for it in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in listed}


@at_both_levels
def test_both_sites_open_whole_and_the_follower_follows(folder: Path, stack: ExitStack, is_raised: bool) -> None:
    other = start(stack, Store(folder, ["other"], port=STORED_LEVEL6_PORTS["other"]), is_raised)
    moved = start(stack, MovedStore(folder), is_raised)
    minios_versions = json.loads((folder / "facts").read_text())["versions"]
    for s3 in (moved.s3(), other.s3()):
        assert bodies_in(s3) == BODIES
        assert [[it["Key"], it["VersionId"], it["ETag"]] for it in s3.list_object_versions(Bucket="data")["Versions"]] == minios_versions

    moved.s3().put_object(Bucket="data", Key="new", Body=b"followed")
    wait_until(lambda: bodies_in(other.s3()) == BODIES | {"new": b"followed"}, "the new object at the follower", 90)

    (kept,) = (it["name"] for it in other.ringfort("bucket", "list")["buckets"] if it["name"].startswith("dropped-kept-"))
    other.ringfort("bucket", "clone", kept, "returned", "--snapshot", "before")
    assert bodies_in(other.s3(), "returned") == BODIES


@at_both_levels
def test_a_person_signs_in_and_keeps_their_key_and_rights(folder: Path, stack: ExitStack, is_raised: bool) -> None:
    start_directory(stack, folder / "directory")
    endpoint = f"http://{start(stack, MovedStore(folder), is_raised).endpoint}"
    stored_key = s3_client(endpoint, Keys(*json.loads((folder / "facts").read_text())["person"]))

    def is_confirmed() -> bool:
        """The stored key pauses until the directory has confirmed its owner again."""
        try:
            return bool(sign_in(endpoint, "member", "secret") and stored_key.head_bucket(Bucket="data"))
        except SignInError, stored_key.exceptions.ClientError:
            return False

    wait_until(is_confirmed, "the directory's confirmation", 90)
    assert bodies_in(stored_key) == BODIES
    assert error_of(stored_key.put_object, Bucket="data", Key="new") == (403, "AccessDenied")


@at_both_levels
def test_the_hold_keeps_what_is_overdue(folder: Path, is_raised: bool) -> None:
    with ExitStack() as stack:
        held = start(stack, Store(folder, ["held"]), is_raised)
        wait_until(lambda: "overdue" in held.run("jobs", "release", "--dry-run").stdout, "the overdue rule in the preview", 90)
        assert "deletions-held" in {it["code"] for it in held.ringfort("doctor", codes=(0, 1))["findings"]}
        assert bodies_in(held.s3()) == BODIES


@at_both_levels
def test_the_backup_passes_its_check_and_restores_with_its_kit(folder: Path, is_raised: bool) -> None:
    run_in(folder, "backup", "check", "backup", "--kit", "store.kit")
    run_in(folder, "cluster", "restore", "--auto", "--kit", "store.kit", "--data", "backup")
    with ExitStack() as stack:
        assert bodies_in(start(stack, Store(folder, ["backup"]), is_raised).s3()) == BODIES
