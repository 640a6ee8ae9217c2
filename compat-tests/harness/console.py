"""Runs the scenarios of admin/console/browser-tests in Chromium."""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

CONSOLE = Path(__file__).resolve().parents[2] / "admin" / "console"
VITEST = CONSOLE / "node_modules" / ".bin" / "vitest"
CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")

NEEDS_BROWSER = [
    pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed"),
    pytest.mark.skipif(not VITEST.exists(), reason="run `npm ci` in admin/console"),
    pytest.mark.skipif("RINGFORT_ENDPOINTS" in os.environ, reason="needs a cluster of its own"),
]


def run_in_chromium(name: str, setup: Mapping[str, Any], env: Mapping[str, str]) -> None:
    argv = [str(VITEST), "run", "--config", "browser-tests/vitest.config.ts", f"browser-tests/{name}.test.ts"]
    # Chromium names downloads by the locale.
    env = {**env, "CONSOLE_SETUP": json.dumps(setup), "LC_ALL": "C.UTF-8", "NO_COLOR": "1"}
    code = subprocess.run(argv, cwd=CONSOLE, env=env, check=False).returncode
    assert code == 0
