"""A user who keeps running `aws s3 sync` into a versioned bucket, and remembers every version that must exist."""

import random
import threading
from collections import defaultdict
from pathlib import Path

from .cli import AwsCli
from .clients import s3_client
from .cluster import Keys
from .made import made_bytes
from .names import fresh_name

FILES = 12
CHANGES_PER_SYNC = 4
# Above the CLI's threshold for multipart uploads.
MULTIPART_BYTES = 9 << 20


class SyncClient(threading.Thread):
    def __init__(self, endpoint: str, keys: Keys, folder: Path, seed: int) -> None:
        super().__init__(daemon=True)
        self.aws, self.s3 = AwsCli(endpoint, keys), s3_client(endpoint, keys, retries={"mode": "standard"})
        self.bucket, self.folder, self.random = fresh_name(), folder, random.Random(seed)
        # The sizes of each key's versions, oldest first. No size repeats.
        self.kept: dict[str, list[int]] = defaultdict(list)
        self.stopped, self.done = threading.Event(), 0
        self.failure: Exception | None = None
        folder.mkdir()
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})

    def run(self) -> None:
        try:
            while not self.stopped.is_set():
                self.sync()
                self.change_older_versions()
                self.done += 1
        except Exception as failure:
            self.failure = failure

    def sync(self) -> None:
        for position, number in enumerate(self.random.sample(range(FILES), CHANGES_PER_SYNC)):
            is_large = position == 0 and self.done % 8 == 0
            key, size = f"file-{number}", self.done + (MULTIPART_BYTES if is_large else self.random.choice((300, 20_000, 200_000)))
            (self.folder / key).write_bytes(made_bytes(f"{key}/{size}", size))
            self.kept[key].append(size)
        self.aws.run("s3", "sync", "--size-only", str(self.folder), f"s3://{self.bucket}")

    def change_older_versions(self) -> None:
        """Tags one and deletes another, so that each release reads what the other did to them."""
        key = max(self.kept, key=lambda key: len(self.kept[key]))
        if len(self.kept[key]) < 3:
            return
        oldest, second, *_ = self.version_ids(key)
        at, tags = {"Bucket": self.bucket, "Key": key}, [{"Key": "round", "Value": str(self.done)}]
        self.s3.put_object_tagging(**at, VersionId=oldest, Tagging={"TagSet": tags})
        self.s3.delete_object(**at, VersionId=second)
        del self.kept[key][1]
        assert self.s3.get_object_tagging(**at, VersionId=oldest)["TagSet"] == tags

    def version_ids(self, key: str) -> list[str]:
        listed = self.s3.list_object_versions(Bucket=self.bucket, Prefix=key)["Versions"]
        return [version["VersionId"] for version in reversed(listed) if version["Key"] == key]

    def end(self) -> None:
        self.stopped.set()
        self.join()
        assert self.failure is None and self.done > 0, f"after {self.done} syncs: {self.failure!r}"

    def check(self) -> None:
        for key, sizes in self.kept.items():
            for version, size in zip(self.version_ids(key), sizes, strict=True):
                body = self.s3.get_object(Bucket=self.bucket, Key=key, VersionId=version)["Body"].read()
                assert body == made_bytes(f"{key}/{size}", size), f"{key}, version {version}"
        print(f"{self.done} syncs, {sum(map(len, self.kept.values()))} versions read back")
