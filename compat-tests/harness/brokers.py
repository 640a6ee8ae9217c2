"""NATS, RabbitMQ and Kafka on loopback, each with TLS from a private authority, a user, and a place for events.

RINGFORT_BROKERS names the folder that `need_brokers` in tools/toolchain.sh fills.
"""

import base64
import contextlib
import json
import os
import re
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from .events import Certificates, Json, wait_for_port
from .ports import free_ports
from .process import ManagedProcess, wait_until

USER, PASSWORD = "ringfort", "password-of-the-broker"
LOGINS = "org.apache.kafka.common.security"


def installed(pattern: str) -> Path:
    folder = os.environ.get("RINGFORT_BROKERS")
    found = sorted(Path(folder).glob(pattern)) if folder else []
    if not found:
        pytest.skip(f"RINGFORT_BROKERS has no {pattern}")
    return found[0]


class Broker:
    """`url` and `destination` are arguments of `ringfort target create`; `nowhere` names a destination that does not exist."""

    url: str
    destination: list[str]
    nowhere: list[str]
    process: ManagedProcess

    def __init__(self, folder: Path) -> None:
        self.folder, self.certificates = folder, Certificates(folder)
        self.port, self.admin_port, self.cluster_port = free_ports(3)

    def start(self) -> None:
        self.process.start()
        wait_for_port(self.process, self.port)

    def prepare(self) -> None:
        """Creates the destination, once the broker runs."""

    def messages(self) -> list[Json]:
        raise NotImplementedError

    def stop(self) -> None:
        self.process.kill()


class Nats(Broker):
    def __init__(self, folder: Path) -> None:
        binary = installed("usr/sbin/nats-server")
        super().__init__(folder)
        self.url = f"nats+tls://127.0.0.1:{self.port}"
        self.destination, self.nowhere = ["--subject", "events"], ["--subject", "nowhere"]
        tls = ["--tls", "--tlscert", self.certificates.certificate, "--tlskey", self.certificates.key]
        argv = [binary, "-a", "127.0.0.1", "-p", self.port, "-js", "-sd", folder, "--user", USER, "--pass", PASSWORD, *tls]
        self.process = ManagedProcess("nats", argv, folder / "nats.log")

    @contextlib.contextmanager
    def api(self) -> Iterator[Callable[[str, Json], Json]]:
        """Requests to JetStream's API, in the text protocol of NATS."""
        context = ssl.create_default_context(cafile=self.certificates.authority)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        with socket.create_connection(("127.0.0.1", self.port), 60) as plain:
            plain.makefile("rb", 0).readline()
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as connection, connection.makefile("rb") as lines:
                login = json.dumps({"user": USER, "pass": PASSWORD, "verbose": False})
                connection.sendall(f"CONNECT {login}\r\nSUB reply 1\r\n".encode())

                def request(subject: str, body: Json) -> Json:
                    text = json.dumps(body)
                    connection.sendall(f"PUB $JS.API.{subject} reply {len(text)}\r\n{text}\r\n".encode())
                    head = next(line for line in lines if line.startswith(b"MSG"))
                    answer: Json = json.loads(lines.read(int(head.split()[-1])))
                    assert "error" not in answer, answer
                    return answer

                yield request

    def prepare(self) -> None:
        with self.api() as request:
            request("STREAM.CREATE.events", {"name": "events", "subjects": ["events"], "storage": "file"})

    def messages(self) -> list[Json]:
        with self.api() as request:
            count = request("STREAM.INFO.events", {})["state"]["last_seq"]
            stored = (request("STREAM.MSG.GET.events", {"seq": number + 1}) for number in range(count))
            return [json.loads(base64.b64decode(it["message"]["data"])) for it in stored]


class RabbitMq(Broker):
    def __init__(self, folder: Path) -> None:
        server, erlang = installed("usr/lib/rabbitmq/lib/*/sbin/rabbitmq-server"), installed("usr/lib/erlang/erts-*/bin")
        super().__init__(folder)
        self.url = f"amqps://127.0.0.1:{self.port}"
        self.destination, self.nowhere = ["--routing-key", "events"], ["--routing-key", "nowhere"]
        [self.names_port] = free_ports(1)
        (folder / "plugins").write_text("[rabbitmq_management].")
        self.settings = f"""
            listeners.tcp = none
            listeners.ssl.default = 127.0.0.1:{self.port}
            ssl_options.certfile = {self.certificates.certificate}
            ssl_options.keyfile = {self.certificates.key}
            management.tcp.ip = 127.0.0.1
            management.tcp.port = {self.admin_port}
            distribution.listener.interface = 127.0.0.1
            default_user = {USER}
            default_pass = {PASSWORD}
            """
        (folder / "rabbitmq.conf").write_text(self.settings)
        # Debian's `erl` only works where the package installs it.
        (folder / "erl").symlink_to(erlang / "erlexec")
        env = {
            "PATH": f"{folder}:/usr/bin:/bin",
            "HOME": str(folder),
            "LANG": "C.UTF-8",
            "ROOTDIR": str(erlang.parents[1]),
            "BINDIR": str(erlang),
            "EMU": "beam",
            "PROGNAME": "erl",
            "ERL_EPMD_PORT": str(self.names_port),
            "RABBITMQ_NODENAME": "events@localhost",
            "RABBITMQ_DIST_PORT": str(self.cluster_port),
            "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(folder / "data"),
            "RABBITMQ_LOG_BASE": str(folder),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-start_epmd false -noinput +S 1:1 +sbwt none",
            # With this, the script replaces itself with the server, so that a kill reaches it.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        # Erlang would otherwise start its name server as a daemon.
        self.names = ManagedProcess("epmd", [erlang / "epmd", "-address", "127.0.0.1"], folder / "epmd.log", env=env)
        self.process = ManagedProcess("rabbitmq", [server], folder / "rabbitmq.log", env=env)

    def start(self) -> None:
        if not self.names.is_alive:
            self.names.start()
            wait_for_port(self.names, self.names_port)
        super().start()
        wait_for_port(self.process, self.admin_port)

    def restart_with(self, setting: str) -> None:
        self.process.terminate(60)
        (self.folder / "rabbitmq.conf").write_text(f"{self.settings}{setting}\n")
        self.start()

    def connections_accepted(self) -> int:
        return sum(log.read_text().count("accepting AMQP connection") for log in self.folder.glob("events@*.log"))

    def call(self, method: str, path: str, **body: object) -> list[Json]:
        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        url = f"http://127.0.0.1:{self.admin_port}/api/{path}"
        request = urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as answer:
            return list(json.loads(answer.read() or "[]"))

    def prepare(self) -> None:
        self.call("PUT", "queues/%2F/events", durable=True)

    def messages(self) -> list[Json]:
        stored = self.call("POST", "queues/%2F/events/get", count=100_000, ackmode="ack_requeue_true", encoding="auto")
        return [json.loads(it["payload"]) for it in stored]

    def stop(self) -> None:
        super().stop()
        self.names.kill()


class Kafka(Broker):
    """`count` nodes that each hold every partition. The first one is `process`, and its files give the messages."""

    def __init__(self, folder: Path, count: int = 1) -> None:
        self.java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{installed('kafka')}/*"]
        super().__init__(folder)
        self.ports = [(self.port, self.admin_port, self.cluster_port), *(tuple(free_ports(3)) for _ in range(count - 1))]
        self.url = "kafka+tls://" + ",".join(f"127.0.0.1:{port}" for port, _, _ in self.ports)
        mechanism = ["--sasl-mechanism", "scram-sha-512"]
        self.destination, self.nowhere = ["--topic", "events", *mechanism], ["--topic", "nowhere", *mechanism]
        (folder / "keys.pem").write_text(self.certificates.key.read_text() + self.certificates.certificate.read_text())
        self.nodes = [self.node(number) for number in range(count)]
        self.process = self.nodes[0]

    def node(self, number: int) -> ManagedProcess:
        config, (port, admin_port, cluster_port) = self.folder / f"kafka{number}.properties", self.ports[number]
        config.write_text(f"""
            process.roles=broker,controller
            node.id={number}
            log.dirs={self.folder}/data{number}
            listeners=CLIENT://127.0.0.1:{port},ADMIN://127.0.0.1:{admin_port},CONTROLLER://127.0.0.1:{cluster_port}
            listener.security.protocol.map=CLIENT:SASL_SSL,ADMIN:PLAINTEXT,CONTROLLER:PLAINTEXT
            inter.broker.listener.name=ADMIN
            controller.listener.names=CONTROLLER
            controller.quorum.voters={",".join(f"{it}@127.0.0.1:{ports[2]}" for it, ports in enumerate(self.ports))}
            sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
            listener.name.client.plain.sasl.jaas.config={LOGINS}.plain.PlainLoginModule required user_{USER}="{PASSWORD}";
            listener.name.client.scram-sha-256.sasl.jaas.config={LOGINS}.scram.ScramLoginModule required;
            listener.name.client.scram-sha-512.sasl.jaas.config={LOGINS}.scram.ScramLoginModule required;
            connections.max.reauth.ms=20000
            ssl.keystore.type=PEM
            ssl.keystore.location={self.folder}/keys.pem
            auto.create.topics.enable=false
            min.insync.replicas={len(self.ports) // 2 + 1}
            log.cleaner.dedupe.buffer.size=2097152
            """)
        users = [word for bits in (256, 512) for word in ("--add-scram", f"SCRAM-SHA-{bits}=[name={USER},password={PASSWORD}]")]
        self.tool("kafka.tools.StorageTool", "format", "-t", "cmluZ2ZvcnQtdGVzdHMwMA", "-c", str(config), *users)
        return ManagedProcess(f"kafka{number}", [*self.java, "kafka.Kafka", config], self.folder / f"kafka{number}.log")

    def start(self) -> None:
        """Starts the nodes that do not run. None opens its port before most of them run."""
        for node in self.nodes:
            if not node.is_alive:
                node.start()
        for node, (port, _, _) in zip(self.nodes, self.ports, strict=True):
            wait_for_port(node, port)

    def stop(self) -> None:
        for node in self.nodes:
            node.kill()

    def tool(self, *arguments: str) -> str:
        done = subprocess.run([*self.java, *arguments], capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def admin(self, tool: str, *arguments: str) -> str:
        return self.tool(tool, "--bootstrap-server", ",".join(f"127.0.0.1:{port}" for _, port, _ in self.ports), *arguments)

    def topic(self, *arguments: str) -> str:
        return self.admin("org.apache.kafka.tools.TopicCommand", "--topic", "events", *arguments)

    def configure(self, kind: str, name: str, setting: str) -> None:
        entity = ["--entity-type", kind, "--entity-name", name]
        self.admin("org.apache.kafka.tools.ConfigCommand", "--alter", *entity, "--add-config", setting)

    def leader(self) -> ManagedProcess:
        """The leader of the first partition, once all replicas are in sync."""

        def partitions() -> list[tuple[str, str]]:
            found = re.findall(r"Leader: (\d+).*Isr: ([\d,]+)", self.topic("--describe"))
            return found if all(len(in_sync.split(",")) == len(self.nodes) for _, in_sync in found) else []

        return self.nodes[int(wait_until(partitions, "the replicas to catch up", 60)[0][0])]

    def prepare(self) -> None:
        self.topic("--create", "--partitions", "3", "--replication-factor", str(len(self.nodes)))
        wait_until(lambda: len(self.segments()) == 3, "the topic's partitions", 60)

    def segments(self) -> list[Path]:
        return sorted(self.folder.glob("data0/events-*/*.log"))

    def messages(self) -> list[Json]:
        """From the partitions' files, which hold uncompressed messages as they are."""
        text = "".join(segment.read_bytes().decode("latin-1") for segment in self.segments())
        return [json.JSONDecoder().raw_decode(text, found.start())[0] for found in re.finditer('{"Records"', text)]
