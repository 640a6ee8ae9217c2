"""What drawn requests and reads have in common."""

import hashlib
import json
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from .site import Site

# Clients encrypt the objects of this name with a key of their own (SSE-C).
OWN_KEY = "own-key"
KEYS = ["a", "a/b", "a/c", "dir/", "sp ace+%20", "ünï/ç", "/lead", "x//y", OWN_KEY]
PER_SITE = {"date", "x-amz-request-id", "x-amz-id-2", "x-amz-replication-status", "connection"}


def ask(call: Callable[..., Any], **arguments: Any) -> Any:
    """The answer as a dictionary, or the error's code."""
    try:
        answer = call(**arguments)
        headers = answer.pop("ResponseMetadata")["HTTPHeaders"]
        if "Body" in answer:
            return {k: v for k, v in headers.items() if k not in PER_SITE} | {"body": hashlib.md5(answer["Body"].read()).hexdigest()}
    except ClientError as error:
        return error.response["Error"]["Code"]
    except BotoCoreError as error:
        return type(error).__name__
    return answer


def works(call: Callable[..., Any], **arguments: Any) -> bool:
    return isinstance(ask(call, **arguments), dict)


def buckets(s3: Any) -> list[str]:
    return [it["Name"] for it in s3.list_buckets()["Buckets"]]


def versions(s3: Any, bucket: str) -> list[dict[str, Any]]:
    listed = ask(s3.list_object_versions, Bucket=bucket)
    return [] if isinstance(listed, str) else listed.get("Versions", []) + listed.get("DeleteMarkers", [])


def address(bucket: str, listed: dict[str, Any]) -> dict[str, str]:
    return {"Bucket": bucket, "Key": listed["Key"], "VersionId": listed["VersionId"]}


def secret_for(key: str) -> dict[str, str]:
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32} if key == OWN_KEY else {}


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


@dataclass
class Scene:
    """The pair, and what its clients remember."""

    leader: Site
    follower: Site
    draws: random.Random
    # Every access key that was ever issued, with its secret. The first is the guest account's.
    secrets: list[tuple[str, str]] = field(default_factory=list)
    # The buckets, keys and ids of the versions that clients have erased.
    erased: set[tuple[str, ...]] = field(default_factory=set)
    # The kept copies whose loss the follower's operator has accepted, because the leader could not send them again.
    given_up: list[dict[str, str]] = field(default_factory=list)
    # The names of deleted buckets.
    free_names: list[str] = field(default_factory=list)
    serial: int = 0

    @property
    def s3(self) -> Any:
        return self.leader.s3

    def swap(self) -> None:
        self.leader, self.follower = self.follower, self.leader

    def pick(self, *choices: Any) -> Any:
        return self.draws.choice(choices)

    def some(self, **choices: list[Any]) -> dict[str, Any]:
        """A value for about a quarter of the names."""
        return {name: self.pick(*values) for name, values in choices.items() if self.draws.random() < 0.25}

    def fresh(self, stem: str) -> str:
        self.serial += 1
        return f"{stem}{self.serial}"

    def version(self, bucket: str) -> dict[str, str]:
        found = versions(self.s3, bucket) or [{"Key": "a", "VersionId": "null"}]
        chosen = address(bucket, found[int(self.draws.random() * len(found))])
        print("  on", *chosen.values())
        return chosen
