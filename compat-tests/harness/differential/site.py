"""One site of the pair: a server, or three nodes and a gateway, behind a line that can break."""

import os
import random
import re
import shlex
import shutil
import socket
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..clients import iam_client, s3_client
from ..cluster import FEW_PARTITIONS, Cluster, Keys
from ..process import PATIENCE, ManagedProcess
from ..relay import Relay
from ..segments import CHUNK, Disk, Record, flip
from ..store import Store
from .plan import FLAGS

ROOT = Keys("differential", "a-secret-of-both-sites")
ENVIRONMENT = {"RINGFORT_ACCESS_KEY": ROOT.access_key, "RINGFORT_SECRET_KEY": ROOT.secret_key, "RINGFORT_ALLOW_SSE_C_OVER_HTTP": "true"}
RETRIES = {"mode": "standard", "total_max_attempts": 4}


class BreakingLine(Relay):
    is_up = True

    def observe(self, source: socket.socket, data: bytes) -> None:
        if not self.is_up:
            raise ConnectionResetError


@dataclass
class Done:
    """The outcome of a command."""

    is_ok: bool
    out: str
    # Both streams.
    text: str


class Site:
    def __init__(self, stack: ExitStack, folder: Path, nodes: int) -> None:
        folder.mkdir()
        self.name, self.folder = folder.name, folder
        self.flags = {name: values[0] for name, values in FLAGS.items()}
        self.store: Any
        if nodes == 1:
            self.store = Store(folder)
            self.store.process.env = os.environ | ENVIRONMENT
            stack.callback(self.store.process.kill)
            self.store.start()
            self.nodes: list[ManagedProcess] = [self.store.process]
            self.gateway: ManagedProcess = self.store.process
            self.url, self.admin_url, self.data = f"http://{self.store.endpoint}", f"http://{self.store.admin}", self.store.data
        else:
            self.store = Cluster(nodes=nodes, gateways=1, folder=folder, settings=FEW_PARTITIONS | ENVIRONMENT).start()
            for process in self.store.processes:
                stack.callback(process.kill)
            self.nodes, self.gateway = self.store.nodes, self.store.gateways[0]
            self.url, self.admin_url, self.data = self.store.endpoints[0], f"http://{self.store.gateway_admin[0]}", folder / "n1"
        self.processes = list(dict.fromkeys([*self.nodes, self.gateway]))
        self.line = stack.enter_context(BreakingLine(self.url))
        self.s3 = s3_client(self.url, ROOT, retries=RETRIES)
        self.s3_v2 = s3_client(self.url, ROOT, signature_version="s3")
        self.iam = iam_client(self.url, ROOT)
        self.clients: dict[tuple[str, str], Any] = {}

    def client(self, key: tuple[str, str]) -> Any:
        if key not in self.clients:
            self.clients[key] = s3_client(self.url, Keys(*key))
        return self.clients[key]

    def cli(self, command: str) -> Done:
        """Runs a command of `ringfort` in this site's folder. If it asks for that, once more: a bucket may be changing its role."""
        done = self.run_once(command)
        return self.run_once(command) if "Please try again" in done.text else done

    def run_once(self, command: str) -> Done:
        words = shlex.split(command)
        end = words.index("--") if "--" in words else len(words)
        argv = [self.store.binary, *words[:end], "--data", self.data, "--admin-endpoint", self.admin_url, *words[end:]]
        ended = subprocess.run(argv, cwd=self.folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60 * PATIENCE)
        done = Done(ended.returncode == 0, ended.stdout, (ended.stdout + ended.stderr).strip())
        print(f"{self.name}$ {command} -> {ended.returncode}", "" if done.is_ok else " ".join(done.text.split())[:3000])
        return done

    def demand(self, command: str) -> str:
        done = self.cli(command)
        assert done.is_ok, f"{command}: {done.text}"
        return done.out

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def start(self) -> None:
        """Starts the processes that do not run."""
        for process in self.processes:
            if not process.is_alive:
                process.start()
        if isinstance(self.store, Cluster):
            self.store.wait_all_ready()
        else:
            self.store.wait_ready()

    def restart_with(self, flags: dict[str, str]) -> None:
        print(f"{self.name} restarts with {flags}")
        self.flags |= flags
        self.gateway.terminate()
        self.gateway.env |= {"RINGFORT_" + name.upper().replace("-", "_"): value for name, value in flags.items()}
        self.start()

    def set_full(self, is_full: bool) -> None:
        """A disk is full if it has less room than its reserve."""
        reserve_mib = 2 * shutil.disk_usage(self.folder).total >> 20 if is_full else 64
        for node in self.nodes:
            node.terminate()
            node.env = node.env | {"RINGFORT_DISK_RESERVE_MIB": str(reserve_mib)}
        self.start()

    def rot(self, draws: random.Random) -> None:
        """Flips a bit in every replica of the newest large body, and perhaps of another one."""
        for node in self.nodes:
            node.terminate()
        folders = sorted({it.parent for it in self.folder.rglob("segment-*")})
        disks: list[list[Record]] = [[it for it in Disk(folder).chunks().values() if it.kind == CHUNK] for folder in folders]
        fullest = max(disks, key=len)
        by_age = sorted(fullest, key=lambda it: it.sequence)
        names = {it.name for it in by_age[-1:] + draws.sample(by_age, min(len(by_age), draws.randrange(2)))}
        for record in (it for disk in disks for it in disk if it.name in names):
            flip(record.path, draws.randrange(record.payload_at, record.end), draws.randrange(8))
        self.start()

    def panics(self) -> list[str]:
        logs = (it.log_path.read_text("utf-8", "replace") for it in self.processes)
        return [it for log in logs for it in re.findall(r".*panicked at.*\n.*", log)]
