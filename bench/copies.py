"""The cases of `compare` that copy: CopyObject through boto3, and `aws s3 mv`, which copies in parts and then deletes."""

import hashlib
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import servers

MIB = 1 << 20
SECTOR_BYTES = 512
BUCKET = "ringfort-bench-copies"
COPIES_PER_ROUND = 5


class Cost(NamedTuple):
    """Of one copy or move. Only servers that `compare` starts have the last two, and only those on a block device the last."""

    seconds: float
    cpu_seconds: float | None
    written_bytes: float | None


def written_bytes(stat: Path) -> int:
    """What a block device has written, once nothing is left in the page cache.

    /proc/PID/io would overstate small commits up to 64 times: it counts a whole large folio whenever one block of it is dirtied.
    """
    os.sync()
    return int(stat.read_text().split()[6]) * SECTOR_BYTES


class Case:
    """One case on one server. Its object has random bytes, which nothing can compress."""

    def __init__(self, server: Any, region: str, size: int) -> None:
        from harness.clients import s3_client  # The other cases need no boto3.

        self.server, self.region, self.size = server, region, size
        self.s3 = s3_client(server.endpoint, server.keys, region=region, read_timeout=600)
        self.rounds, self.key = 0, f"{type(self).__name__}/source"
        if BUCKET not in [bucket["Name"] for bucket in self.s3.list_buckets()["Buckets"]]:
            self.s3.create_bucket(Bucket=BUCKET)
        with tempfile.NamedTemporaryFile() as file:
            for _ in range(size // MIB):
                file.write(os.urandom(MIB))
            file.seek(0)
            self.digest = hashlib.file_digest(file, "sha256").digest()
            self.upload(Path(file.name))

    def upload(self, file: Path) -> None:
        raise NotImplementedError

    def round(self) -> Cost:
        """Leaves the newest copy under `key`, and no other."""
        raise NotImplementedError

    def timed(self, work: Callable[[str], object], keys: list[str]) -> Cost:
        stat = servers.device_stat() if self.server.processes else None

        def used() -> tuple[int, float]:
            return written_bytes(stat) if stat else 0, sum(process.cpu_seconds() for process in self.server.running)

        before, times = used(), []
        for key in keys:
            began = time.perf_counter()
            work(key)
            times.append(time.perf_counter() - began)
        # Replicas that are slower than their majority count too.
        time.sleep(0.5)
        written, cpu = ((after - first) / len(keys) for first, after in zip(before, used(), strict=True))
        return Cost(statistics.median(times), cpu if self.server.processes else None, written if stat else None)

    def finish(self) -> None:
        """Reads the last copy, whose sources are all deleted, and deletes it too."""
        read = hashlib.sha256()
        for piece in self.s3.get_object(Bucket=BUCKET, Key=self.key)["Body"].iter_chunks(MIB):
            read.update(piece)
        assert read.digest() == self.digest, "the copy differs from its source"
        self.s3.delete_object(Bucket=BUCKET, Key=self.key)


class Copy(Case):
    def upload(self, file: Path) -> None:
        self.s3.put_object(Bucket=BUCKET, Key=self.key, Body=file.read_bytes())

    def round(self) -> Cost:
        self.rounds += 1
        source, keys = f"{BUCKET}/{self.key}", [f"Copy/{self.rounds}-{number}" for number in range(COPIES_PER_ROUND)]
        cost = self.timed(lambda key: self.s3.copy_object(Bucket=BUCKET, Key=key, CopySource=source), keys)
        for key in [self.key, *keys[:-1]]:
            self.s3.delete_object(Bucket=BUCKET, Key=key)
        self.key = keys[-1]
        return cost


class Move(Case):
    def aws(self, *args: str) -> None:
        keys = {"AWS_ACCESS_KEY_ID": self.server.keys.access_key, "AWS_SECRET_ACCESS_KEY": self.server.keys.secret_key}
        # The user's own files could change the size of parts.
        env = {**os.environ, **keys, "AWS_CONFIG_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}
        argv = ["aws", "--endpoint-url", self.server.endpoint, "--region", self.region, "s3", *args, "--only-show-errors"]
        done = subprocess.run(argv, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr.strip()

    def upload(self, file: Path) -> None:
        self.aws("cp", str(file), f"s3://{BUCKET}/{self.key}")

    def round(self) -> Cost:
        self.rounds += 1
        source, self.key = self.key, f"Move/{self.rounds}"
        return self.timed(lambda key: self.aws("mv", f"s3://{BUCKET}/{source}", f"s3://{BUCKET}/{key}"), [self.key])


CASES: dict[str, type[Case]] = {"copy-64m": Copy, "aws-mv": Move}
