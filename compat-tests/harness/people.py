"""What the tests with a directory do at a store: link groups, make keys as a person, and wait for a check."""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from botocore.config import Config
from botocore.exceptions import ClientError

from .clients import client_of, iam_client, s3_client
from .cluster import REGION, Keys
from .directory import sign_in
from .process import wait_until
from .store import Store

BUCKET = "shared"
ALLOW = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
DENY = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*"}
STOPPED = "InvalidAccessKeyId"


@contextmanager
def serving(folder: Path, flags: Sequence[str]) -> Iterator[Store]:
    folder.mkdir(exist_ok=True)
    store = Store(folder, more=(f"--bucket={BUCKET}", *flags))
    try:
        yield store.start()
    finally:
        store.process.kill()
    assert "panicked at" not in store.process.log_path.read_text()


def restart(store: Store, flags: Sequence[str]) -> None:
    """Replaces the store's flags for the directory."""
    store.stop()
    store.process.restart_argv = [*(it for it in store.process.argv if not it.startswith("--ldap-")), *flags]
    store.start()


def link(admin: Callable[..., Any], endpoint: str, root: Keys, name: str, dn: str, statement: dict[str, Any]) -> None:
    """Creates a group for the people of the directory's group `dn`. `admin` runs a command."""
    iam = iam_client(endpoint, root)
    iam.create_group(GroupName=name)
    iam.put_group_policy(GroupName=name, PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    admin("group", "add-user", name, "--link", f"ldap:{dn}")


def link_at(store: Store, name: str, dn: str, statement: dict[str, Any] = ALLOW) -> None:
    link(store.ringfort, f"http://{store.endpoint}", store.keys(), name, dn, statement)


def session_client(service: str, endpoint: str, keys: Keys) -> Any:
    credentials = {"aws_access_key_id": keys.access_key, "aws_secret_access_key": keys.secret_key, "aws_session_token": keys.token}
    return client_of(service, endpoint_url=endpoint, region_name=REGION, config=Config(proxies={}), **credentials)


def own_key(endpoint: str, login: str) -> Keys:
    """The person signs in, and makes a key."""
    made = session_client("iam", endpoint, sign_in(endpoint, login)).create_access_key()["AccessKey"]
    return Keys(made["AccessKeyId"], made["SecretAccessKey"])


def upload(endpoint: str, keys: Keys, name: str = "object") -> str:
    """`done`, or the error's code."""
    s3 = session_client("s3", endpoint, keys) if keys.token else s3_client(endpoint, keys)
    try:
        s3.put_object(Bucket=BUCKET, Key=name)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "done"


def wait_for_upload(endpoints: Sequence[str], keys: Keys, outcome: str) -> None:
    wait_until(lambda: all(upload(it, keys) == outcome for it in endpoints), f"{outcome} at {endpoints}", 30, 0.3)


def wait_for_check(store: Store, user: str, after: float | None = None) -> None:
    """Until a check that began `after` that time, or else after this call, is complete.

    The user must not be suspended, and keys must last a day.
    """
    pause_ms = (after or time.time()) * 1000 + 86_400_000
    wait_until(lambda: store.ringfort("user", "test", user)["person"]["keys_pause_ms"] > pause_ms, "a check", 120, 1)


def traced_sign_ins(store: Store) -> str:
    """The recent traces, once a failed sign-in is among them."""

    def probe() -> str:
        traces: str = store.run("trace", "--recent").stdout
        return traces if "AssumeRoleWithLDAPIdentity" in traces else ""

    return str(wait_until(probe, "the trace of a sign-in", 30))
