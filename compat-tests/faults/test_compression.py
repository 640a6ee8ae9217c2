"""Compressed buckets take less disk, and no client can tell."""

import base64
import hashlib
import os
import subprocess
import zlib
from contextlib import ExitStack, contextmanager
from itertools import accumulate, pairwise

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from harness import release
from harness.clients import error_of
from harness.made import made_bytes, made_hex, made_log
from harness.minio_volume import Volume
from harness.names import fresh_name
from harness.peers import program
from harness.process import wait_until
from harness.segments import Disk, flip
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

LAST_RELEASE = "4b017056"
MIB = 1 << 20
BLOCK, CHUNK = MIB // 4, 4 * MIB
FLAGS = ("--partitions", "16", "--allow-sse-c-over-http")
LOG = made_log("log", 5 * MIB + 12_345)
# Inline, of one block, and of two chunks.
BODIES = {"inline": LOG[:5_000], "block": LOG[:200_000], "chunks": LOG}
PARTS = [
    # A block that does not shrink lies in a chunk that does.
    LOG[:MIB] + made_bytes(1, 2 * BLOCK) + LOG[MIB + 2 * BLOCK :],
    # A chunk that does not shrink comes before one that does, and the part ends with a block.
    made_bytes(2, CHUNK) + made_hex(3, MIB),
    LOG[: BLOCK + 1],
]
SSE_S3, SSE_KMS = {"ServerSideEncryption": "AES256"}, {"ServerSideEncryption": "aws:kms"}
SSE_C = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


@contextmanager
def running(folder, *flags, disks=("data",), binary=None):
    made = Store(folder, disks, (*FLAGS, *flags))
    try:
        made.run_with(binary or made.binary)
        yield made
    finally:
        made.process.kill()
    assert "panicked at" not in made.process.log_path.read_text()


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with running(tmp_path_factory.mktemp("compression")) as made:
        yield made


class Bucket:
    """A new bucket, and the bodies that it owes."""

    def __init__(self, store, compression=None):
        self.store, self.s3, self.name, self.bodies = store, store.s3(), fresh_name(), {}
        store.ringfort("bucket", "create", self.name, *(("--compression", compression) if compression else ()))

    def at(self, key):
        return {"Bucket": self.name, "Key": key}

    def put(self, bodies, **more):
        for key, body in bodies.items():
            self.s3.put_object(**self.at(key), Body=body, **more)
        self.bodies |= bodies

    def upload(self, key, parts, **more):
        upload = self.at(key) | {"UploadId": self.s3.create_multipart_upload(**self.at(key), **more)["UploadId"]}
        secret = more if more == SSE_C else {}
        etags = [self.s3.upload_part(**upload, **secret, PartNumber=n, Body=part)["ETag"] for n, part in enumerate(parts, 1)]
        return self.complete(upload, etags, b"".join(parts))

    def complete(self, upload, etags, body):
        self.bodies[upload["Key"]] = body
        parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
        return self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def get(self, key, **more):
        return self.s3.get_object(**self.at(key), **more)["Body"].read()

    def assert_intact(self, **more):
        assert [key for key, body in self.bodies.items() if self.get(key, ChecksumMode="ENABLED", **more) != body] == []

    def saved_share(self):
        """What `bucket show` says, once it has counted the plain bytes of all bodies."""
        size = sum(map(len, self.bodies.values()))

        def counted():
            shown = self.store.ringfort("bucket", "show", self.name)
            return (shown["usage"] or {}).get("bytes") == size and shown["saved_bytes"] is not None and shown

        return wait_until(counted, f"a usage of {size} bytes", 60)["saved_bytes"] / size

    def set(self, compression):
        self.store.ringfort("bucket", "compression", self.name, compression)


def disks_of(store):
    return [Disk(folder) for folder in sorted({it.parent for disk in store.disks for it in disk.rglob("segment-*")})]


@pytest.mark.parametrize("encryption", [{}, SSE_S3], ids=["plain", "encrypted"])
def test_ranges_meet_every_boundary_of_blocks_chunks_and_parts(store, encryption):
    bucket = Bucket(store, "encrypted-too")
    bucket.put(BODIES, **encryption)
    bucket.upload("parts", PARTS, **encryption)
    assert bucket.saved_share() > 0.4

    for key, body in bucket.bodies.items():
        ends = accumulate(map(len, PARTS if key == "parts" else [body]), initial=0)
        edges = [edge for start, end in pairwise(ends) for edge in range(start, end, BLOCK)] + [len(body)]
        ranges = [(start, end) for at, to in pairwise(edges) for start, end in [(at, at + 1), (to - 1, to), (to - 1, to + 1), (at, to)]]
        ranges += [(max(at - 1, 0), to + 1) for at, to in pairwise(edges[::3])]
        assert [(start, end) for start, end in ranges if bucket.get(key, Range=f"bytes={start}-{end - 1}") != body[start:end]] == [], key
        assert bucket.get(key, Range="bytes=-4097") == body[-4097:]
        assert error_of(bucket.get, key, Range=f"bytes={len(body)}-") == (416, "InvalidRange")
    assert all(bucket.get("parts", PartNumber=number) == part for number, part in enumerate(PARTS, 1))


@pytest.mark.parametrize("key", BODIES)
def test_sizes_etags_and_checksums_are_those_of_the_plain_bytes(store, key):
    bucket, body = Bucket(store, "on"), BODIES[key]
    bucket.put({key: body}, ChecksumAlgorithm="CRC32")
    assert bucket.saved_share() > 0.6
    etag, crc = f'"{hashlib.md5(body).hexdigest()}"', base64.b64encode(zlib.crc32(body).to_bytes(4)).decode()
    head = bucket.s3.head_object(**bucket.at(key), ChecksumMode="ENABLED")
    assert (head["ContentLength"], head["ETag"], head["ChecksumCRC32"], head.get("ContentEncoding")) == (len(body), etag, crc, None)
    assert [(it["Size"], it["ETag"]) for it in bucket.s3.list_objects_v2(Bucket=bucket.name)["Contents"]] == [(len(body), etag)]
    assert error_of(bucket.put, {key: body[::-1]}, ChecksumCRC32=crc) == (400, "BadDigest")
    bucket.assert_intact()


def test_parts_shrink_and_keep_their_sizes(store):
    bucket, parts = Bucket(store, "on"), [LOG, LOG[:5_000]]
    digests = b"".join(hashlib.md5(part).digest() for part in parts)
    assert bucket.upload("parts", parts)["ETag"] == f'"{hashlib.md5(digests).hexdigest()}-2"'
    assert bucket.saved_share() > 0.6
    assert [bucket.s3.head_object(**bucket.at("parts"), PartNumber=n)["ContentLength"] for n in (1, 2)] == list(map(len, parts))


@pytest.mark.parametrize(("source_setting", "target_setting"), [("on", "on"), ("on", "off"), ("off", "on")])
def test_copies_outlive_their_source(store, source_setting, target_setting):
    source, target = Bucket(store, source_setting), Bucket(store, target_setting)
    source.put(BODIES)
    source.upload("parts", PARTS)
    for key, body in source.bodies.items():
        target.s3.copy_object(**target.at(key), CopySource=source.at(key))
        target.bodies[key] = body

    # A whole part, a range that cuts blocks and chunks, and a range inside a block.
    ranges = [(0, len(PARTS[0])), (BLOCK - 1, 10 * MIB + 7), (BLOCK + 1, BLOCK + 9_000)]
    upload = target.at("ranges") | {"UploadId": target.s3.create_multipart_upload(**target.at("ranges"))["UploadId"]}
    copied = [
        target.s3.upload_part_copy(**upload, PartNumber=n, CopySource=source.at("parts"), CopySourceRange=f"bytes={start}-{end - 1}")
        for n, (start, end) in enumerate(ranges, 1)
    ]
    body = b"".join(source.bodies["parts"][start:end] for start, end in ranges)
    target.complete(upload, [it["CopyPartResult"]["ETag"] for it in copied], body)

    for key in source.bodies:
        source.s3.delete_object(**source.at(key))
    target.assert_intact()
    assert target.get("ranges", Range=f"bytes={len(PARTS[0]) - 1}-") == body[len(PARTS[0]) - 1 :]
    if source_setting == target_setting:
        assert target.saved_share() > 0.3


@pytest.mark.parametrize(
    ("setting", "encryption", "shrinks"),
    [
        (None, {}, False),
        ("on", SSE_S3, False),
        ("on", SSE_KMS, False),
        ("on", SSE_C, False),
        ("encrypted-too", SSE_S3, True),
        ("encrypted-too", SSE_KMS, True),
        ("encrypted-too", SSE_C, False),
    ],
    ids=["default", "on-s3", "on-kms", "on-c", "too-s3", "too-kms", "too-c"],
)
def test_a_length_reveals_secrets_only_on_request(store, setting, encryption, shrinks):
    source, bucket = Bucket(store, "on"), Bucket(store, setting)
    source.put({"source": LOG[:MIB]})
    bucket.put({"inline": LOG[:5_000], "chunk": LOG[:MIB]}, **encryption)
    bucket.upload("parts", [LOG[:MIB]], **encryption)
    if encryption:
        bucket.s3.copy_object(**bucket.at("copy"), CopySource=source.at("source"), **encryption)
        bucket.bodies["copy"] = LOG[:MIB]
    share = bucket.saved_share()
    assert share > 0.6 if shrinks else share == 0
    bucket.assert_intact(**(SSE_C if encryption == SSE_C else {}))


def test_a_clone_and_a_rewind_keep_bodies_readable(store):
    """A clone once dropped the tag that marks a body as compressed."""
    bucket = Bucket(store, "on")
    bucket.s3.put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"})
    bucket.put(BODIES)
    store.ringfort("snapshot", "create", bucket.name, "good")
    for key in BODIES:
        bucket.s3.delete_object(**bucket.at(key))
    assert store.ringfort("bucket", "restore", bucket.name, "--snapshot", "good")["restored"] == len(BODIES)
    bucket.assert_intact()

    source, bucket.name = bucket.name, fresh_name()
    assert store.ringfort("bucket", "clone", source, bucket.name, "--snapshot", "good")["state"] == "done"
    bucket.assert_intact()
    assert bucket.saved_share() > 0.6


def test_a_quota_counts_plain_bytes(store):
    bucket = Bucket(store, "on")
    store.ringfort("bucket", "quota", bucket.name, "--bytes", MIB + 5_000)
    bucket.put({"first": LOG[:MIB]})
    assert bucket.saved_share() > 0.6
    assert error_of(bucket.put, {"second": LOG[:5_001]}) == (403, "QuotaExceeded")
    bucket.put({"second": LOG[:5_000]})


def test_rewrite_converts_in_both_directions(store):
    bucket = Bucket(store)
    bucket.put(BODIES)
    bucket.upload("parts", PARTS)
    listed = bucket.s3.list_objects_v2(Bucket=bucket.name)["Contents"]
    for setting in "on", "off":
        bucket.set(setting)
        for rewritten in len(listed), 0:
            (job,) = store.ringfort("rewrite", "relocate", bucket.name, "--recompress", "--wait")["rewrites"]
            assert (job["state"], job["rewritten"]) == ("done", rewritten)
        share = bucket.saved_share()
        assert share > 0.4 if setting == "on" else share == 0
        assert bucket.s3.list_objects_v2(Bucket=bucket.name)["Contents"] == listed
        bucket.assert_intact()


def test_the_disk_holds_what_is_reported_and_extract_gives_plain_bytes(tmp_path):
    with running(tmp_path) as store:
        bucket = Bucket(store, "encrypted-too")
        bucket.put(BODIES | {"random": made_bytes(4, MIB)})
        bucket.upload("parts", PARTS, **SSE_S3)
        share = bucket.saved_share()
        store.ringfort("kms", "export", "--output", tmp_path / "keys")
    (disk,) = disks_of(store)
    stored = sum(it.end - it.payload_at for it in disk.live.values())
    assert stored / sum(map(len, bucket.bodies.values())) == pytest.approx(1 - share, abs=0.01) and share > 0.4

    flags = ["--disk", store.data / "disk1", "--kms-key-file", tmp_path / "keys", "--to", tmp_path / "out"]
    subprocess.run([store.binary, "extract", *flags], check=True)
    assert [key for key, body in bucket.bodies.items() if (tmp_path / "out/objects" / bucket.name / key).read_bytes() != body] == []


@pytest.mark.parametrize("flags", [(), ("--code=2+1",)], ids=["replicas", "coded"])
def test_a_flipped_bit_is_repaired_or_gives_an_error(tmp_path, flags):
    def rot(disks):
        """Flips a bit of each chunk: in its first block, in its middle, or in its table."""
        store.stop()
        for disk in disks_of(store)[disks]:
            assert len(disk.chunks()) == 3
            for number, (_, it) in enumerate(sorted(disk.chunks().items())):
                flip(it.path, (it.payload_at + 100, (it.payload_at + it.end) // 2, it.end - 20)[number], 3)
        store.start()

    with running(tmp_path, *flags, disks="abc") as store:
        bucket = Bucket(store, "on")
        bucket.put({str(number): made_hex(number, CHUNK) for number in range(3)})
        assert bucket.saved_share() > 0.4
        wait_until(lambda: all(len(it.chunks()) == 3 for it in disks_of(store)), "the last replica", 60, 0.5)

        # The bodies outlive damage to every disk only if each is repaired before the next one rots.
        for number in range(3):
            rot(slice(number, number + 1))
            bucket.assert_intact()
            store.ringfort("scrub", "--wait")

        rot(slice(3))
        for key, body in bucket.bodies.items():
            received = bytearray()
            with pytest.raises((BotoCoreError, ClientError)):
                for piece in bucket.s3.get_object(**bucket.at(key))["Body"].iter_chunks(1 << 16):
                    received += piece
            assert body.startswith(received)


@release.long_unless_built(LAST_RELEASE)
def test_compression_waits_for_the_raise_and_the_last_release_opens_the_store_until_then(tmp_path):
    def waits():
        return "compression-waits" in [it["code"] for it in store.ringfort("doctor", codes=(0, 1))["findings"]]

    new, old = os.environ["RINGFORT_BIN"], release.binary_of(LAST_RELEASE)
    with running(tmp_path, binary=old) as store:
        # MinIO's variables count only with MinIO's command line, which names the folder without a flag.
        store.process.restart_argv.remove("--data")
        store.process.env = {**os.environ, "MINIO_COMPRESSION_ENABLE": "on"}
        store.run_with(new)
        wait_until(waits, "a finding of doctor", 60)
        bucket = Bucket(store)
        for words in ("compression", bucket.name, "on"), ("create", "refused", "--compression", "on"):
            refusal = store.run("bucket", *words)
            assert refusal.returncode != 0 and "level 7" in refusal.stderr, refusal
        assert [it["Name"] for it in bucket.s3.list_buckets()["Buckets"]] == [bucket.name]
        bucket.put(BODIES)
        bucket.upload("parts", [LOG])

        store.run_with(old)
        bucket.assert_intact()

        store.run_with(new)
        store.raise_level(status_codes=(0, 1))
        wait_until(lambda: not waits(), "the end of the finding", 60)
        bucket.assert_intact()
        later = Bucket(store)
        later.put(BODIES)
        assert later.saved_share() > 0.6


@pytest.mark.skipif(os.geteuid() != 0, reason="a file system can be mounted by root only")
def test_a_minio_volume_is_taken_over_on_a_disk_that_its_plain_bytes_would_not_fit(tmp_path):
    minio, volume, image = program("minio"), Volume(tmp_path, has_kms=False), tmp_path / "image"
    disk_bytes, (drive,) = 640 * MIB, volume.drives
    keys = [f"{number}.txt" for number in range(disk_bytes // len(LOG) + 1)]
    with ExitStack() as undo:
        drive.mkdir()
        with image.open("wb") as file:
            file.truncate(disk_bytes)
        undo.callback(image.unlink)
        subprocess.run(["mkfs.ext4", "-q", image], check=True)
        mounted = subprocess.run(["mount", "-o", "loop", image, drive], capture_output=True, text=True, check=False)
        if mounted.returncode != 0:
            pytest.skip(f"cannot mount here: {mounted.stderr.strip()}")
        undo.callback(subprocess.run, ["umount", drive], check=True)

        with volume.on_minio(minio):
            volume.s3.create_bucket(Bucket="logs")
            for key in keys:
                volume.s3.put_object(Bucket="logs", Key=key, Body=key.encode() + LOG)
            listed = volume.s3.list_objects_v2(Bucket="logs")["Contents"]
        assert sum(it["Size"] for it in listed) > disk_bytes

        with volume.started():
            wait_until(volume.is_serving, "the end of the takeover", 600, 0.5)
            for it in listed:
                got = volume.s3.get_object(Bucket="logs", Key=it["Key"])
                assert (got["ETag"], got["Body"].read() == it["Key"].encode() + LOG) == (it["ETag"], True)
