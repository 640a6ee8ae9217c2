"""A Vault server in dev mode with a transit engine, and the policy that the guide recommends."""

import json
import re
import shutil
import ssl
import urllib.request
from pathlib import Path
from typing import Any

import pytest

from .ports import free_ports
from .process import ManagedProcess, wait_until

GUIDE = Path(__file__).resolve().parents[2] / "docs" / "guide" / "encryption.md"
ROOT_TOKEN = "root-of-the-test"


class Vault:
    def __init__(self, folder: Path) -> None:
        binary = shutil.which("vault")
        if binary is None:
            pytest.skip("vault is not installed")
        listen = f"127.0.0.1:{free_ports(1)[0]}"
        self.address, self.ca_file, self.token_file = f"https://{listen}", folder / "vault-ca.pem", folder / "vault-token"
        config = folder / "vault.hcl"
        config.write_text("disable_clustering = true\n")
        argv = [binary, "server", "-dev-tls", f"-dev-tls-cert-dir={folder}", f"-dev-listen-address={listen}", f"-config={config}"]
        argv += [f"-dev-root-token-id={ROOT_TOKEN}", "-dev-no-store-token"]
        self.process = ManagedProcess("vault", argv, folder / "vault.log", env={"HOME": str(folder)})

    def start(self) -> None:
        self.process.start()
        wait_until(lambda: "Root Token" in self.process.log_path.read_text(), "Vault", 60)
        self.call("sys/mounts/transit", type="transit")
        self.call("sys/policies/acl/ringfort", policy=re.findall(r"```hcl\n(.*?)```", GUIDE.read_text(), re.S)[0])

    def call(self, path: str, method: str = "POST", **body: object) -> dict[str, Any]:
        """A request with the root token."""
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca_file))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        request = urllib.request.Request(
            f"{self.address}/v1/{path}", json.dumps(body).encode(), {"X-Vault-Token": ROOT_TOKEN}, method=method
        )
        with opener.open(request, timeout=60) as answer:
            return dict(json.loads(answer.read() or "{}"))

    def issue_token(self, **terms: object) -> str:
        """Replaces the token in the file, as Vault Agent does."""
        token = str(self.call("auth/token/create", "POST", policies=["ringfort"], **terms)["auth"]["client_token"])
        fresh = self.token_file.with_suffix(".new")
        fresh.write_text(token)
        fresh.replace(self.token_file)
        return token

    def settings(self) -> dict[str, str]:
        return {
            "RINGFORT_VAULT_ADDRESS": self.address,
            "RINGFORT_VAULT_CA_FILE": str(self.ca_file),
            "RINGFORT_VAULT_TOKEN_FILE": str(self.token_file),
        }
