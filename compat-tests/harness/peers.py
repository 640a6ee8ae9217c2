"""Other S3 stores to import from: MinIO, Garage and SeaweedFS, each as one process on loopback.

Their programs are looked for in the folders that RINGFORT_PEERS lists, or else on PATH. A test whose program is missing is skipped.
"""

import base64
import json
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from .clients import s3_client
from .cluster import Keys, http_status
from .ports import free_filer_port, free_ports
from .process import ManagedProcess, wait_until


def program(name: str) -> str:
    path = shutil.which(name, path=os.environ.get("RINGFORT_PEERS"))
    if path is None:
        raise pytest.skip.Exception(f"{name} is not installed")
    return path


class Peer:
    # Garage accepts only keys of this form.
    access_key, secret_key = "GK" + "a1" * 12, "b2" * 32

    def __init__(self, folder: Path, region: str = "us-east-1") -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.region, self.port = folder, region, free_ports(1)[0]
        self.address = f"127.0.0.1:{self.port}"
        self.endpoint = f"http://{self.address}"
        self.env = {"HOME": str(folder), "TMPDIR": str(folder), "PATH": os.defpath}

    @contextmanager
    def running(self, name: str, args: Sequence[object], ready: tuple[str, int] = ("/", 403)) -> Iterator[None]:
        """`ready` is a path, and the status that it has once the store serves."""
        self.process = ManagedProcess(name, [program(name), *args], self.folder / f"{name}.log", env=self.env)
        self.ready = ready
        try:
            self.start()
            yield
        finally:
            self.stop()

    def start(self) -> None:
        def is_ready() -> bool:
            assert self.process.is_alive, self.process.log_tail()
            return bool(http_status(self.endpoint + self.ready[0]) == self.ready[1])

        self.process.start()
        wait_until(is_ready, self.process.name, 60)

    def stop(self) -> None:
        self.process.kill()

    def client(self, access_key: str | None = None, secret_key: str | None = None, **config: Any) -> Any:
        keys = Keys(access_key or self.access_key, secret_key or self.secret_key)
        return s3_client(self.endpoint, keys, region=self.region, **config)

    def run(self, name: str, *args: object) -> str:
        argv = [program(name), *map(str, args)]
        done = subprocess.run(argv, env=self.env, cwd=self.folder, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, f"{argv}: {done.stdout}{done.stderr}"
        return done.stdout

    def mc(self, *args: object) -> str:
        """Runs MinIO's client in `folder`. It knows this store as `peer`."""
        self.env["MC_HOST_peer"] = f"http://{self.access_key}:{self.secret_key}@{self.address}"
        return self.run("mc", *args)


@contextmanager
def minio(folder: Path, env: dict[str, str] | None = None) -> Iterator[Peer]:
    """One drive, and a key for SSE-S3."""
    peer = Peer(folder)
    peer.env |= {
        "MINIO_ROOT_USER": peer.access_key,
        "MINIO_ROOT_PASSWORD": peer.secret_key,
        "MINIO_KMS_SECRET_KEY": "test-key:" + base64.b64encode(bytes(range(32))).decode(),
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
        "MINIO_CI_CD": "on",  # allows a drive on the root file system
        **(env or {}),
    }
    with peer.running("minio", ["server", "--address", peer.address, folder / "data"], ("/minio/health/cluster", 200)):
        yield peer


@contextmanager
def garage(folder: Path) -> Iterator[Peer]:
    peer, rpc = Peer(folder, region="garage"), f"127.0.0.1:{free_ports(1)[0]}"
    config = folder / "garage.toml"
    config.write_text(f"""
        metadata_dir = "{folder}/meta"
        data_dir = "{folder}/data"
        db_engine = "sqlite"
        replication_factor = 1
        rpc_bind_addr = "{rpc}"
        rpc_public_addr = "{rpc}"
        rpc_secret = "{"c3" * 32}"
        [s3_api]
        s3_region = "{peer.region}"
        api_bind_addr = "{peer.address}"
    """)
    peer.env |= {"GARAGE_CONFIG_FILE": str(config), "RUST_LOG": "warn"}
    with peer.running("garage", ["server"]):
        node = peer.run("garage", "node", "id", "-q").partition("@")[0]
        peer.run("garage", "layout", "assign", "-z", "zone", "-c", "10G", node)
        peer.run("garage", "layout", "apply", "--version", "1")
        peer.run("garage", "key", "import", "--yes", peer.access_key, peer.secret_key)
        peer.run("garage", "key", "allow", "--create-bucket", peer.access_key)
        yield peer


@contextmanager
def seaweedfs(folder: Path) -> Iterator[Peer]:
    peer, identities = Peer(folder), folder / "s3.json"
    credentials = [{"accessKey": peer.access_key, "secretKey": peer.secret_key}]
    identities.write_text(json.dumps({"identities": [{"name": "root", "credentials": credentials, "actions": ["Admin"]}]}))
    listeners = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "s3.port.grpc"]
    args = ["server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-master.telemetry=false"]
    args += [f"-{name}={port}" for name, port in zip(listeners, free_ports(len(listeners)), strict=True)]
    args += [f"-filer.port={free_filer_port()}", "-volume.max=64"]
    args += ["-s3", f"-s3.port={peer.port}", "-s3.port.iceberg=0", f"-s3.config={identities}"]
    with peer.running("weed", args):
        yield peer
