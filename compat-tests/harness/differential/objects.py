"""Requests that change objects and their labels. Each gets a bucket and a key, and may be refused."""

import datetime
import io
import tarfile
from typing import Any

from .requests import Scene, ask, buckets, secret_for, versions

TODAY = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
# Too large to be stored with its key.
LARGE_BYTES = 200_000


def in_days(days: int) -> datetime.datetime:
    return TODAY + datetime.timedelta(days)


def attributes(scene: Scene, bucket: str, key: str) -> dict[str, Any]:
    chosen = scene.some(
        ContentType=["text/plain", "a/b; c=d"],
        CacheControl=["no-cache"],
        ContentEncoding=["gzip"],
        Expires=[TODAY],
        ContentDisposition=['attachment; filename="a b"'],
        Metadata=[{"a": "1", "b_c": "x  y"}, {"empty": ""}],
        Tagging=["t=1", "t=2&u=a%20b"],
        StorageClass=["STANDARD_IA", "GLACIER", "REDUCED_REDUNDANCY"],
        WebsiteRedirectLocation=["/a"],
        ChecksumAlgorithm=["SHA256", "SHA1", "CRC32"],
    )
    kms = {"ServerSideEncryption": "aws:kms"}
    named = [kms | {"SSEKMSKeyId": "vault"}, kms | {"SSEKMSKeyId": "alias/vault", "BucketKeyEnabled": True}]
    chosen |= secret_for(key) or scene.pick({}, {}, {}, {}, {"ServerSideEncryption": "AES256"}, kms, *named)
    if bucket == "shared":
        chosen |= scene.some(ACL=["public-read", "authenticated-read"])
    if bucket == "locked":
        retained = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": in_days(30)}
        chosen |= scene.pick({}, {"ObjectLockLegalHoldStatus": "ON"}, retained)
    return {"Bucket": bucket, "Key": key} | chosen


def put(scene: Scene, bucket: str, key: str) -> None:
    body = scene.draws.randbytes(scene.pick(0, 10, 999, 70_000, LARGE_BYTES))
    scene.s3.put_object(Body=body, **attributes(scene, bucket, key))


def guest_put(scene: Scene, bucket: str, key: str) -> None:
    scene.s3.put_bucket_acl(Bucket="shared", ACL="public-read-write")
    guest, acl = scene.leader.client(scene.secrets[0]), scene.pick("private", "bucket-owner-read")
    guest.put_object(Bucket="shared", Key=key, Body=scene.fresh("guest"), ACL=acl, **secret_for(key))


def multipart(scene: Scene, bucket: str, key: str) -> None:
    wanted, parts = attributes(scene, bucket, key), []
    algorithm = wanted.setdefault("ChecksumAlgorithm", "CRC32")
    upload = {"Bucket": bucket, "Key": key, "UploadId": scene.s3.create_multipart_upload(**wanted)["UploadId"]} | secret_for(key)
    for number, size in scene.pick([(1, 100)], [(3, 0)], [(2, 5 << 20), (7, 9)]):
        part = scene.s3.upload_part(PartNumber=number, Body=scene.draws.randbytes(size), ChecksumAlgorithm=algorithm, **upload)
        parts.append({"PartNumber": number} | {it: part[it] for it in ("ETag", "Checksum" + algorithm)})
    scene.s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)


def copy(scene: Scene, bucket: str, key: str) -> None:
    source = scene.version(scene.pick(*buckets(scene.s3)))
    scene.s3.copy_object(CopySource=source, MetadataDirective=scene.pick("COPY", "REPLACE"), **attributes(scene, bucket, key))


def batch(scene: Scene, bucket: str, key: str) -> None:
    body = io.BytesIO()
    with tarfile.open(fileobj=body, mode="w") as archive:
        for name in ("a/b", "a/c"):
            entry = tarfile.TarInfo(name)
            entry.size = 8
            archive.addfile(entry, io.BytesIO(scene.draws.randbytes(8)))
    scene.s3.put_object(Bucket=bucket, Key="batch.tar", Body=body.getvalue(), Metadata={"snowball-auto-extract": "true"})


def delete(scene: Scene, bucket: str, key: str) -> None:
    scene.s3.delete_object(Bucket=bucket, Key=key)


def erase(scene: Scene, bucket: str, key: str) -> None:
    chosen = scene.version(bucket)
    scene.s3.delete_object(**chosen)
    scene.erased.add(tuple(chosen.values()))


def erase_locked(scene: Scene, bucket: str, key: str) -> None:
    chosen = scene.version("locked")
    scene.s3.put_object_legal_hold(LegalHold={"Status": "OFF"}, **chosen)
    scene.s3.delete_object(BypassGovernanceRetention=True, **chosen)
    scene.erased.add(tuple(chosen.values()))


def force_delete(scene: Scene, bucket: str, key: str) -> None:
    def names() -> set[tuple[str, ...]]:
        return {(bucket, it["Key"], it["VersionId"]) for it in versions(scene.s3, bucket)}

    def add_header(request: Any, **_: Any) -> None:
        request.headers.add_header("x-minio-force-delete", "true")

    before = names()
    scene.s3.meta.events.register("before-sign.s3.DeleteObject", add_header)
    ask(scene.s3.delete_object, Bucket=bucket, Key=key)
    scene.s3.meta.events.unregister("before-sign.s3.DeleteObject", add_header)
    scene.erased |= before - names()


def tag(scene: Scene, bucket: str, key: str) -> None:
    tags = scene.pick([], [{"Key": "t", "Value": "1"}], [{"Key": "t", "Value": "2"}])
    scene.s3.put_object_tagging(Tagging={"TagSet": tags}, **scene.version(bucket))


def acl(scene: Scene, bucket: str, key: str) -> None:
    scene.s3.put_object_acl(ACL=scene.pick("private", "public-read"), **scene.version("shared"))


def hold(scene: Scene, bucket: str, key: str) -> None:
    scene.s3.put_object_legal_hold(LegalHold={"Status": scene.pick("ON", "OFF")}, **scene.version("locked"))


def extend_retention(scene: Scene, bucket: str, key: str) -> None:
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": in_days(40 + int(scene.fresh("")))}
    scene.s3.put_object_retention(Retention=retention, **scene.version("locked"))


def shorten_retention(scene: Scene, bucket: str, key: str) -> None:
    retention = scene.pick({}, *({"Mode": it, "RetainUntilDate": in_days(1)} for it in ("GOVERNANCE", "COMPLIANCE")))
    scene.s3.put_object_retention(Retention=retention, BypassGovernanceRetention=True, **scene.version("locked"))
