"""Runs the commands of docs/OPERATIONS.md, and README's way from one process to three machines, in network namespaces."""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from harness.cluster import FEW_PARTITIONS
from harness.hosts import ADDRESSES, Hosts, parse
from harness.machine import Machine
from harness.page import blocks
from harness.writers import OBJECTS_AT_FIRST

DATA = "--data /srv/ringfort"


@pytest.fixture
def hosts(tmp_path):
    shutil.copy(os.environ["RINGFORT_BIN"], tmp_path / "ringfort")
    machine = Machine(tmp_path)
    try:
        machine.run("ln -s /release/ringfort /usr/local/bin/")
        yield Hosts(machine)
    finally:
        machine.stop()


def writers(hosts, action, host, *more):
    keys = json.loads(hosts.run("H1", "cat ringfort/root-key.json"))
    arguments = [action, f"http://{ADDRESSES[host]}:9000", keys["access_key"], keys["secret_key"], *map(str, more)]
    argv = hosts.machine.in_network([sys.executable, "-m", "harness.writers", *arguments])
    return subprocess.Popen(argv, cwd=Path(__file__).parents[1], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def output_of(hosts, clients):
    printed, _ = clients.communicate()
    assert clients.returncode == 0, f"a request failed\n{hosts.machine.logs()}"
    return printed


def test_one_process_grows_to_three_machines_under_load(hosts):
    first, *others = blocks("Grow to three machines", "../README.md")[0].splitlines()
    assert len(others) < 10
    alone = re.sub(r"--node-listen \S+", "", first)
    server = hosts.follow(alone)
    assert "--node-listen" in hosts.run("H1", f"ringfort cluster token {DATA} --role node 2>&1 || true")
    hosts.stop(server)

    server = hosts.follow(first)
    with writers(hosts, "write", "H1") as clients:
        assert clients.stdout.readline() == "writing\n"
        began = time.monotonic()
        for line in others:
            hosts.follow(line)
        seconds = time.monotonic() - began
        count = int(output_of(hosts, clients))
    assert count > OBJECTS_AT_FIRST
    print(f"grown in {seconds:.1f} s; {2 * (count - OBJECTS_AT_FIRST)} requests meanwhile, none failed")
    hosts.run("H1", f"ringfort layout apply {DATA} --wait")
    layout = json.loads(hosts.run("H1", f"ringfort layout show {DATA} --json"))
    assert (layout["replicas"], sorted(layout["control"])) == (3, ["n1", "n2", "n3"])

    # The two new machines have everything, and the first one comes back as one of three.
    hosts.stop(server, "KILL")
    output_of(hosts, writers(hosts, "check", "H2", count))
    hosts.follow(alone)
    output_of(hosts, writers(hosts, "check", "H1", count + 1))


def create_cluster(hosts, init, starts):
    """Returns the ids of the processes."""
    tokens = re.findall(r"rfjoin1-\w+", hosts.run(*parse(init), **FEW_PARTITIONS))
    hosts.tokens = {"node": tokens[:2], "gateway": tokens[2:]}
    return [hosts.start(*parse(line)) for line in starts]


def test_a_cluster_on_several_machines(hosts):
    init, *starts = blocks("A cluster", "OPERATIONS.md")[1].splitlines()
    create_cluster(hosts, init, starts)
    hosts.wait_for("H1", "curl -fs http://H4:9000/health/ready")


def test_a_cluster_on_one_machine_gets_tls_and_a_new_admin_token(hosts):
    init, *starts, status = blocks("A cluster", "OPERATIONS.md")[0].splitlines()
    _, n2, _, gateway = create_cluster(hosts, init, starts)
    hosts.wait_for("H1", status)
    # A new cluster has this level already. faults/test_stored.py raises that of an old one.
    (raise_level,) = blocks("Upgrade", "OPERATIONS.md")
    assert "nothing was changed" in hosts.run("H1", f"{raise_level} --data n1 --yes 2>&1 || true")

    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30"
    name = "s3.example.net"
    leaf = f"-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name}"
    hosts.run("H1", f"{new} -subj /CN=ca -keyout ca.key -out ca.crt")
    hosts.run("H1", f"{new} -subj /CN={name} {leaf} -keyout {name}.key -out {name}.crt; echo 127.0.0.1 {name} >>/etc/hosts")
    serve, ask = blocks("TLS", "OPERATIONS.md")[0].splitlines()
    hosts.stop(gateway)
    hosts.start("H1", serve)
    hosts.wait_for("H1", ask)

    hosts.run("H1", blocks("The admin token", "OPERATIONS.md")[0])
    ask_n2 = "ringfort status --data n1 --admin-endpoint http://127.0.0.1:9021"
    assert "admin token" in hosts.run("H1", f"{ask_n2} 2>&1 || true")
    hosts.stop(n2)
    hosts.start("H1", "ringfort node --data n2")
    hosts.wait_for("H1", ask_n2)
