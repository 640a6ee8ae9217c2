"""Prometheus with the very files that `deploy/monitoring/` gives to operators. Only targets and waiting times are replaced."""

import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from pathlib import Path

import pytest

from .ports import free_ports
from .process import ManagedProcess, wait_until

MONITORING = Path(__file__).resolve().parents[2] / "deploy" / "monitoring"


def alerts():
    """The names of all alerts, and their expressions."""
    text = (MONITORING / "alerts.yaml").read_text()
    names = re.findall(r"- alert: (\w+)", text)
    expressions = re.findall(r"^        expr: (?:\|\n((?:          .*\n)+)|(.*))", text, re.M)
    assert names and len(names) == len(expressions)
    return dict(zip(names, (block or line for block, line in expressions), strict=True))


def tool(name):
    found = shutil.which(name)
    if found is None:
        pytest.skip(f"{name} is not installed")
    return found


class Prometheus:
    def __init__(self, folder, targets, credential, scheme="http", ca=None):
        """`targets` are admin listeners."""
        folder.mkdir()
        (self.port,) = free_ports(1)
        config = (MONITORING / "prometheus.yaml").read_text()
        config, intervals = re.subn(r"(?m)^( +\w+_(?:interval|timeout):) \w+", r"\1 1s", config)
        how = f"    scheme: {scheme}\n" + (f"    tls_config: {{ca_file: {ca}}}\n" if ca else "")
        config, jobs = re.subn(r"(?m)^  - job_name: .*\n", lambda job: job[0] + how, config)
        assert (intervals, jobs, config.count("          - 127.0.0.1:9001\n")) == (4, 2, 1), "the example has changed"
        listed = "".join(f"          - {target}\n" for target in targets)
        (folder / "prometheus.yaml").write_text(config.replace("          - 127.0.0.1:9001\n", listed))
        (folder / "ringfort-key").write_text(f"{credential}\n")
        rules = re.sub(r"(?m)^        for: .*\n", "", (MONITORING / "alerts.yaml").read_text())
        (folder / "alerts.yaml").write_text(rules)
        argv = [
            tool("prometheus"), f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/data",
            f"--web.listen-address=127.0.0.1:{self.port}", "--log.level=warn",
        ]  # fmt: skip
        self.process = ManagedProcess("prometheus", argv, folder / "log")

    def start(self):
        self.process.start()
        wait_until(lambda: self.value("max(up)") == 1, "Prometheus has scraped", 60, 0.3)
        return self

    def ask(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{self.port}/api/v1/{path}", timeout=60) as answer:
            return json.load(answer)["data"]

    def value(self, expression):
        """The first value of an expression, or None."""
        try:
            found = self.ask("query?" + urllib.parse.urlencode({"query": expression}))["result"]
        except OSError:
            assert self.process.is_alive, self.process.log_tail()
            return None
        return float(found[0]["value"][1]) if found else None

    def firing(self):
        firing = [alert["labels"] for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"]
        # Free space depends on the machine that runs the tests.
        return {it["alertname"] for it in firing if it.get("code") != "disk-nearly-full"} - {"RingfortDiskAlmostFull"}

    def wait_fires(self, *names):
        wait_until(lambda: set(names) <= self.firing(), f"alerts {names}", 60, 0.3)

    def stop(self):
        self.process.terminate()


def for_kubernetes():
    """The configuration with the jobs that are a comment at its end, instead of the others."""
    rest, _, job = (MONITORING / "prometheus.yaml").read_text().partition("  # All pods of the Helm release `store`:\n")
    assert job
    return rest.partition("  - job_name:")[0] + re.sub(r"(?m)^  # ", "  ", job)


def promtool(*arguments):
    return subprocess.run([tool("promtool"), *arguments], cwd=MONITORING, capture_output=True, text=True)


def fires_by_rates(alert, rates, folder, minutes=30, start=None):
    """Whether it fires, by promtool, after `minutes` in which series have grown by so much a minute, from `start` or from 0."""
    firing = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}})'
    for is_firing in (True, False):
        samples = [{"labels": "{}", "value": 1}] if is_firing else []
        case = {
            "interval": "1m",
            "input_series": [{"series": it, "values": f"{(start or {}).get(it, 0)}+{rate}x{minutes}"} for it, rate in rates.items()],
            "promql_expr_test": [{"expr": firing, "eval_time": f"{minutes}m", "exp_samples": samples}],
        }
        rules = {"rule_files": [str(MONITORING / "alerts.yaml")], "evaluation_interval": "1m", "tests": [case]}
        (folder / "rules.json").write_text(json.dumps(rules))
        if promtool("test", "rules", folder / "rules.json").returncode == 0:
            return is_firing
    raise AssertionError(f"promtool cannot say whether {alert} fires")
