"""Runs a recipe of the guide against a store, with only the placeholders replaced."""

import os
import shlex
import subprocess
from pathlib import Path

from .cluster import Keys
from .page import blocks


def script(commands: str, endpoint: str, keys: Keys) -> list[str]:
    """The command line that sets the guide's four variables, and runs `commands`."""
    (exports,) = blocks("Connect clients", "connect.md")
    for placeholder, value in {"http://127.0.0.1:9000": endpoint, "ACCESS-KEY": keys.access_key, "SECRET-KEY": keys.secret_key}.items():
        assert placeholder in exports
        exports = exports.replace(placeholder, shlex.quote(value))
    return ["bash", "-euo", "pipefail", "-c", f"{exports}\n{commands}"]


def environment(home: Path, **more: str) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true", **more}


def run(argv: list[str], env: dict[str, str]) -> str:
    done = subprocess.run(argv, cwd=env["HOME"], env=env, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
