"""Sealed chunks between real processes: the stored format, and frames that change on disk or in transit."""

import contextlib
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.process import wait_until
from harness.relay import Relay
from harness.segments import Disk, flip
from harness.store import Store

BUCKET = "sealed"
FRAME, STORED_FRAME = 65536, 65536 + 16
SIZE, STORED_SIZE = 3 * FRAME, 3 * STORED_FRAME
# Each takes a chunk of three frames, and the same plaintext as it was sealed earlier.
DAMAGE = {
    "flipped": lambda chunk, _: bytes([chunk[0] ^ 1]) + chunk[1:],
    "swapped": lambda chunk, _: chunk[STORED_FRAME:] + chunk[:STORED_FRAME],
    "truncated": lambda chunk, _: chunk[:100],
    "replayed": lambda _, earlier: earlier,
}

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


class DamagingRelay(Relay):
    """Stands before a node. Records the traffic, and applies the `pending` changes to the next sealed payloads."""

    def __init__(self) -> None:
        super().__init__("")
        self.pending, self.payloads, self.heard = [], [], bytearray()

    def finish_request(self, *args: object) -> None:
        # The node chooses its port after it has been told the relay's.
        self.upstream = json.loads(self.node_settings.read_text())["listen"]
        super().finish_request(*args)

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with source.makefile("rb") as stream:
            while first := stream.read(1):
                if first == b"\xff":
                    rest = stream.read(STORED_SIZE)
                    self.payloads.append(rest)
                    rest = self.pending.pop()(rest) if self.pending else rest
                else:
                    rest = stream.read(4)
                    rest += stream.read(int.from_bytes(rest[2:], "big"))
                self.heard.extend(rest)
                sink.sendall(first + rest)
                if first == b"\xff" and len(rest) < STORED_SIZE:
                    break


@contextlib.contextmanager
def running(cluster):
    cluster.start()
    try:
        s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"total_max_attempts": 1})
        s3.create_bucket(Bucket=BUCKET)
        yield s3
        assert not cluster.panics()
    finally:
        cluster.stop()


@pytest.fixture(scope="module")
def three():
    cluster = Cluster(gateways=1, settings=FEW_PARTITIONS)
    with running(cluster) as s3:
        yield cluster, s3


def disks(cluster):
    return [cluster.folder / node.name / "disk1" for node in cluster.nodes]


def decrypted(cluster, key, *more):
    script = Path(__file__).parents[2] / "tools" / "decrypt_object.py"
    return subprocess.run([sys.executable, script, key, *disks(cluster), *more], stdout=subprocess.PIPE, check=True).stdout


def get(s3, key, **more):
    return s3.get_object(Bucket=BUCKET, Key=key, **more)["Body"].read()


def overwrite(record, payload):
    with open(record.path, "r+b") as file:
        file.seek(record.payload_at)
        file.write(payload.ljust(STORED_SIZE, b"\0"))


def test_another_library_decompresses_what_is_stored(tmp_path):
    cluster = Cluster(gateways=1, settings=FEW_PARTITIONS)
    with running(cluster) as s3:
        cluster.admin("bucket", "compression", BUCKET, "encrypted-too")
        cluster.admin("kms", "export", "--output", str(tmp_path / "keys"))
        bodies = {"inline": b"inline " * 1000, "chunks": os.urandom(4 << 20) + os.urandom(200_000).hex().encode()}
        for key, body in bodies.items():
            s3.put_object(Bucket=BUCKET, Key=key, Body=body, ServerSideEncryption="AES256")
            assert decrypted(cluster, key, "--key-file", tmp_path / "keys") == body
        wait_until(lambda: (cluster.admin("bucket", "show", BUCKET)["saved_bytes"] or 0) > 190_000, "the savings", 60)


def test_another_library_decrypts_what_is_stored(three):
    cluster, s3 = three
    bodies = [os.urandom(5 << 20), os.urandom(1000)]
    upload = {"Bucket": BUCKET, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, Metadata={"a": "b"})["UploadId"]
    parts = [{"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=it)["ETag"]} for n, it in enumerate(bodies, 1)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/parts")
    s3.put_object_tagging(Bucket=BUCKET, Key="copy", Tagging={"TagSet": [{"Key": "c", "Value": "d"}]})
    assert decrypted(cluster, "parts") == decrypted(cluster, "copy") == b"".join(bodies)
    for chunk in Disk(disks(cluster)[0]).chunks().values():
        assert not any(body[:32] in chunk.payload() for body in bodies)


@pytest.mark.parametrize("kind", ["SSE-S3", "SSE-KMS", "SSE-C"])
def test_another_library_decrypts_an_encrypted_object_only_with_its_key(three, tmp_path, kind):
    cluster, s3 = three
    keys, wrong, customer = tmp_path / "keys", tmp_path / "wrong", os.urandom(32)
    wrong.write_text(f"master:{os.urandom(32).hex()}\n")
    encryption = {
        "SSE-S3": {"ServerSideEncryption": "AES256"},
        "SSE-KMS": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "app", "SSEKMSEncryptionContext": "eyJhIjoiYiJ9"},
        "SSE-C": {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": customer},
    }[kind]
    if kind == "SSE-KMS":
        cluster.admin("kms", "create", "app")
    bodies = {f"{kind}/{size}": os.urandom(size) for size in (1000, SIZE + 1)}
    for key, body in bodies.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body, **encryption)
    if kind == "SSE-C":
        keys.write_bytes(customer)
    else:
        cluster.admin("kms", "export", "--output", keys)
    for key, body in bodies.items():
        assert decrypted(cluster, key, "--key-file", keys) == body
    with pytest.raises(subprocess.CalledProcessError):
        decrypted(cluster, key, "--key-file", wrong)


def test_damage_on_disk_is_never_served_and_a_read_has_it_repaired(three):
    cluster, s3 = three
    body = os.urandom(SIZE)
    for key in ("earlier", *DAMAGE):
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        cluster.wait_converged()
    copies = [Disk(disk).chunks() for disk in disks(cluster)]
    earlier, *chunks = list(copies[0].values())[-1 - len(DAMAGE) :]
    intact = {chunk.name: chunk.payload() for chunk in chunks}
    for (key, damage), (name, payload) in zip(DAMAGE.items(), intact.items(), strict=True):
        for disk in copies:
            overwrite(disk[name], damage(payload, earlier.payload()))
        for span in ("bytes=0-", "bytes=200-201"):
            with pytest.raises(ClientError, match="InternalError"):
                get(s3, key, Range=span)
        overwrite(copies[0][name], payload)
        assert get(s3, key, Range="bytes=200-201") == body[200:202]
        assert get(s3, key) == body

    def is_repaired():
        now = (Disk(disk).chunks() for disk in disks(cluster)[1:])
        return all(disk[name].payload() == payload for disk in now for name, payload in intact.items())

    wait_until(is_repaired, "intact copies on all disks", 120, 2)


def test_a_flipped_bit_in_the_servers_own_page_cache_is_never_served(tmp_path):
    """One process reads its own cache in small pieces, and must go on from another disk in the middle of a chunk."""
    store, body = Store(tmp_path, disks=("a", "b", "c"), more=("--partitions", "16")).start(), os.urandom((6 << 20) + 17)
    folders = [store.data / "disk1", *store.disks[1:]]
    try:
        s3 = store.s3()
        s3.create_bucket(Bucket=BUCKET)
        s3.put_object(Bucket=BUCKET, Key="k", Body=body)
        wait_until(lambda: all(len(Disk(disk).chunks()) == 2 for disk in folders), "both chunks on all disks", 60)
        assert get(s3, "k") == body
        intact = {name: chunk.payload() for name, chunk in Disk(folders[0]).chunks().items()}
        # The reader prefers one disk for each chunk, so each disk is the only intact one in turn.
        for spared in folders:
            for disk in set(folders) - {spared}:
                for chunk in Disk(disk).chunks().values():
                    if chunk.payload() == intact[chunk.name]:
                        flip(chunk.path, chunk.payload_at + (700 << 10), 3)
            assert get(s3, "k", Range=f"bytes=5-{len(body) - 2}") == body[5:-1]
            for disk in folders:
                for chunk in Disk(disk).chunks().values():
                    overwrite(chunk, intact[chunk.name])
    finally:
        store.stop()


def test_damage_in_transit_is_neither_acknowledged_nor_served():
    relay, body = DamagingRelay(), os.urandom(SIZE)
    cluster = Cluster(nodes=1, gateways=1, replicas=1, settings={**FEW_PARTITIONS, "RINGFORT_ADVERTISE": relay.address})
    relay.node_settings = cluster.folder / "n1" / "settings.json"
    with relay, running(cluster) as s3:
        s3.put_object(Bucket=BUCKET, Key="earlier", Body=body)
        for key, damage in DAMAGE.items():
            change = [lambda chunk, damage=damage: damage(chunk, relay.payloads[0])]
            relay.pending += change
            s3.put_object(Bucket=BUCKET, Key=key, Body=body)
            assert not relay.pending
            relay.pending += change
            assert get(s3, key) == body
            assert not relay.pending
        # What crossed the network is what is stored: retries send the same bytes, and nothing encrypts them again.
        assert set(relay.payloads) == {chunk.payload() for chunk in Disk(disks(cluster)[0]).chunks().values()}
        assert body[:32] not in relay.heard
        assert b"truncated" not in relay.heard
