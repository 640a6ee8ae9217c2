"""What event notifications cost, on three nodes and a gateway, with a webhook on loopback.

    python bench/events.py --ringfort target/release/ringfort --load target/release/ringfort-bench --minio /path/minio

latency   from a PUT's answer to its webhook, at 20 PUTs per second
put       4 KiB PUTs without and with a webhook, and the same on MinIO with a queued webhook. CPU counts until the last event is in
idle      the CPU of all processes before and after creating buckets with rules
backlog   the memory of all processes while the webhook is down and the backlog grows
"""

import argparse
import contextlib
import http.client
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers import Minio, Ringfort

# `servers` has put the harness on the path.
from harness.events import Webhook, records  # isort: skip
from harness.process import ManagedProcess, wait_until  # isort: skip
from harness.sigv4 import UNSIGNED, Signer, amz_date, wire_query  # isort: skip

RULES = """<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::hook:webhook</Queue>
<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"""
LIGHT_LOAD_PER_SECOND = 20
BACKLOG_STEPS = 4


class QueuedMinio(Minio):
    """MinIO with a webhook whose events wait on disk."""

    webhook_url = ""

    def spawn(self, name: str, *args: str, **variables: str) -> ManagedProcess:
        # All nodes must have the same settings, so each finds its own queue through its working folder.
        settings = {"ENABLE": "on", "ENDPOINT": self.webhook_url, "QUEUE_DIR": "/proc/self/cwd/queue", "QUEUE_LIMIT": "10000000"}
        notify = {f"MINIO_NOTIFY_WEBHOOK_{key}_hook": value for key, value in settings.items()}
        with contextlib.chdir(tempfile.mkdtemp(dir=self.folder)):
            process: ManagedProcess = super().spawn(name, *args, **variables, **notify)
        return process


class Run:
    def __init__(self, server: Ringfort | Minio, webhook: Webhook, options: argparse.Namespace) -> None:
        self.server, self.webhook, self.options = server, webhook, options

    def put(self, path: str, body: str = "", query: tuple[tuple[str, str], ...] = ()) -> None:
        host, keys = self.server.endpoint.removeprefix("http://"), self.server.keys
        signer = Signer(keys.access_key, keys.secret_key, date=amz_date())
        headers = [("host", host), ("x-amz-date", signer.date), ("x-amz-content-sha256", UNSIGNED)]
        signed = {**dict(headers), "authorization": signer.header_auth("PUT", path, query, headers, UNSIGNED)}
        connection = http.client.HTTPConnection(host, timeout=120)
        connection.request("PUT", f"{path}?{wire_query(query)}", body, signed)
        answer = connection.getresponse()
        assert answer.status == 200, f"PUT {path}: {answer.status} {answer.read()!r}"
        connection.close()

    def create_bucket(self, name: str, has_rules: bool = True) -> None:
        self.put(f"/{name}")
        if has_rules:
            self.put(f"/{name}", RULES, (("notification", ""),))

    def gateway_mib(self, field: str) -> float:
        return float(self.server.running[-1].memory()[field] / (1 << 20))

    def load(self, bucket: str) -> float:
        """Makes `--requests` PUTs of 4 KiB, and returns how many that were per second."""
        keys = self.server.keys
        argv = [self.options.load, "--endpoint", self.server.endpoint, "--access-key", keys.access_key, "--secret-key", keys.secret_key]
        argv += ["--bucket", bucket, "--scenario", "put-4k", "--requests", str(self.options.requests), "--warmup-seconds", "0", "--keep"]
        began = time.monotonic()
        subprocess.run(argv, check=True, stdout=subprocess.DEVNULL)
        return float(self.options.requests / (time.monotonic() - began))

    def wait_for_events(self, bucket: str, count: int) -> None:
        def arrived() -> int:
            events = [it["s3"] for it in records(self.webhook.messages()) if it["s3"]["bucket"]["name"] == bucket]
            return len({(it["object"]["key"], it["object"]["sequencer"]) for it in events})

        wait_until(lambda: arrived() >= count, f"{count} events of {bucket}", 150, 0.5)

    def report(self, case: str, **figures: float) -> None:
        print(json.dumps({"server": self.server.name, "case": case, **{key: round(it, 2) for key, it in figures.items()}}), flush=True)

    def latency(self) -> None:
        self.create_bucket("latency")
        answered = {}
        for number in range(self.options.seconds * LIGHT_LOAD_PER_SECOND):
            self.put(f"/latency/{number}", "x" * 4096)
            answered[str(number)] = time.time()
            time.sleep(1 / LIGHT_LOAD_PER_SECOND)
        self.wait_for_events("latency", len(answered))
        arrived = {it["s3"]["object"]["key"]: at["at"] for at in reversed(self.webhook.requests()) for it in records([at["message"]])}
        cuts = statistics.quantiles([(arrived[key] - at) * 1000 for key, at in answered.items()], n=100, method="inclusive")
        self.report("latency", p50_ms=cuts[49], p99_ms=cuts[98])

    def puts(self) -> None:
        for bucket, has_rules in (("plain", False), ("with-webhook", True)):
            self.create_bucket(bucket, has_rules)
            before, began = self.server.cpu_seconds(), time.monotonic()
            rate = self.load(bucket)
            if has_rules:
                self.wait_for_events(bucket, self.options.requests)
            cpu_ms = (self.server.cpu_seconds() - before) * 1000 / self.options.requests
            self.report(f"put, {bucket}", puts_per_s=rate, cpu_ms_per_put=cpu_ms, seconds_until_done=time.monotonic() - began)

    def idle(self) -> None:
        def percent_of_core() -> float:
            time.sleep(self.options.seconds / 2)
            before = self.server.cpu_seconds()
            time.sleep(self.options.seconds)
            return float((self.server.cpu_seconds() - before) * 100 / self.options.seconds)

        before = percent_of_core()
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.create_bucket, (f"idle-{number}" for number in range(self.options.buckets))))
        self.report("idle", buckets=self.options.buckets, percent_of_core_before=before, percent_of_core=percent_of_core())

    def backlog(self) -> None:
        self.create_bucket("backlog")
        self.webhook.process.kill()
        for step in range(1, BACKLOG_STEPS + 1):
            self.load("backlog")
            gateway_mib = self.gateway_mib("VmRSS")
            self.report("backlog", events=step * self.options.requests, gateway_mib=gateway_mib, all_mib=self.server.memory_mib())
        self.webhook.start()
        self.wait_for_events("backlog", BACKLOG_STEPS * self.options.requests)
        self.report("backlog, delivered", gateway_peak_mib=self.gateway_mib("VmHWM"))


CASES: dict[str, Callable[[Run], None]] = {"latency": Run.latency, "put": Run.puts, "backlog": Run.backlog, "idle": Run.idle}


def measure(server: Ringfort | Minio, cases: list[str], options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as folder:
        webhook = Webhook(Path(folder))
        try:
            webhook.start()
            if isinstance(server, QueuedMinio):
                server.webhook_url = webhook.url
            server.start()
            if isinstance(server, Ringfort) and server.cluster:
                server.cluster.admin("target", "add", "hook", webhook.url)
            for case in cases:
                CASES[case](Run(server, webhook, options))
        finally:
            webhook.process.kill()
            server.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ringfort", required=True, type=os.path.abspath)
    parser.add_argument("--load", default="target/release/ringfort-bench", help="the load generator")
    parser.add_argument("--minio", type=os.path.abspath, help="also measures `put` on MinIO")
    parser.add_argument("--minio-host", default=Minio.host, help="an address of this machine: in a container, MinIO refuses loopback")
    parser.add_argument("--case", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--requests", type=int, default=10_000, help="PUTs of each measurement, and of each step of the backlog")
    parser.add_argument("--seconds", type=int, default=20, help="of light load, and of each idle measurement")
    parser.add_argument("--buckets", type=int, default=1000, help="idle buckets")
    options = parser.parse_args()
    Minio.host = options.minio_host
    measure(Ringfort("ringfort", options.ringfort), options.case, options)
    if options.minio and "put" in options.case:
        measure(QueuedMinio("minio", options.minio), ["put"], options)


if __name__ == "__main__":
    main()
