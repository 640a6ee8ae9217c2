"""How answers may differ after a takeover. docs/reference/takeover.md lists each case, or links to it."""

from typing import Any

from .imports import Facts
from .minio_volume import Volume

NEW_VALUES = ("Owner", "CreationDate")
# Ringfort may show these where MinIO did not. If MinIO did, they must be equal.
FURTHER_FIELDS = ("Checksum", "BucketArn", "BucketRegion", "BucketKeyEnabled", "AccessPointAlias", "TransitionDefaultMinimumObjectSize")
# A read shows these only to a user who may call that operation.
SHOWN_BY = {
    "TagCount": "get_object_tagging",
    "ObjectLockMode": "get_object_retention",
    "ObjectLockRetainUntilDate": "get_object_retention",
    "ObjectLockLegalHoldStatus": "get_object_legal_hold",
}


def comparable(recorded: Facts, read: Facts, user: str, answer: Facts) -> tuple[Facts, Facts]:
    """MinIO's answer to a read and Ringfort's, without what may differ."""
    old, new, bucket = dict(read["answers"][user]), dict(answer), read["parameters"].get("Bucket")

    def answers(operation: str, by: str = user, **parameters: str) -> list[Facts]:
        reads = (it for it in recorded["reads"] if it["operation"] == operation)
        return [it["answers"][by] for it in reads if it["parameters"].items() >= {"Bucket": bucket, **parameters}.items()]

    if old == new:
        return old, new
    if "error" in old and "error" in new:
        if new["error"] in ("NoSuchBucket", "404") and answers("head_bucket", Volume.access_key)[0]["status"] == 404:
            return {}, {}
        if (old["status"], new["status"]) == (403, 404) and "error" not in answers("list_objects_v2")[0]:
            return {}, {}
        return ({}, {}) if is_equivalent_error(read, old, new) else (old, new)

    if "CommonPrefixes" in old:
        keys = [it["Key"] for it in answers("list_objects_v2")[0].get("Contents", [])]
        old["CommonPrefixes"] = [it for it in old["CommonPrefixes"] if any(key.startswith(it["Prefix"]) for key in keys)] or None
    if bucket == "hidden":
        hide_inner_key(new)
    for field in SHOWN_BY.keys() & old.keys() - new.keys():
        if all("error" in it for it in answers(SHOWN_BY[field], Key=read["parameters"]["Key"])):
            del old[field]
    respell(old, new)
    return without_new_values(old), without_new_values(without_further_fields(old, new))


def is_equivalent_error(read: Facts, old: Facts, new: Facts) -> bool:
    return bool(
        old["error"] == new["error"] == "NoSuchObjectLockConfiguration"
        or (old["error"], new["error"], read["parameters"].get("VersionId")) == ("NoSuchVersion", "NoSuchKey", "null")
        # MinIO looks for the version before it checks the right.
        or (read["operation"] == "get_object_tagging" and old["status"] in (404, 405) and new["error"] == "AccessDenied")
    )


def hide_inner_key(listing: Facts) -> None:
    for field in listing.keys() & {"Contents", "Versions", "CommonPrefixes"}:
        listing[field] = [it for it in listing[field] if it.get("Key") != "outer/inner" and it.get("Prefix") != "outer/"] or None
    if "KeyCount" in listing:
        listing["KeyCount"] -= 1


def respell(old: Facts, new: Facts) -> None:
    """Changes MinIO's answer where Ringfort says the same in another way."""
    if old.get("NextVersionIdMarker") == "":
        del old["NextVersionIdMarker"]
    if new.get("VersionId") == "null":
        old.setdefault("VersionId", "null")
    if "SSEKMSKeyId" in old:
        old["SSEKMSKeyId"] = old["SSEKMSKeyId"].removeprefix("arn:aws:kms:")
    if old["status"] == 206 and old["ContentLength"] == 0:
        old |= {"status": 200, "ContentRange": None}
    # The anonymous reads show what the translation allows.
    if "Policy" in old and "Policy" in new:
        old["Policy"] = new["Policy"]


def without_new_values(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_new_values(it) for name, it in value.items() if name not in NEW_VALUES}
    return [without_new_values(it) for it in value] if isinstance(value, list) else value


def without_further_fields(old: Any, new: Any) -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        names = (name for name in new if name in old or not name.startswith(FURTHER_FIELDS))
        return {name: without_further_fields(old.get(name), new[name]) for name in names}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(without_further_fields, old, new, strict=True))
    return new
