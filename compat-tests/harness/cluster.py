"""A cluster as a user makes it: three node processes and two gateway processes, from `ringfort cluster init`.

Environment
    RINGFORT_BIN            the binary (needed unless RINGFORT_ENDPOINTS is set)
    RINGFORT_NODE_ARGS      more arguments for each `ringfort node`
    RINGFORT_GATEWAY_ARGS   more arguments for each `ringfort gateway` (default: --base-domain s3.localhost)
    RINGFORT_KEEP           keep the folders after the run
    RINGFORT_ENDPOINTS      comma-separated S3 URLs of a server that runs already; then no process is started,
                            keys come from RINGFORT_ACCESS_KEY / RINGFORT_SECRET_KEY (and RINGFORT_ALT_*),
                            and tests that need processes are skipped
"""

import json
import os
import shlex
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until

REGION = "us-east-1"
BASE_DOMAIN = "s3.localhost"
WEBSITE_DOMAIN = "web.localhost"
READY_SECONDS = 60
# What moves, or is compared, is so by partitions: with fewer of them a cluster of a few hundred objects has nothing to wait for.
FEW_PARTITIONS = {} if os.environ.get("RINGFORT_FULL") == "1" else {"RINGFORT_PARTITIONS": "256"}
# Made once: newer Pythons load the system's certificates for each opener.
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def http_status(url, timeout_seconds=2):
    """Status of a plain GET, or None when nothing answers."""
    try:
        with _opener.open(url, timeout=timeout_seconds) as answer:
            return answer.status
    except urllib.error.HTTPError as e:
        return e.code
    except OSError:
        return None


class Keys:
    def __init__(self, access_key, secret_key, token=None):
        self.access_key = access_key
        self.secret_key = secret_key
        self.token = token


class ExternalCluster:
    """Somebody else's server: endpoints and keys, no processes."""

    processes = ()
    nodes = ()
    gateways = ()
    admin_token = None

    def __init__(self):
        self.endpoints = [u.strip().rstrip("/") for u in os.environ["RINGFORT_ENDPOINTS"].split(",")]
        if len(self.endpoints) == 1:
            self.endpoints *= 2
        self.keys = Keys(os.environ["RINGFORT_ACCESS_KEY"], os.environ["RINGFORT_SECRET_KEY"])

    def start(self):
        return self

    def stop(self):
        pass

    def alt_keys(self):
        if "RINGFORT_ALT_ACCESS_KEY" not in os.environ:
            return None
        return Keys(os.environ["RINGFORT_ALT_ACCESS_KEY"], os.environ["RINGFORT_ALT_SECRET_KEY"])


class Cluster:
    def __init__(self, nodes=3, gateways=2, replicas=3, folder=None, settings=None, disks=1, advertise=None):
        self.binary = os.environ.get("RINGFORT_BIN")
        assert self.binary, "set RINGFORT_BIN to the ringfort binary (or RINGFORT_ENDPOINTS to a running server)"
        self.binary = str(Path(self.binary).resolve())
        self.folder = Path(folder or tempfile.mkdtemp(prefix="ringfort-compat-"))
        # Variables of every process, and of the commands.
        self.env = {**os.environ, **(settings or {})}
        self.node_count, self.gateway_count, self.replicas = nodes, gateways, replicas
        self.disk_count = disks
        # Takes the address that a node listens at, and returns that of a proxy for it.
        self.advertise = advertise
        self.nodes, self.gateways = [], []
        self.node_admin, self.gateway_admin, self.endpoints = [], [], []
        self.keys = self.admin_token = self.cluster_id = None
        self._alt = None

    @property
    def processes(self):
        return [*self.nodes, *self.gateways]

    def start(self):
        try:
            self._init_and_start()
        except BaseException:
            print(self.log_tails())
            self.stop()
            raise
        return self

    def _init_and_start(self):
        n, g = self.node_count, self.gateway_count
        ports = iter(free_ports(2 * (n + g) + 1))
        listen = lambda: f"127.0.0.1:{next(ports)}"  # noqa: E731
        node_listen = [listen() for _ in range(n)]
        self.node_admin = [listen() for _ in range(n)]
        gateway_listen = [listen() for _ in range(g)]
        self.gateway_admin = [listen() for _ in range(g)]
        self.endpoints = [f"http://{address}" for address in gateway_listen]
        node_more = shlex.split(os.environ.get("RINGFORT_NODE_ARGS", ""))
        gateway_more = shlex.split(os.environ.get("RINGFORT_GATEWAY_ARGS", f"--base-domain {BASE_DOMAIN}"))

        advertised = [["--advertise", self.advertise(address)] if self.advertise else [] for address in node_listen]
        first = self.folder / "n1"
        made = self.run(
            "cluster", "init", "--data", first, "--listen", node_listen[0],
            "--admin-listen", self.node_admin[0], "--name", "n1", "--nodes", n,
            "--replicas", self.replicas, "--gateways", g, "--json", *self._disks("n1"), *advertised[0],
        )  # fmt: skip
        self.cluster_id = made["cluster_id"]
        self.keys = Keys(made["access_key"], made["secret_key"])
        self.admin_token = made["admin_token"]
        node_tokens, gateway_tokens = made["join_tokens"]["nodes"], made["join_tokens"]["gateways"]
        assert len(node_tokens) == n - 1 and len(gateway_tokens) == g, "one token for each that joins"

        self.nodes = [self._process("n1", ["node", "--data", first, *node_more])]
        for i in range(1, n):
            again = ["node", "--data", self.folder / f"n{i + 1}", "--listen", node_listen[i], *advertised[i],
                     "--admin-listen", self.node_admin[i], "--name", f"n{i + 1}", *self._disks(f"n{i + 1}"), *node_more]  # fmt: skip
            self.nodes.append(self._process(f"n{i + 1}", again, node_tokens[i - 1]))
        for i in range(g):
            again = ["gateway", "--data", self.folder / f"g{i + 1}", "--listen", gateway_listen[i],
                     "--admin-listen", self.gateway_admin[i], *gateway_more]  # fmt: skip
            self.gateways.append(self._process(f"g{i + 1}", again, gateway_tokens[i]))
        # One gateway takes old signatures and shows websites. As variables, for releases that do not know the flags.
        website_listen = listen()
        self.website_port = website_listen.rsplit(":", 1)[1]
        self.gateways[-1].env = {
            **self.env,
            "RINGFORT_ALLOW_SIGNATURE_V2": "true",
            "RINGFORT_ALLOW_SSE_C_OVER_HTTP": "true",
            "RINGFORT_WEBSITE_LISTEN": website_listen,
            "RINGFORT_WEBSITE_DOMAIN": WEBSITE_DOMAIN,
        }

        for node in self.nodes:
            node.start()
        for i, node in enumerate(self.nodes):
            self.wait_node_ready(i)
        for gateway in self.gateways:
            gateway.start()
        for i in range(g):
            self.wait_gateway_ready(i)
        # Two of three disks are enough to be ready. The start of the last one is a version of the layout, too.
        wait_until(self.is_whole, "every disk of the new cluster", READY_SECONDS)

    def exchange_disk(self, name):
        """A node's disk is exchanged for an empty one, as docs/guide/failures.md says it. The node does not run."""
        disk = self.folder / name / "disk1"
        shutil.rmtree(disk)
        disk.mkdir()
        (disk / "new-disk").touch()

    def _disks(self, name):
        return [f"--disk={self.folder}/{name}-disk{i}" for i in range(self.disk_count)] if self.disk_count > 1 else []

    def _process(self, name, args, token=None):
        argv = [self.binary, *args]
        return ManagedProcess(
            name,
            [*argv, "--join", token] if token else argv,
            self.folder / f"{name}.log",
            restart_argv=argv,
            env=self.env,
        )

    def metrics(self, process):
        """Every sample of the process's /metrics: {'name{labels}': value}."""
        admin = [*self.node_admin, *self.gateway_admin][self.processes.index(process)]
        with _opener.open(f"http://{admin}/metrics", timeout=60) as answer:
            lines = answer.read().decode().splitlines()
        return {k: float(v) for k, _, v in (x.rpartition(" ") for x in lines if x and x[0] != "#")}

    def metric(self, process, name):
        """The sum of one metric over its labels."""
        return self.sums(process, name)[0]

    def sums(self, process, *names):
        """`metric` for each name, from one request."""
        samples = self.metrics(process)
        return tuple(sum(v for k, v in samples.items() if k.partition("{")[0] == name) for name in names)

    def wait_converged(self, timeout_seconds=120):
        """Until no hint waits, no disk owes a chunk, and all nodes have as many registers and chunks.

        True only where every node keeps a replica of everything: as many nodes as replicas.
        """
        assert self.node_count == self.replicas
        names = ("ringfort_disk_rows", "ringfort_disk_chunks", "ringfort_disk_missing_chunks")

        def probe():
            waiting = [self.metric(g, "ringfort_hints_waiting") for g in self.gateways]
            disks = [self.sums(n, *names) for n in self.nodes]
            probe.last = {"hints": waiting, "rows_chunks_missing": disks}
            return not any(waiting) and len(set(disks)) == 1 and disks[0][2] == 0

        probe.last = None
        try:
            wait_until(probe, "all replicas the same", timeout_seconds, 0.25)
        except AssertionError as e:
            raise AssertionError(f"{e}: {probe.last}") from e
        return probe.last

    def run(self, *args, timeout_seconds=60, codes=(0,)):
        """Runs one `ringfort` command that answers in JSON, and returns that."""
        argv = [self.binary, *[str(a) for a in args]]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=timeout_seconds * PATIENCE, env=self.env)
        assert done.returncode in codes, f"{args[:2]} exited {done.returncode}: {done.stderr[-2000:]}"
        return json.loads(done.stdout)

    def admin(self, *args, asked=0, timeout_seconds=60, codes=(0,)):
        """One command of the admin API, asked of a node, with its JSON answer."""
        return self.run(
            *args, "--json", "--admin-endpoint", f"http://{self.node_admin[asked]}", "--admin-token", self.admin_token,
            timeout_seconds=timeout_seconds, codes=codes,
        )  # fmt: skip

    def status(self, asked=0):
        """What `ringfort status --json` says, without a process for each look."""
        url = f"http://{self.node_admin[asked]}/admin/v1/status"
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {self.admin_token}"})
        with _opener.open(request, timeout=60) as answer:
            return json.load(answer)

    def set_compression(self, bucket: str, compression: str) -> None:
        """Asks the first gateway, which then knows the setting at once."""
        url = f"http://{self.gateway_admin[0]}/admin/v1/buckets/{bucket}/compression"
        headers = {"Authorization": f"Bearer {self.admin_token}", "Content-Type": "application/json"}
        body = json.dumps({"compression": compression}).encode()
        _opener.open(urllib.request.Request(url, body, headers, method="PUT"), timeout=60).close()

    def is_whole(self, asked=0):
        """Whether every partition has all its replicas, and none moves."""
        p = self.status(asked)["partitions"]
        return p["whole"] == p["total"] and p["moving"] == 0

    def partitions_of(self, name, asked=0):
        """How many partitions a node holds."""
        node = next(n for n in self.status(asked)["nodes"] if n["name"] == name)
        return sum(disk["partitions"] for disk in node["disks"])

    def join_node(self, name):
        """One more node, started like the others, with a token made now."""
        token = self.admin("cluster", "token", "--role", "node")["token"]
        listen, admin = (f"127.0.0.1:{port}" for port in free_ports(2))
        args = ["node", "--data", self.folder / name, "--listen", listen, "--admin-listen", admin, "--name", name, *self._disks(name)]
        process = self._process(name, args, token)
        self.nodes.append(process)
        self.node_admin.append(admin)
        process.start()
        return process

    def wait_node_ready(self, i, timeout_seconds=READY_SECONDS):
        self._wait_ready(self.nodes[i], f"http://{self.node_admin[i]}", timeout_seconds)

    def wait_gateway_ready(self, i, timeout_seconds=READY_SECONDS):
        self._wait_ready(self.gateways[i], self.endpoints[i], timeout_seconds)

    def wait_all_ready(self, timeout_seconds=READY_SECONDS):
        for i in range(len(self.nodes)):
            self.wait_node_ready(i, timeout_seconds)
        for i in range(len(self.gateways)):
            self.wait_gateway_ready(i, timeout_seconds)

    def _wait_ready(self, process, base_url, timeout_seconds):
        def probe():
            assert process.is_alive, f"{process.name} ended with {process.popen.returncode} before it was ready"
            return http_status(f"{base_url}/health/ready") == 200

        wait_until(probe, f"{process.name} ready at {base_url}", timeout_seconds)

    def restart(self, process):
        process.start()
        if process in self.nodes:
            self.wait_node_ready(self.nodes.index(process))
        else:
            self.wait_gateway_ready(self.gateways.index(process))

    def ensure_all_running(self):
        for process in self.processes:
            if not process.is_alive:
                process.start()
        self.wait_all_ready()

    def alt_keys(self):
        """A second, read-write key, made through the admin API as an operator would."""
        if self._alt is None:
            made = self.run(
                "key", "create", "--admin-endpoint", f"http://{self.node_admin[0]}",
                "--admin-token", self.admin_token, "--name", "alt", "--role", "read-write", "--json",
            )  # fmt: skip
            self._alt = Keys(made["access_key"], made["secret_key"])
        return self._alt

    def log_tails(self, bytes_max=3000):
        parts = []
        for process in self.processes:
            state = "alive" if process.is_alive else f"ended {process.popen and process.popen.returncode}"
            parts.append(f"----- {process.name} ({state}) {process.log_path}\n{process.log_tail(bytes_max)}")
        return "\n".join(parts)

    def log_sizes(self):
        return {p.name: p.log_path.stat().st_size if p.log_path.exists() else 0 for p in self.processes}

    def panics(self):
        """Lines of any log that tell of a panic: there must be none, whatever was sent."""
        found = []
        for process in self.processes:
            if process.log_path.exists():
                text = process.log_path.read_text("utf-8", "replace")
                found += [f"{process.name}: {line}" for line in text.splitlines() if "panicked at" in line]
        return found

    def stop(self):
        for process in [*self.gateways, *self.nodes]:
            process.terminate()
        if not os.environ.get("RINGFORT_KEEP"):
            shutil.rmtree(self.folder, ignore_errors=True)


def make_cluster(**kwargs):
    return ExternalCluster() if os.environ.get("RINGFORT_ENDPOINTS") else Cluster(**kwargs)
