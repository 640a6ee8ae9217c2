"""One `ringfort server` with any number of data folders."""

import json
import os
import subprocess
from contextlib import suppress

from .clients import s3_client
from .cluster import Keys, http_status
from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until


class Store:
    def __init__(self, folder, disks=("data",), more=(), port=None):
        self.folder, self.binary = folder, os.environ["RINGFORT_BIN"]
        self.disks = [folder / disk for disk in disks]
        self.data = self.disks[0]
        self.endpoint, self.admin = (f"127.0.0.1:{number}" for number in (port or free_ports(1)[0], *free_ports(1)))
        argv = [self.binary, "server", "--listen", self.endpoint, "--admin-listen", self.admin, *more]
        if len(self.disks) == 2 and "--replicas" not in more:
            argv += ["--replicas", "1"]
        for disk in self.disks:
            argv += ["--data", disk]
        self.process = ManagedProcess("server", argv, folder / "server.log")

    def start(self):
        self.process.start()
        self.wait_ready()
        return self

    def wait_ready(self):
        wait_until(self.is_ready, "a store that is ready", 60)

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        return http_status(f"http://{self.admin}/health/ready") == 200

    def stop(self):
        assert self.process.terminate() == 0, self.process.log_tail()

    def run_with(self, binary: str) -> None:
        """Starts or restarts it with that binary."""
        if self.process.is_alive:
            self.stop()
        self.binary = self.process.argv[0] = self.process.restart_argv[0] = binary
        self.start()

    def raise_level(self, status_codes: tuple[int, ...] = (0,)) -> None:
        features = self.ringfort("status", codes=status_codes)["features"]
        assert features["obstacles"] == [] and features["level"] < features["newest"], features
        self.ringfort("layout", "apply", "--yes", "--level", features["newest"])
        assert self.ringfort("status", codes=status_codes)["features"]["level"] == features["newest"]

    def refuses_to_start(self):
        """The exit code and what the log says of a start that must fail."""
        self.process.start()
        return self.process.wait(60), self.process.log_tail()

    def run(self, *words, admin=None, timeout_seconds=60):
        at = ("--data", self.data, "--admin-endpoint", f"http://{admin or self.admin}", "--json")
        argv = [str(word) for word in (self.binary, *words, *at)]
        return subprocess.run(argv, capture_output=True, text=True, timeout=timeout_seconds * PATIENCE)

    def ringfort(self, *words, codes=(0,), **options):
        done = self.run(*words, **options)
        assert done.returncode in codes, done.stderr
        return json.loads(done.stdout)

    def is_whole(self, admin=None):
        """Whether every partition has all its replicas, and none moves."""
        partitions = self.ringfort("status", admin=admin, codes=(0, 1))["partitions"]
        return partitions["whole"] == partitions["total"] and partitions["moving"] == 0

    def keys(self):
        keys = json.loads((self.data / "root-key.json").read_text())
        return Keys(keys["access_key"], keys["secret_key"])

    def s3(self, endpoint=None):
        return s3_client(f"http://{endpoint or self.endpoint}", self.keys())

    def used_bytes(self):
        """The disk space that the store takes, including what is preallocated."""
        used = 0
        for path in (path for disk in self.disks for path in disk.rglob("*")):
            with suppress(FileNotFoundError):  # Compaction deletes segments at any time.
                used += path.stat().st_blocks * 512
        return used
