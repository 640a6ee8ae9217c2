"""Calls each method of minio-py. ../test_minio_sdks.py describes the input and the output."""

import hashlib
import io
import json
import os
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from minio import Minio, lifecycleconfig, notificationconfig, replicationconfig, select, sse, sseconfig
from minio.commonconfig import AndOperator, ComposeSource, CopySource, Filter, SnowballObject, Tag, Tags
from minio.datatypes import EventIterable, PostPolicy
from minio.deleteobjects import DeleteObject
from minio.objectlockconfig import ObjectLockConfig
from minio.retention import Retention
from minio.versioningconfig import VersioningConfig
from urllib3 import BaseHTTPResponse

SCHEME, ADDRESS = os.environ["ENDPOINT"].split("://")
SMALL, BIG, PART = Path("small").read_bytes(), Path("big").read_bytes(), 5 << 20
PAST, FUTURE = datetime(2020, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)
METADATA = {"Colour": "deep blue", "Cache-Control": "no-cache", "Content-Language": "de"}
TAGS = Tags()
TAGS.update({"a b": "c+d/e", "empty": ""})
client = Minio(ADDRESS, os.environ["ACCESS_KEY"], os.environ["SECRET_KEY"], secure=SCHEME == "https")


def plain(value: Any) -> Any:
    match value:
        case None | str() | int():
            return value
        case datetime():
            return value.isoformat()
        case BaseHTTPResponse():
            return {"md5": hashlib.md5(value.read()).hexdigest(), "headers": plain(value.headers)}
        case EventIterable():
            with value:
                return next(value)
        case select.SelectObjectReader():
            return b"".join(value.stream()).decode()
        case Mapping():
            return {name: plain(it) for name, it in value.items()}
        case Iterable():
            return [plain(it) for it in value]
    return plain(vars(value))


def call(step: str, *args: Any, **options: Any) -> Any:
    try:
        result = getattr(client, step.split()[0])(*args, **options)
        print(json.dumps({"step": step, "result": plain(result)}))
        return result
    except Exception as error:
        print(json.dumps({"step": step, "error": getattr(error, "code", None) or repr(error), "message": str(error)}))


def put(label: str, bucket: str, key: str, body: bytes = SMALL, **options: Any) -> Any:
    return call(f"put_object {label}", bucket, key, io.BytesIO(body), len(body), **options)


def buckets() -> None:
    for name in "plain", "versions", "settings", "gone":
        call(f"make_bucket {name}", name)
    call("make_bucket again", "plain")
    call("make_bucket locked", "locked", "us-east-1", object_lock=True)
    for label, name in ("empty", "gone"), ("missing", "gone"), ("full", "seeded"):
        call(f"bucket_exists {label}", name)
        call(f"remove_bucket {label}", name)
    call("list_buckets")


def objects() -> None:
    for key, body in ("empty", b""), ("small", SMALL), ("big", BIG):
        put(key, "plain", key, body, content_type="text/csv", metadata=METADATA, tags=TAGS)
        call(f"stat_object {key}", "plain", key)
        call(f"get_object {key}", "plain", key)
        call(f"copy_object {key}", "plain", f"copy-{key}", CopySource("plain", key))
    call("put_object stream", "plain", "stream", io.BytesIO(BIG), -1, part_size=PART)
    put("no bucket", "gone", "a")
    put("odd metadata", "plain", "odd", metadata={"file_name": "a  b", "list": ["a", "b"], "Content-Encoding": "identity"})
    call("stat_object odd metadata", "plain", "odd")
    put("class", "plain", "class", metadata={"X-Amz-Storage-Class": "REDUCED_REDUNDANCY"})
    call("fput_object", "plain", "file ä+%", "big", part_size=8 << 20)
    call("fget_object", "plain", "file ä+%", "download")
    call("get_object range", "plain", "big", PART - 2, 4)
    call("get_object beyond", "plain", "small", 100)
    call("get_object condition", "plain", "small", request_headers={"If-Match": "other"})
    for method in "stat_object", "get_object", "get_object_tags", "remove_object":
        call(f"{method} missing", "plain", "missing")
    small = CopySource("plain", "small", modified_since=PAST)
    call("copy_object replace", "plain", "new", small, None, {"a": "b"}, TAGS, metadata_directive="REPLACE", tagging_directive="REPLACE")
    call("copy_object itself", "plain", "small", small)
    call("copy_object condition", "plain", "never", CopySource("plain", "small", match_etag="other"))
    call("compose_object", "plain", "joined", [ComposeSource("plain", "big", offset=1, length=PART), ComposeSource("plain", "small")])
    call("set_object_tags", "plain", "stream", TAGS)
    call("get_object_tags", "plain", "stream")
    call("delete_object_tags", "plain", "empty")
    call("get_object_tags none", "plain", "empty")
    call("remove_objects no bucket", "gone", [DeleteObject("a")])
    call("remove_objects", "plain", [DeleteObject("copy-empty"), DeleteObject("missing")])
    customer = sse.SseCustomerKey(b"k" * 32)
    kinds = {"sse-s3": sse.SseS3(), "sse-kms": sse.SseKMS("test-key", {"a": "b"})} | ({"sse-c": customer} if SCHEME == "https" else {})
    for key, kind in kinds.items():
        ssec = customer if kind is customer else None
        put(key, "plain", key, BIG, sse=kind)
        call(f"get_object {key}", "plain", key, ssec=ssec)
        call(f"copy_object {key}", "plain", f"{key}-copy", CopySource("plain", key, ssec=ssec), kind)


def listings() -> None:
    call("list_objects", "seeded")
    call("list_objects written", "plain", "s", include_user_meta=True)
    call("list_objects missing", "gone")
    call("list_objects after", "seeded", "dir/", start_after="dir/a")
    call("list_objects unencoded", "seeded", use_url_encoding_type=False)
    for option in "include_user_meta", "include_version", "use_api_v1", "fetch_owner":
        call(f"list_objects {option}", "seeded", recursive=True, **{option: True})


def versions() -> None:
    call("get_bucket_versioning none", "versions")
    put("null", "versions", "a")
    call("set_bucket_versioning", "versions", VersioningConfig("Enabled"))
    first, second = (put(label, "versions", "a", label.encode()).version_id for label in ("first", "second"))
    call("remove_object marker", "versions", "a")
    call("stat_object marker", "versions", "a")
    call("set_object_tags version", "versions", "a", TAGS, first)
    for method in "stat_object", "get_object", "get_object_tags":
        call(f"{method} version", "versions", "a", version_id=first)
    call("copy_object version", "versions", "b", CopySource("versions", "a", version_id=first))
    call("remove_object version", "versions", "a", second)
    call("get_object removed", "versions", "a", version_id=second)
    call("list_objects versions", "versions", include_version=True)
    call("set_bucket_versioning suspend", "versions", VersioningConfig("Suspended", exclude_folders=False))
    call("get_bucket_versioning", "versions")
    call("set_bucket_versioning mfa", "scratch", VersioningConfig("Suspended", "Disabled"))
    call("set_bucket_versioning exclusions", "scratch", VersioningConfig("Enabled", excluded_prefixes=["tmp/"]))


def locks() -> None:
    retention = Retention("GOVERNANCE", FUTURE)
    version = put("unlocked", "locked", "a").version_id
    for method in "get_object_retention", "is_object_legal_hold_enabled":
        call(f"{method} none", "locked", "a")
        call(f"{method} no lock", "plain", "small")
    call("set_object_retention", "locked", "a", retention, version)
    for method in "get_object_retention", "enable_object_legal_hold", "is_object_legal_hold_enabled", "disable_object_legal_hold":
        call(method, "locked", "a")
    call("remove_object protected", "locked", "a", version)
    call("remove_objects protected", "locked", [DeleteObject("a", version)])
    call("remove_objects bypass", "locked", [DeleteObject("a", version)], True)
    put("locked", "locked", "b", retention=retention, legal_hold=True)
    put("locked parts", "locked", "c", BIG, retention=retention)
    call("list_objects locked", "locked", include_user_meta=True)
    call("stat_object locked", "locked", "b")
    call("set_object_lock_config", "locked", ObjectLockConfig("GOVERNANCE", 2, "Days"))
    call("get_object_lock_config", "locked")
    call("delete_object_lock_config", "locked")
    call("get_object_lock_config deleted", "locked")
    call("get_object_lock_config none", "plain")


def settings() -> None:
    life, copy, events = lifecycleconfig, replicationconfig, notificationconfig
    tags = Tags()
    tags.update(a="b", c="d")
    rules = [
        life.Rule("Enabled", Filter(prefix=""), "all", expiration=life.Expiration(days=30)),
        life.Rule("Enabled", Filter(AndOperator("a/", tags)), "and", expiration=life.Expiration(FUTURE)),
        life.Rule("Disabled", Filter(tag=Tag("a", "b")), "old", noncurrent_version_expiration=life.NoncurrentVersionExpiration(3, 2)),
        life.Rule("Enabled", Filter(prefix="b/"), "markers", expiration=life.Expiration(expired_object_delete_marker=True)),
    ]
    queue = events.QueueConfig(["s3:ObjectCreated:*"], "one", events.PrefixFilterRule("a/"), queue=os.environ["QUEUE"])
    destination = copy.Destination(os.environ["DESTINATION"])
    rule = copy.Rule("Enabled", Filter(prefix="a/"), "one", destination, copy.DeleteMarkerReplication("Disabled"), priority=1)
    for name, value in {
        "tags": TAGS,
        "policy": os.environ["POLICY"],
        "encryption": sseconfig.SSEConfig(sseconfig.Rule.new_sse_s3_rule()),
        "lifecycle": life.LifecycleConfig(rules),
        "notification": events.NotificationConfig(queue_config_list=[queue]),
        "replication": copy.ReplicationConfig("", [rule]),
    }.items():
        bucket = "source" if name == "replication" else "settings"
        call(f"get_bucket_{name} seeded", "source")
        call(f"set_bucket_{name}", bucket, value)
        call(f"get_bucket_{name}", bucket)
        call(f"delete_bucket_{name}", "source")
        call(f"get_bucket_{name} deleted", "source")


def links() -> None:
    call("presigned_get_object GET", "plain", "file ä+%", response_headers={"response-content-type": "a/b"})
    call("presigned_get_object expired GET", "plain", "small", request_date=PAST)
    call("presigned_put_object PUT", "plain", "linked")
    call("get_presigned_url DELETE", "DELETE", "plain", "copy-small")
    for label, limit in ("fits", 100), ("too large", 2):
        policy = PostPolicy("plain", datetime.now(UTC) + timedelta(days=1))
        policy.add_starts_with_condition("key", "post")
        policy.add_content_length_range_condition(1, limit)
        call(f"presigned_post_policy {label} POST", policy)


def extensions() -> None:
    for label in "tar", "compressed":
        entries = [SnowballObject(f"{label}/a", "small"), SnowballObject(f"{label}/ä", data=io.BytesIO(b"x"), length=1)]
        call(f"upload_snowball_objects {label}", "batches", entries, compression=label == "compressed")
    call("listen_bucket_notification", "events")
    query = select.SelectRequest("select * from S3Object", select.CSVInputSerialization(), select.CSVOutputSerialization())
    call("select_object_content", "plain", "small", query)
    call("append_object", "scratch", "a", io.BytesIO(SMALL), len(SMALL))
    call("prompt_object", "scratch", "a", "What is it?")


print(json.dumps([name for name in dir(Minio) if not name.startswith("_")]))
for group in buckets, objects, listings, versions, locks, settings, links, extensions:
    group()
