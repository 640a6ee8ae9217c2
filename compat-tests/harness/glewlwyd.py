"""Glewlwyd, a real OpenID Connect provider, on loopback and with its own login page. Its tokens have the claim `groups`."""

import json
import shutil
import sqlite3
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from .cluster import http_status
from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until

CLIENT_ID, CLIENT_SECRET = "store", "secret-of-the-console"
PAGES = Path("/usr/share/glewlwyd")
TYPES = {".html": "text/html", ".css": "text/css", ".js": "application/javascript", ".json": "application/json"}


class Glewlwyd:
    def __init__(self, folder: Path) -> None:
        program = shutil.which("glewlwyd") or ""
        if not program or not PAGES.exists():
            pytest.skip("needs glewlwyd")
        # The package may only be unpacked, so its files are found from the program.
        self.usr, self.folder = Path(program).parents[1], folder
        (self.port,) = free_ports(1)
        self.base = f"http://127.0.0.1:{self.port}"
        self.url = f"{self.base}/api/oidc"
        self.secret_file = folder / "client-secret"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        self.process = ManagedProcess("glewlwyd", [program, "--config-file", folder / "glewlwyd.conf"], folder / "glewlwyd.log")

    def write_files(self) -> None:
        folder, modules = self.folder, self.usr / "lib/glewlwyd"
        skipped = shutil.ignore_patterns("config.json", "*.map", "admin.js", "profile.js")
        shutil.copytree(PAGES / "webapp", folder / "pages", ignore=skipped)
        shutil.copy(PAGES / "templates/config.json", folder / "pages")
        self.secret_file.write_text(CLIENT_SECRET)
        with closing(sqlite3.connect(folder / "database")) as database:
            database.execute("PRAGMA synchronous = OFF")
            database.executescript((self.usr / "share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text())
            groups = json.dumps({"multiple": True, "read": True, "write": True})
            change = "json_set(gumi_parameters, '$.data-format.groups', json(?))"
            database.execute(f"UPDATE g_user_module_instance SET gumi_parameters = {change}", [groups])
            database.commit()
        settings = {
            "port": self.port,
            "bind_address": "127.0.0.1",
            "external_url": self.base,
            "login_url": "login.html",
            "api_prefix": "api",
            "static_files_path": f"{folder}/pages/",
            "log_mode": "console",
            "cookie_secure": 0,
            "session_key": "GLEWLWYD",
            "admin_scope": "g_admin",
            "profile_scope": "g_profile",
            "user_module_path": f"{modules}/user",
            "client_module_path": f"{modules}/client",
            "user_auth_scheme_module_path": f"{modules}/scheme",
            "plugin_module_path": f"{modules}/plugin",
        }
        types = ", ".join(f'{{ extension = "{end}"; mime_type = "{name}"; }}' for end, name in TYPES.items())
        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        lines += [f'database = {{ type = "sqlite3"; path = "{folder}/database"; }}', f"static_files_mime_types = ({types})"]
        (folder / "glewlwyd.conf").write_text("\n".join(lines) + "\n")

    def start(self) -> None:
        self.write_files()
        self.process.start()

        def is_up() -> bool:
            assert self.process.is_alive, self.process.log_tail()
            return bool(http_status(f"{self.base}/config") == 200)

        wait_until(is_up, "glewlwyd", 60)
        # A new database has this administrator.
        self.call("POST", "auth", {"username": "admin", "password": "password"})
        key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True, stderr=subprocess.DEVNULL)
        public = subprocess.check_output(["openssl", "pkey", "-pubout"], input=key, text=True)
        names = {"groups": "groups", "preferred_username": "username"}
        parameters = {
            **{"iss": self.url, "jwt-type": "rsa", "jwt-key-size": "256", "key": key, "cert": public, "jwks-show": True},
            **{"access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 600},
            **{f"auth-type-{it}-enabled": it == "code" for it in ("code", "token", "id-token", "none", "password", "client", "refresh")},
            **{"pkce-allowed": True, "allowed-scope": ["openid"], "subject-type": "public"},
            "claims": [{"name": name, "user-property": source, "type": "string", "mandatory": True} for name, source in names.items()],
        }
        self.call("POST", "mod/plugin", {"module": "oidc", "name": "oidc", "display_name": "OpenID", "parameters": parameters})
        client = {"client_id": CLIENT_ID, "name": "Ringfort", "confidential": True, "client_secret": CLIENT_SECRET, "enabled": True}
        self.client = {**client, "authorization_type": ["code"], "token_endpoint_auth_method": ["client_secret_basic"], "scope": []}
        self.call("POST", "client", self.client)

    def call(self, method: str, path: str, body: dict[str, Any]) -> None:
        request = urllib.request.Request(f"{self.base}/api/{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
        request.method = method
        self.opener.open(request, timeout=60 * PATIENCE).close()

    def register(self, *consoles: str) -> None:
        """Lets people return to these URLs."""
        self.call("PUT", f"client/{CLIENT_ID}", {**self.client, "redirect_uri": list(consoles)})

    def add_person(self, login: str, password: str, *groups: str) -> None:
        self.call("POST", "user", {"username": login, "password": password, "scope": ["openid"], "enabled": True, "groups": list(groups)})

    def change(self, login: str, *groups: str, is_enabled: bool = True) -> None:
        self.call("PUT", f"user/{login}", {"scope": ["openid"], "enabled": is_enabled, "groups": list(groups)})

    def settings(self) -> dict[str, str]:
        """Ringfort's variables for this provider."""
        values = {"ISSUER": self.url, "AUDIENCE": CLIENT_ID, "CLIENT_SECRET_FILE": str(self.secret_file), "GROUPS_CLAIM": "groups"}
        return {f"RINGFORT_OIDC_{name}": value for name, value in values.items()}


@contextmanager
def running_glewlwyd(folder: Path) -> Iterator[Glewlwyd]:
    provider = Glewlwyd(folder)
    try:
        provider.start()
        yield provider
    finally:
        provider.process.kill()
