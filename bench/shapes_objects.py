"""The shapes of objects: a prefix that serves as a queue, and small ranges of a large object."""

import contextlib
import http.client
import itertools
import json
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from harness.clients import s3_client
from shape import Bench, Figure, Shape, cpu_ms

BUCKET = "shapes"
MIB = 1 << 20


class Queue:
    """A bucket whose keys are written and deleted in ascending order. One key at the end stays."""

    def __init__(self, server: Any, is_versioned: bool) -> None:
        self.server, self.s3 = server, s3_client(server.endpoint, server.keys)
        self.numbers = itertools.count()
        self.s3.create_bucket(Bucket=BUCKET)
        if is_versioned:
            self.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        # Unsigned PUTs make the filling several times quicker than boto3 would.
        if not server.is_peer:
            self.s3.delete_public_access_block(Bucket=BUCKET)
        rule = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        self.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [rule]}))
        self.s3.put_object(Bucket=BUCKET, Key="queue/next", Body=b"x")

    def put_and_delete(self, count: int) -> None:
        keys = [f"queue/{next(self.numbers):09}" for _ in range(count)]
        with contextlib.closing(http.client.HTTPConnection(self.server.endpoint.removeprefix("http://"))) as connection:
            for key in keys:
                connection.request("PUT", f"/{BUCKET}/{key}", b"x")
                answer = connection.getresponse()
                assert (answer.read(), answer.status) == (b"", 200), f"PUT {key}: {answer.status}"
        deleted = self.s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys], "Quiet": True})
        assert not deleted.get("Errors"), deleted["Errors"][0]

    def churn(self, stop: threading.Event) -> None:
        """Ten keys a second come and go."""
        due = time.monotonic()
        while not stop.wait(due - time.monotonic()):
            self.put_and_delete(1)
            due += 0.1

    def poll(self) -> None:
        assert self.s3.list_objects_v2(Bucket=BUCKET, Prefix="queue/")["Contents"][-1]["Key"] == "queue/next"

    def poll_cost(self) -> float:
        """Polls for three seconds to warm up, and measures for about as long again."""
        end, polls = time.monotonic() + 3, 0
        while time.monotonic() < end:
            self.poll()
            polls += 1
        return cpu_ms(self.server, self.poll, times=max(1, polls // 5))


def queue(bench: Bench, is_versioned: bool) -> Iterator[Figure]:
    name = "CPU ms per listing, by deletions"
    with bench.server() as server, ThreadPoolExecutor(24) as pool:
        spool = Queue(server, is_versioned)
        yield Figure(name, 0, spool.poll_cost())
        # MinIO writes small objects ten times more slowly.
        for done, size in itertools.pairwise((0, *bench.sizes(10_000 if bench.is_minio else 100_000))):
            list(pool.map(spool.put_and_delete, [min(250, size - at) for at in range(done, size, 250)]))
            stop = threading.Event()
            churn = pool.submit(spool.churn, stop)
            try:
                yield Figure(name, size, spool.poll_cost())
            finally:
                stop.set()
                churn.result()


def ranges(bench: Bench) -> Iterator[Figure]:
    """Objects are built from copied parts. Ringfort links those, but MinIO writes each byte, so it gets smaller objects."""
    draw = random.Random(1)
    part = draw.randbytes(64 * MIB)
    with bench.server(code=(2, 1)) as server, ThreadPoolExecutor(4) as pool:
        s3 = s3_client(server.endpoint, server.keys)
        s3.create_bucket(Bucket=BUCKET)
        s3.put_object(Bucket=BUCKET, Key="part", Body=part)

        def copy(upload: dict[str, str], number: int) -> dict[str, Any]:
            copied = s3.upload_part_copy(**upload, PartNumber=number, CopySource=f"{BUCKET}/part")
            return {"PartNumber": number, "ETag": copied["CopyPartResult"]["ETag"]}

        def read(parts: int) -> None:
            offset, length = draw.randrange(63 * MIB), 64 << 10
            first = draw.randrange(parts) * len(part) + offset
            body = s3.get_object(Bucket=BUCKET, Key=str(parts), Range=f"bytes={first}-{first + length - 1}")["Body"].read()
            assert body == part[offset : offset + length], f"wrong bytes at {first}"

        sizes = bench.sizes(20) if bench.is_minio else (bench.sizes(160)[0], *bench.sizes(960))
        for parts in sizes:
            upload = {"Bucket": BUCKET, "Key": str(parts)}
            upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
            copied = list(pool.map(partial(copy, upload), range(1, parts + 1)))
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": copied})
        for parts in sizes:
            yield Figure("CPU ms per 64 KiB, by MiB of the object", 64 * parts, cpu_ms(server, partial(read, parts), times=200))


SHAPES: dict[str, Shape] = {
    "queue": partial(queue, is_versioned=False),
    "versioned-queue": partial(queue, is_versioned=True),
    "range": ranges,
}
