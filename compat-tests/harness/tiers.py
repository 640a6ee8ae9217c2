"""Defines tiers and fills them."""

import subprocess
from collections.abc import Collection
from pathlib import Path
from typing import Any

from .store import Store

TIER_BUCKET = "cold"


def tier_words(name: str, address: str, keys: Any, folder: Path, bucket: str = TIER_BUCKET) -> list[object]:
    """The words of `ringfort tier create`."""
    secret = folder / f"{keys.access_key}.secret"
    secret.write_text(keys.secret_key)
    key = ["--remote-access-key", keys.access_key, "--remote-secret-key-file", secret]
    return ["tier", "add", name, f"http://{address}", "--bucket", bucket, *key]


def refusal(store: Store, *words: object, codes: Collection[int] = (1, 2)) -> str:
    """What a command that must fail says."""
    argv = [store.binary, *map(str, words), "--data", str(store.data), "--admin-endpoint", f"http://{store.admin}"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode in codes, done
    return done.stderr + done.stdout


def move_everything(s3: Any, bucket: str, name: str) -> None:
    """A rule that moves every version at the next midnight."""
    rule = {
        "Status": "Enabled",
        "Filter": {"ObjectSizeLessThan": 1 << 40},
        "Transitions": [{"Days": 0, "StorageClass": name}],
        "NoncurrentVersionTransitions": [{"NoncurrentDays": 0, "StorageClass": name}],
    }
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def versions(s3: Any, bucket: str, kinds: Collection[str] = ("Versions",)) -> list[dict[str, Any]]:
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket)
    return [entry for page in pages for kind in kinds for entry in page.get(kind, [])]


def remote_keys(s3: Any, bucket: str = TIER_BUCKET) -> set[str]:
    return {it["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket) for it in page.get("Contents", [])}


def files_with(folder: Path, text: bytes) -> list[Path]:
    return [path for path in folder.rglob("*") if path.is_file() and text in path.read_bytes()]
