"""nginx, Caddy, Traefik and HAProxy with TLS, from the files in `deploy/`. Only addresses and paths are replaced.

Their programs are looked for in RINGFORT_PROXIES, and then on PATH. A test whose program is missing is skipped.
"""

import os
import shutil
import ssl
import subprocess
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from .ports import free_ports
from .process import ManagedProcess, wait_until

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
ARGUMENTS = {
    "haproxy": ["-db", "-f", "{}/haproxy.cfg"],
    "nginx": ["-e", "stderr", "-g", "daemon off;", "-c", "{}/nginx.conf"],
    "caddy": ["run", "--config", "{}/Caddyfile"],
    "traefik": ["--configFile", "{}/traefik.yaml"],
}


class Proxy:
    def __init__(self, name: str, folder: Path, gateways: Sequence[str]) -> None:
        places = [os.environ.get("RINGFORT_PROXIES"), os.environ["PATH"], "/usr/sbin"]
        program = shutil.which(name, path=os.pathsep.join(filter(None, places)))
        if program is None:
            raise pytest.skip.Exception(f"{name} is not installed")
        self.name, self.folder = name, folder
        self.address, admin = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.endpoint = f"https://{self.address}"
        self.certificate = folder / "s3.crt"
        self._make_certificate()
        self._copy_examples([url.removeprefix("http://") for url in gateways])
        argv = [program, *(word.format(folder) for word in ARGUMENTS[name])]
        env = {"HOME": str(folder), "PATH": os.defpath, "CADDY_ADMIN": admin}
        self.process = ManagedProcess(name, argv, folder / "proxy.log", env=env)

    def _make_certificate(self) -> None:
        key = self.folder / "s3.key"
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*new.split(), "-keyout", key, "-out", self.certificate], check=True, capture_output=True)
        (self.folder / "s3.pem").write_text(self.certificate.read_text() + key.read_text())

    def _copy_examples(self, gateways: Sequence[str]) -> None:
        replacements = {
            "bind :443": f"bind {self.address}",
            "listen 443": f"listen {self.address}",
            "s3.example.net:443 {": f"{self.address} {{\n\tbind 127.0.0.1",
            '":443"': f'"{self.address}"',
            "127.0.0.1:9101": gateways[0],
            "127.0.0.1:9102": gateways[1],
            "/run/": f"{self.folder}/",
            f"/etc/{self.name}/": f"{self.folder}/",
        }
        for example in (DEPLOY / self.name).iterdir():
            text = example.read_text()
            for old, new in replacements.items():
                text = text.replace(old, new)
            (self.folder / example.name).write_text(text)

    def connect(self) -> HTTPSConnection:
        return HTTPSConnection(self.address, timeout=120, context=ssl.create_default_context(cafile=self.certificate))

    def start(self) -> None:
        self.process.start()
        wait_until(self._is_ready, f"a gateway behind {self.name}", 30)

    def _is_ready(self) -> bool:
        assert self.process.is_alive, self.process.log_tail()
        with closing(self.connect()) as connection:
            try:
                connection.request("GET", "/health/ready")
                return connection.getresponse().status == 200
            except OSError:
                return False

    def stop(self) -> None:
        self.process.terminate()
