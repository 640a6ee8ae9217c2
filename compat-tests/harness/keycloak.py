"""Keycloak on loopback, with its database in memory. Its realm is set up as the guide says, and has a second application."""

import json
import os
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .cluster import http_status
from .peers import program
from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until

CLIENT, OTHER_CLIENT = "ringfort", "wiki"
PASSWORD, SECRET = "password-of-a-person", "secret-of-a-client"
# How many wrong passwords lock an account.
FAILURES_MAX = 2


def _client(name: str) -> dict[str, Any]:
    """The tests send passwords to the token endpoint, which saves them a browser."""
    config = {"claim.name": "groups", "full.path": "true", "id.token.claim": "true", "access.token.claim": "true"}
    mapper = {"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper", "config": config}
    return {"id": name, "clientId": name, "secret": SECRET, "directAccessGrantsEnabled": True, "protocolMappers": [mapper]}


class Keycloak:
    def __init__(self, folder: Path) -> None:
        (port,) = free_ports(1)
        self.base = f"http://127.0.0.1:{port}"
        self.issuer = f"{self.base}/realms/staff"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        flags = ["--http-enabled=true", "--http-host=127.0.0.1", f"--http-port={port}", f"--hostname={self.base}", "--cache=local"]
        admin = {"KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD}
        env = {**os.environ, **admin, "JAVA_OPTS_KC_HEAP": "-Xmx768m", "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"}
        argv = [os.path.realpath(program("keycloak")), "start", "--optimized", *flags]
        self.process = ManagedProcess("keycloak", argv, folder / "keycloak.log", env=env)

    def start(self) -> None:
        def is_up() -> bool:
            assert self.process.is_alive, self.process.log_tail()
            return bool(http_status(f"{self.base}/realms/master") == 200)

        self.process.start()
        wait_until(is_up, "Keycloak", 600, 1)
        locks = {"bruteForceProtected": True, "failureFactor": FAILURES_MAX, "waitIncrementSeconds": 3600, "maxFailureWaitSeconds": 3600}
        realm = {"realm": "staff", "enabled": True, "editUsernameAllowed": True, "accessTokenLifespan": 3600, **locks}
        self._send("POST", "admin/realms", realm)
        for name in (CLIENT, OTHER_CLIENT):
            self.call("POST", "clients", _client(name))

    def flags(self) -> list[str]:
        return [f"--oidc-issuer={self.issuer}", f"--oidc-audience={CLIENT}", "--oidc-groups-claim=groups"]

    def call(self, method: str, path: str, body: object = None) -> Any:
        """A request to the realm's admin API. Returns its answer, or the id of what it has created."""
        return self._send(method, f"admin/realms/staff/{path}".rstrip("/"), body)

    def add_person(self, login: str, *groups: str) -> str:
        """Returns the person's id. Without a whole profile, nobody can sign in."""
        profile = {"username": login, "email": f"{login}@example.com", "firstName": login, "lastName": "Example", "enabled": True}
        return str(self.call("POST", "users", {**profile, "groups": groups, "credentials": [{"type": "password", "value": PASSWORD}]}))

    def sign_in(self, login: str, password: str = PASSWORD, client: str = CLIENT) -> dict[str, str] | None:
        """Keycloak's own answer: the tokens, or `None` if it refuses the person."""
        try:
            return self._tokens("staff", client_id=client, client_secret=SECRET, username=login, password=password, scope="openid")
        except urllib.error.HTTPError as refusal:
            with refusal:
                assert json.load(refusal)["error"] == "invalid_grant"
            return None

    def _tokens(self, realm: str, **form: str) -> dict[str, str]:
        body = urllib.parse.urlencode({"grant_type": "password", **form}).encode()
        with self.opener.open(f"{self.base}/realms/{realm}/protocol/openid-connect/token", body, 120 * PATIENCE) as answer:
            return dict(json.load(answer))

    def _send(self, method: str, path: str, body: object) -> Any:
        token = self._tokens("master", client_id="admin-cli", username="admin", password=PASSWORD)["access_token"]
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.base}/{path}", None if body is None else json.dumps(body).encode(), headers, method=method)
        with self.opener.open(request, timeout=300 * PATIENCE) as answer:
            text = answer.read()
            return json.loads(text) if text else answer.headers.get("Location", "").rpartition("/")[2]


@contextmanager
def running_keycloak(folder: Path) -> Iterator[Keycloak]:
    provider = Keycloak(folder)
    try:
        provider.start()
        yield provider
    finally:
        provider.process.kill()
