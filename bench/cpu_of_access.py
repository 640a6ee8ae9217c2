"""CPU per request of one `ringfort server`, with policies and TLS on and off.

    python bench/cpu_of_access.py target/release/ringfort

With policies, a user sends the requests; its policy and the bucket's have ten statements each, all with a condition. Without, the
first access key does. The four servers take turns, each with one connection that stays open. The table shows the median round.
"""

import argparse
import contextlib
import http.client
import json
import os
import ssl
import statistics
import subprocess
import tempfile
from pathlib import Path

from cpu_per_request import BUCKET, CASES, Client, cpu_ms
from harness.cluster import Keys
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

SETUPS = {"neither": (False, False), "policies": (True, False), "TLS": (False, True), "both": (True, True)}
REQUESTS = {"get-4k": 2000, "put-4k": 600, "get-1m": 200, "put-1m": 50}


def policy(**more):
    """Only the last statement matches, so all are evaluated."""
    statements = [
        {
            "Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{BUCKET}/*",
            "Condition": {"IpAddress": {"aws:SourceIp": f"{network}.0.0.0/8"}}, **more,
        }
        for network in range(118, 128)
    ]  # fmt: skip
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Server:
    def __init__(self, binary, folder, has_tls):
        self.binary, self.folder, self.has_tls = binary, folder, has_tls
        self.host, admin = (f"127.0.0.1:{port}" for port in free_ports(2))
        argv = [binary, "server", "--data", folder / "data", "--listen", self.host, "--admin-listen", admin]
        self.processes = [ManagedProcess("server", argv + ["--tls-self-signed"] * has_tls, folder / "log")]
        self.endpoints, self.admin = [self.host], f"{'https' if has_tls else 'http'}://{admin}"

    def command(self, *words):
        at = ["--data", self.folder / "data", "--admin-endpoint", self.admin, "--json"]
        return json.loads(subprocess.check_output([self.binary, *words, *at]))

    def client(self):
        client = Client(self)
        if self.has_tls:
            client.connection = http.client.HTTPSConnection(self.host, timeout=600, context=ssl._create_unverified_context())
        return client

    def start(self, has_policies):
        self.processes[0].start()
        wait_until((self.folder / "data" / "root-key.made").exists, "the first access key", 60)
        self.use(json.loads((self.folder / "data" / "root-key.json").read_text()))
        self.client().send("PUT", f"/{BUCKET}")
        if has_policies:
            named = policy(Principal={"AWS": "arn:aws:iam::root:user/bench"})
            self.client().send("PUT", f"/{BUCKET}", [("policy", "")], named.encode())
            (self.folder / "policy.json").write_text(policy())
            self.command("user", "create", "bench")
            self.command("policy", "set", "bench", "--file", self.folder / "policy.json")
            self.command("policy", "attach", "bench", "--user", "bench")
            self.use(self.command("key", "create", "--user", "bench"))

    def use(self, key):
        self.keys = Keys(key["access_key"], key["secret_key"])

    def measure(self, case, count):
        client = self.client()
        case.prepare(client)
        began = cpu_ms(self)
        for number in range(count):
            case.request(client, number)
        return (cpu_ms(self) - began) / count


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5)
    asked = parser.parse_args()
    with contextlib.ExitStack() as stack:
        servers = []
        for has_policies, has_tls in SETUPS.values():
            server = Server(asked.binary, Path(stack.enter_context(tempfile.TemporaryDirectory())), has_tls)
            stack.callback(server.processes[0].terminate)
            server.start(has_policies)
            servers.append(server)
        print("CPU ms  " + "".join(f"{name:>16}" for name in SETUPS))
        for name, count in REQUESTS.items():
            case = CASES[name][0]()
            rounds = [[server.measure(case, count) for server in servers] for _ in range(asked.rounds)]
            medians = [statistics.median(used) for used in zip(*rounds)]
            print(f"{name:8}" + "".join(f"{median:9.3f} ({median / medians[0]:.2f})" for median in medians), flush=True)


if __name__ == "__main__":
    main()
