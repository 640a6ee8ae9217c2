"""A volume with one command line and one environment, which first MinIO runs and then Ringfort."""

import base64
import hashlib
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from minio import MinioAdmin
from minio.credentials import StaticProvider

from .cluster import http_status
from .peers import Peer
from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until

KMS_KEY = "test-key:" + base64.b64encode(bytes(range(32))).decode()
# A store on four disks survives less than MinIO. These codes accept that, for the takeover and for the clean-up.
FOUR_DRIVES = "0039bd864a76faf6,9bc343b2fe196781"


def add_md5(model: Any, params: dict[str, Any], **_: Any) -> None:
    """Older releases of MinIO demand this header for settings and locks."""
    if model.http_checksum.get("requestChecksumRequired"):
        params["headers"]["Content-MD5"] = base64.b64encode(hashlib.md5(params["body"]).digest()).decode()


def consent(log: str) -> dict[str, str]:
    """The variable that a refusal asks for."""
    return dict(re.findall(r"(RINGFORT_TAKEOVER_CONSENT)=([0-9a-f,]+)", log))


class Volume(Peer):
    access_key, secret_key = "root-user", "root-password"

    def __init__(self, folder: Path, drives: int = 1, has_kms: bool = True) -> None:
        super().__init__(folder)
        self.drives = [folder / f"d{number + 1}" for number in range(drives)]
        self.pattern = str(self.drives[0]) if drives == 1 else f"{folder}/d{{1...{drives}}}"
        self.admin, self.has_kms, self.starts = f"127.0.0.1:{free_ports(1)[0]}", has_kms, 0
        self.arguments = ["server", self.pattern, "--address", self.address, "--console-address", self.admin]
        self.env |= {
            "MINIO_ROOT_USER": self.access_key,
            "MINIO_ROOT_PASSWORD": self.secret_key,
            "MINIO_COMPRESSION_ENABLE": "on",
            "MINIO_COMPRESSION_ALLOW_ENCRYPTION": "on",
            "MINIO_COMPRESSION_EXTENSIONS": ".txt",
            "MINIO_COMPRESSION_MIME_TYPES": "text/csv",
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_CI_CD": "on",  # allows a drive on the root file system
        }
        if drives == 4:
            self.env["RINGFORT_TAKEOVER_CONSENT"] = FOUR_DRIVES
        if has_kms:
            self.env["MINIO_KMS_SECRET_KEY"] = KMS_KEY
        self.s3 = self.client(request_checksum_calculation="when_required", retries={"total_max_attempts": 1})
        self.s3.meta.events.register("before-call.s3", add_md5)

    @contextmanager
    def started(self, *program: str, **env: str) -> Iterator[ManagedProcess]:
        """Runs `program`, or else Ringfort, and kills it afterwards. Each start has its own log."""
        self.starts += 1
        argv = [*(program or [os.environ["RINGFORT_BIN"]]), *self.arguments]
        self.process = process = ManagedProcess("server", argv, self.folder / f"{self.port}-{self.starts}.log", env=self.env | env)
        process.start()
        try:
            yield process
        finally:
            process.kill()
        assert "panicked at" not in process.log_path.read_text(), process.log_tail()

    @contextmanager
    def serving(self, *program: str, **env: str) -> Iterator[ManagedProcess]:
        """Waits only for the first answer, as an application would."""
        with self.started(*program, **env) as process:
            wait_until(self.is_serving, "a list of buckets", 60)
            yield process

    @contextmanager
    def on_minio(self, program: str) -> Iterator[None]:
        with self.serving(program) as process:
            wait_until(lambda: http_status(f"{self.endpoint}/minio/health/cluster") == 200, "MinIO", 60)
            yield
            process.terminate()

    def administrator(self, user: str = access_key, secret: str = secret_key) -> Any:
        """A client of MinIO's admin API, which costs far less than `mc`."""
        return MinioAdmin(endpoint=self.address, credentials=StaticProvider(user, secret), secure=False)

    def is_serving(self) -> bool:
        assert self.process.is_alive, self.process.log_tail()
        return self.answers()

    def answers(self) -> bool:
        try:
            return http_status(self.endpoint) == 403 and bool(self.s3.list_buckets())
        except BotoCoreError, ClientError:
            return False

    def refusal(self, *program: str, **env: str) -> tuple[int, str]:
        """The exit code and the log of a start that must end without serving."""
        with self.started(*program, **env):
            return self.wait_refused()

    def wait_refused(self) -> tuple[int, str]:
        def has_ended() -> bool:
            assert http_status(self.endpoint) in (None, 503), self.process.log_tail()
            return not self.process.is_alive

        wait_until(has_ended, "a refusal", 60)
        return self.process.wait(1), self.process.log_path.read_text()

    def takeover(self, *words: str, code: int = 0, **env: str) -> str:
        """Runs `ringfort takeover`, and returns its log."""
        argv = [os.environ["RINGFORT_BIN"], "takeover", *words, *self.arguments[1:]]
        done = subprocess.run(argv, env=self.env | env, capture_output=True, text=True, timeout=60 * PATIENCE, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def glob(self, pattern: str) -> list[Path]:
        """The matches on all drives."""
        return [path for drive in self.drives for path in sorted(drive.glob(pattern))]

    def minios_files(self) -> dict[str, str]:
        """Every folder and file outside Ringfort's store, with the files' hashes."""
        paths = (path for drive in self.drives for path in drive.rglob("*") if ".ringfort" not in path.parts)
        return {str(it.relative_to(self.folder)): hashlib.sha256(it.read_bytes()).hexdigest() if it.is_file() else "" for it in paths}
