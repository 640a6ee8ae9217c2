"""Draws the requests of clients and administrators, and has those that change whole buckets."""

import json
from collections.abc import Callable
from contextlib import suppress

from botocore.exceptions import ClientError

from . import objects
from .identities import change_identity
from .requests import KEYS, Scene, address, buckets, versions
from .settings import change_setting

type Weights = dict[Callable[[Scene, str, str], None], int]

LASTING = ["plain", "locked", "shared"]
BUCKETS_MAX = 5


def furnish(scene: Scene) -> None:
    scene.s3.create_bucket(Bucket="plain")
    scene.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    scene.s3.create_bucket(Bucket="shared", ObjectOwnership="ObjectWriter")
    scene.leader.demand("account create guest")
    guest = json.loads(scene.leader.demand("key create --owner guest --role admin --json"))
    scene.secrets.append((guest["access_key"], guest["secret_key"]))
    for bucket in 2 * LASTING:
        objects.put(scene, bucket, scene.pick(*KEYS))


def snapshot(scene: Scene, bucket: str, key: str) -> None:
    name, cli = scene.fresh("snap"), scene.leader.cli
    if not cli(f"snapshot create {bucket} {name} --wait").is_ok:
        return
    with suppress(ClientError):
        objects.delete(scene, bucket, scene.pick(*KEYS))
        objects.put(scene, bucket, key)
    if scene.draws.random() < 0.7 or len(buckets(scene.s3)) >= BUCKETS_MAX:
        cli(f"bucket restore {bucket} --snapshot {name}")
    else:
        cli(f"bucket clone {bucket} {name} --snapshot {name} --prefix a")
    cli(f"snapshot delete {bucket} {name}")


def rewrite(scene: Scene, bucket: str, key: str) -> None:
    scene.leader.cli(scene.pick(f"rewrite encrypt {bucket} --wait", "kms rotate vault", f"rewrite rewrap {bucket} --wait"))


def create_bucket(scene: Scene, bucket: str, key: str) -> None:
    if len(buckets(scene.s3)) < BUCKETS_MAX:
        name = scene.free_names.pop() if scene.free_names else scene.fresh("new")
        scene.s3.create_bucket(Bucket=name)
        objects.put(scene, name, key)


def delete_bucket(scene: Scene, bucket: str, key: str) -> None:
    for name in [it for it in buckets(scene.s3) if it not in LASTING][:1]:
        print("  deletes", name)
        for version in (address(name, it) for it in versions(scene.s3, name)):
            scene.s3.delete_object(**version)
            scene.erased.add(tuple(version.values()))
        scene.s3.delete_bucket(Bucket=name)
        scene.free_names.append(name)


def quota(scene: Scene, bucket: str, key: str) -> None:
    room = len(versions(scene.s3, bucket)) + scene.pick(0, 2, 9)
    scene.leader.cli(f"bucket quota {bucket} --objects {scene.pick(room or 1, 'none')}")


LABELS: Weights = {objects.tag: 5, objects.acl: 3, objects.hold: 3, objects.extend_retention: 2, objects.shorten_retention: 2}
EVERYTHING: Weights = LABELS | {
    objects.put: 14,
    objects.guest_put: 2,
    objects.multipart: 2,
    objects.copy: 4,
    objects.batch: 1,
    objects.delete: 6,
    objects.erase: 7,
    objects.erase_locked: 1,
    objects.force_delete: 1,
    change_setting: 9,
    change_identity: 6,
    snapshot: 1,
    rewrite: 1,
    create_bucket: 2,
    delete_bucket: 2,
    quota: 1,
}


def work(scene: Scene, steps: int, weights: Weights = EVERYTHING) -> None:
    for request in scene.draws.choices(list(weights), list(weights.values()), k=steps):
        bucket, key = scene.pick(*buckets(scene.s3)), scene.pick(*KEYS)
        print(scene.leader.name, request.__name__, bucket, key)
        try:
            request(scene, bucket, key)
        except ClientError as error:
            print("  refused:", error.response["Error"]["Code"])
            assert error.response["Error"]["Code"] != "InternalError", error
