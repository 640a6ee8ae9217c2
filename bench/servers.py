"""The servers that `compare` measures. Each gets its storage processes on this machine and a temporary folder."""

import contextlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "compat-tests"))
from harness.cluster import READY_SECONDS, Cluster, Keys, http_status  # noqa: E402
from harness.ports import free_filer_port, free_ports  # noqa: E402
from harness.process import ManagedProcess, wait_until  # noqa: E402


def device_stat() -> Path | None:
    """The statistics of the block device below the servers' folders, if there is one."""
    device = os.stat(tempfile.gettempdir()).st_dev
    folder = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()
    # Only whole disks count flushes.
    stat = (folder.parent if (folder / "partition").exists() else folder) / "stat"
    return stat if stat.exists() else None


def make_certificate(folder: Path, host: str) -> Path:
    """Writes a certificate for loopback and `host` under MinIO's file names. This process and its children then trust it."""
    certificate = folder / "public.crt"
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", str(folder / "private.key")]
    names = ["-subj", "/CN=compare", "-addext", f"subjectAltName=IP:127.0.0.1,IP:{host}"]
    subprocess.run(["openssl", "req", "-x509", *key, *names, "-out", str(certificate)], check=True, capture_output=True)
    os.environ["SSL_CERT_FILE"] = os.environ["AWS_CA_BUNDLE"] = str(certificate)
    return folder


def status_of(url: str) -> int | None:
    """Like `http_status`, which may have loaded its certificates before `make_certificate` ran."""
    parts = urllib.parse.urlsplit(url)
    if parts.scheme == "http":
        return http_status(url)
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPSConnection(parts.netloc, timeout=2)) as connection:
        connection.request("GET", parts.path)
        return connection.getresponse().status
    return None


class Server:
    """`endpoint`, `keys`, all its `processes`, and those of them that store data: `nodes`."""

    endpoint: str
    keys: Keys
    is_peer = True
    processes = nodes = ()
    # The erasure code: its data and parity fragments, with a storage process for each.
    code: tuple[int, int] | None = None
    # The folder of `make_certificate`, if S3 is served over TLS.
    tls: Path | None = None

    def __init__(self, name, target):
        self.name, self.target = name, target

    def stop(self) -> None:
        """Ends its processes, and deletes its folders."""

    def cpu_seconds(self) -> float:
        return float(sum(process.cpu_seconds() for process in self.running))

    @property
    def running(self):
        return [process for process in self.processes if process.is_alive]

    @property
    def node_count(self) -> int:
        return sum(self.code) if self.code else 3

    @property
    def scheme(self) -> str:
        return "https" if self.tls else "http"

    def memory_mib(self):
        return sum(process.memory()["VmRSS"] for process in self.running) / (1 << 20)

    def distinct_memory_mib(self) -> float:
        """Like `memory_mib`, but the pages of the program, which the processes share, count once."""
        mapped = [process.memory()["RssFile"] for process in self.running]
        return float(self.memory_mib() - (sum(mapped) - max(mapped)) / (1 << 20))

    def lose_node(self):
        self.nodes[-1].kill()


class Endpoint(Server):
    """A server that runs already."""

    def start(self):
        self.endpoint = self.target
        try:
            self.keys = Keys(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
        except KeyError as missing:
            sys.exit(f"set {missing.args[0]} for {self.endpoint}")


class Ringfort(Server):
    """Three nodes and a gateway."""

    is_peer = False
    cluster = settings = advertise = None
    gateway_count = 1

    def start(self) -> None:
        self.start_cluster()
        if self.tls:
            self.serve_s3(self.cluster.gateways[0], self.endpoint.removeprefix("http://"))

    def serve_s3(self, process: ManagedProcess, address: str, **variables: str) -> None:
        """Restarts `process` with `variables`, and with TLS if that is wanted. Its S3 port at `address` becomes the endpoint."""
        if self.tls:
            variables |= {"RINGFORT_TLS_CERT": str(self.tls / "public.crt"), "RINGFORT_TLS_KEY": str(self.tls / "private.key")}
        process.kill()
        process.env = {**process.env, **variables}
        process.start()
        self.endpoint = f"{self.scheme}://{address}"
        wait_until(lambda: status_of(f"{self.endpoint}/health/ready") == 200, f"S3 on {process.name}", READY_SECONDS)

    def start_cluster(self) -> None:
        os.environ["RINGFORT_BIN"] = self.target
        self.cluster = Cluster(nodes=self.node_count, gateways=self.gateway_count, settings=self.settings, advertise=self.advertise).start()
        if self.code:
            self.cluster.admin("layout", "apply", "--yes", "--class", "STANDARD:code={}+{}".format(*self.code))
            wait_until(self.cluster.is_whole, "the code's partitions", READY_SECONDS)
        self.endpoint, self.keys = self.cluster.endpoints[0], self.cluster.keys
        self.processes, self.nodes = self.cluster.processes, self.cluster.nodes
        self.folder = self.cluster.folder

    def admin(self, *words: str | Path) -> None:
        assert self.cluster
        self.cluster.admin(*words)

    def keep_refilling(self):
        """Gives a node an empty disk, unless the last one is still being filled."""
        if self.cluster.is_whole():
            self.lose_node()
            self.cluster.exchange_disk(self.nodes[-1].name)
            self.cluster.restart(self.nodes[-1])

    def stop(self):
        if self.cluster:
            self.cluster.stop()


class Encrypted(Ringfort):
    """Ringfort with SSE-S3 for every object."""

    settings = {"RINGFORT_DEFAULT_ENCRYPTION": "AES256"}


class Coded(Ringfort):
    """Ringfort with the erasure code 2+1."""

    code = (2, 1)


class ServingNode(Ringfort):
    """Three Ringfort nodes, the first of which serves S3."""

    def start(self) -> None:
        self.start_cluster()
        self.cluster.gateways.pop().kill()
        self.processes, address = self.nodes, f"127.0.0.1:{free_ports(1)[0]}"
        self.serve_s3(self.nodes[0], address, RINGFORT_S3_LISTEN=address)


class CodedNode(ServingNode):
    """Three Ringfort nodes with the erasure code 2+1, the first of which serves S3."""

    code = (2, 1)


class Peer(Server):
    folder: Path
    keys = Keys("compare", "compare-secret")

    def start(self):
        self.folder, self.processes = Path(tempfile.mkdtemp(prefix="ringfort-compare-")), []
        self.start_processes()

    def spawn(self, name, *args, **variables):
        (self.folder / name).mkdir()
        # SeaweedFS writes its logs to TMPDIR.
        env = {**os.environ, "TMPDIR": str(self.folder), **variables}
        process = ManagedProcess(name, [self.target, *args], self.folder / f"{name}.log", env=env)
        self.processes.append(process)
        process.start()
        return process

    def wait_for(self, url, status=200):
        def answers():
            for process in self.processes:
                assert process.is_alive, f"{self.name} has ended: {process.log_tail()}"
            return status_of(url) == status

        wait_until(answers, f"{self.name} at {url}", READY_SECONDS)

    def stop(self):
        for process in self.processes:
            process.kill()
        shutil.rmtree(self.folder)


class OneDisk(Peer):
    """`ringfort server` with one disk."""

    is_peer = False

    def start_processes(self) -> None:
        address, self.admin_address = (f"127.0.0.1:{port}" for port in free_ports(2))
        flags = ["--data", self.folder / "server", "--listen", address, "--admin-listen", self.admin_address]
        if self.tls:
            flags += ["--tls-cert", self.tls / "public.crt", "--tls-key", self.tls / "private.key"]
        keys = {"RINGFORT_ACCESS_KEY": self.keys.access_key, "RINGFORT_SECRET_KEY": self.keys.secret_key}
        self.nodes, self.endpoint = [self.spawn("server", "server", *flags, **keys)], f"{self.scheme}://{address}"
        self.wait_for(f"{self.endpoint}/health/ready")

    def admin(self, *words: str | Path) -> None:
        at = ["--data", self.folder / "server", "--admin-endpoint", f"{self.scheme}://{self.admin_address}"]
        subprocess.run([self.target, *words, *at], check=True, stdout=subprocess.DEVNULL)


class Minio(Peer):
    """Three nodes with one drive each: two data shards and one parity shard."""

    host = "127.0.0.1"
    # More variables for each process.
    settings: dict[str, str] = {}

    def start_processes(self):
        addresses = [f"{self.host}:{port}" for port in free_ports(self.node_count)]
        drives = [f"{self.scheme}://{address}{self.folder}/n{i}" for i, address in enumerate(addresses)]
        if self.node_count == 1:
            drives = [f"{self.folder}/n0"]
        variables = {
            "MINIO_ROOT_USER": self.keys.access_key,
            "MINIO_ROOT_PASSWORD": self.keys.secret_key,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_CI_CD": "on",  # allows drives on the root file system
            **self.settings,
        }
        if self.code:
            variables["MINIO_STORAGE_CLASS_STANDARD"] = f"EC:{self.code[1]}"
        certificates = ["--certs-dir", str(self.tls)] if self.tls else []
        self.nodes = [self.spawn(f"n{i}", "server", *certificates, "--address", at, *drives, **variables) for i, at in enumerate(addresses)]
        self.endpoint = f"{self.scheme}://{addresses[0]}"
        for address in addresses:
            self.wait_for(f"{self.scheme}://{address}/minio/health/cluster")


class MinioOneDisk(Minio):
    """MinIO with one drive."""

    node_count = 1


class Garage(Peer):
    """Three nodes with a copy each, whatever --code says. It does not fsync."""

    keys = Keys("GK" + "a1" * 12, "b2" * 32)
    copies = 3

    def start_processes(self) -> None:
        self.nodes, ports = [], free_ports(2 * self.copies)
        for i, (rpc, s3) in enumerate(zip(ports[: self.copies], ports[self.copies :], strict=True)):
            (self.folder / f"n{i}.toml").write_text(f"""
                metadata_dir = "{self.folder}/n{i}/meta"
                data_dir = "{self.folder}/n{i}/data"
                replication_factor = {self.copies}
                rpc_bind_addr = "127.0.0.1:{rpc}"
                rpc_public_addr = "127.0.0.1:{rpc}"
                rpc_secret = "{"c3" * 32}"
                [s3_api]
                s3_region = "us-east-1"
                api_bind_addr = "127.0.0.1:{s3}"
            """)
            self.nodes.append(self.spawn(f"n{i}", "-c", f"{self.folder}/n{i}.toml", "server", RUST_LOG="warn"))
            self.wait_for(f"http://127.0.0.1:{s3}", 403)
        ids = [self.run("node", "id", "-q", node=i).strip() for i in range(self.copies)]
        for other in ids[1:]:
            self.run("node", "connect", other)
        for i, node in enumerate(ids):
            self.run("layout", "assign", "-z", f"zone{i}", "-c", "100G", node.partition("@")[0])
        self.run("layout", "apply", "--version", "1")
        self.run("key", "import", "--yes", self.keys.access_key, self.keys.secret_key)
        self.run("key", "allow", "--create-bucket", self.keys.access_key)
        self.endpoint = f"http://127.0.0.1:{ports[self.copies]}"

    def run(self, *args: str, node: int = 0) -> str:
        done = subprocess.run([self.target, "-c", f"{self.folder}/n{node}.toml", *args], capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"garage {args[0]} {args[1]}: {done.stderr}"
        return done.stdout


class GarageOneDisk(Garage):
    """Garage in one process, with one copy."""

    copies = 1


class Seaweed(Peer):
    """A master, three volume servers with a copy each, and a filer that serves S3. It does not fsync."""

    def start_processes(self):
        def listener():
            port, grpc = free_ports(2)
            return port, grpc, ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-port={port}", f"-port.grpc={grpc}"]

        master_port, grpc, flags = listener()
        master = f"127.0.0.1:{master_port}.{grpc}"
        self.spawn("master", "master", *flags, f"-mdir={self.folder}/master", "-defaultReplication=002", "-peers=none", "-telemetry=false")
        self.wait_for(f"http://127.0.0.1:{master_port}/cluster/healthz")
        self.nodes = []
        for name in ("v1", "v2", "v3"):
            port, _, flags = listener()
            self.nodes.append(self.spawn(name, "volume", *flags, f"-dir={self.folder}/{name}", f"-master={master}", "-max=64"))
            self.wait_for(f"http://127.0.0.1:{port}/healthz")
        port, grpc = free_ports(2)
        filer = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-port={free_filer_port()}"]
        s3 = ["-s3", f"-s3.port={port}", f"-s3.port.grpc={grpc}", "-s3.port.iceberg=0", f"-s3.config={self.write_identities()}"]
        self.spawn("filer", "filer", *filer, f"-master={master}", f"-defaultStoreDir={self.folder}/filer", *s3)
        self.endpoint = f"http://127.0.0.1:{port}"
        self.wait_until_writable(master_port)

    def wait_until_writable(self, master_port: int) -> None:
        """S3 answers before the volume servers have reported to the master."""
        self.wait_for(self.endpoint, 403)
        self.wait_for(f"http://127.0.0.1:{master_port}/dir/assign")

    def write_identities(self) -> Path:
        credentials = [{"accessKey": self.keys.access_key, "secretKey": self.keys.secret_key}]
        file = self.folder / "s3.json"
        file.write_text(json.dumps({"identities": [{"name": "compare", "credentials": credentials, "actions": ["Admin"]}]}))
        return file


class SeaweedOneDisk(Seaweed):
    """SeaweedFS in one process, with one copy. It does not fsync."""

    def start_processes(self) -> None:
        names = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "s3.port.grpc", "s3.port"]
        ports = dict(zip(names, free_ports(len(names)), strict=True)) | {"filer.port": free_filer_port(), "s3.port.iceberg": 0}
        flags = [f"-dir={self.folder}/server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-master.telemetry=false"]
        flags += [f"-{name}={port}" for name, port in ports.items()]
        self.nodes = [self.spawn("server", "server", *flags, "-volume.max=64", "-s3", f"-s3.config={self.write_identities()}")]
        self.endpoint = f"http://127.0.0.1:{ports['s3.port']}"
        self.wait_until_writable(ports["master.port"])
