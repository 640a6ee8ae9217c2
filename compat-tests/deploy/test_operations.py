"""Runs the guide's commands for clusters in network namespaces."""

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
    keys = json.loads(hosts.machine.run("cat /run/root-key.json"))
    arguments = [action, f"http://{ADDRESSES[host]}:9000", keys["access_key"], keys["secret_key"], *map(str, more)]
    argv = hosts.machine.in_network([sys.executable, "-m", "harness.writers", *arguments])
    return subprocess.Popen(argv, cwd=Path(__file__).parents[1], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def output_of(hosts, clients):
    printed, _ = clients.communicate()
    assert clients.returncode == 0, f"a request failed\n{hosts.machine.logs()}"
    return printed


def test_one_process_grows_to_three_machines_under_load_and_replaces_the_first(hosts):
    first, *others = blocks("Grow to three machines", "cluster.md")[0].splitlines()
    assert len(others) < 10
    alone = re.sub(r"--node-listen \S+", "", first)
    server = hosts.follow(alone)
    assert "--node-listen" in hosts.run("H1", f"ringfort cluster token {DATA} --role node 2>&1 || true")
    hosts.stop(server)

    server = hosts.follow(first)
    hosts.run("H1", "cp ringfort/root-key.json /run/")
    with writers(hosts, "write", "H1") as clients:
        assert clients.stdout.readline() == "writing\n"
        began = time.monotonic()
        _, n3 = filter(None, [hosts.follow(line) for line in others])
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
    server = hosts.follow(alone)
    output_of(hosts, writers(hosts, "check", "H1", count + 1))

    hosts.stop(server, "KILL")
    hosts.run("H1", "rm -r ringfort")
    check_a_second_store_is_noticed(hosts, first, alone)
    for line in blocks("Replace a machine", "failures.md")[0].splitlines():
        hosts.follow(line)
    hosts.wait_for("H2", f"shown=$(ringfort layout show {DATA}); [[ $shown != *replaced* ]]")
    # The new node has all data and a vote.
    hosts.stop(n3, "KILL")
    output_of(hosts, writers(hosts, "check", "H1", count + 2))
    hosts.wait_for("H1", f"ringfort layout apply {DATA} --maintenance n3 --yes")


def check_a_second_store_is_noticed(hosts, first, alone):
    assert "not creating a second, empty store" in hosts.run("H1", f"timeout 60 {parse(first)[1]} 2>&1 || true")
    hosts.stop(hosts.follow(alone))
    second = hosts.follow(first)
    for host, code in (("H1", "called-by-another-cluster"), ("H2", "address-of-another-cluster")):
        hosts.wait_for(host, f"[[ $(ringfort doctor {DATA} --json) == *{code}* ]]")
    hosts.stop(second)
    hosts.run("H1", "rm -r ringfort")


def create_cluster(hosts, init, starts):
    """Returns the ids of the processes."""
    tokens = re.findall(r"rfjoin1-\w+", hosts.run(*parse(init), **FEW_PARTITIONS))
    hosts.tokens = {"node": tokens[:2], "gateway": tokens[2:]}
    return [hosts.start(*parse(line)) for line in starts]


@pytest.mark.parametrize(
    "section",
    [blocks("Create a cluster on several machines", "cluster.md"), blocks("Three machines", "../../README.md")],
    ids=["guide", "readme"],
)
def test_a_cluster_on_several_machines(hosts, section):
    init, *starts = section[0].splitlines()
    create_cluster(hosts, init, starts)
    for host in ("H1", "H2", "H3"):
        hosts.wait_for("H4", f"curl -fs http://{host}:9000/health/ready")


def test_a_cluster_on_one_machine_gets_tls_and_a_new_admin_token(hosts):
    init, *starts, status = blocks("Try a cluster on one machine", "cluster.md")[0].splitlines()
    _, n2, _, gateway = create_cluster(hosts, init, starts)
    hosts.wait_for("H1", status)
    # A gateway, too, accepts the folder of any node of the control set.
    hosts.wait_for("H1", "ringfort key list --data n2 --admin-endpoint http://127.0.0.1:9001")
    # A new cluster has this level already. faults/test_stored.py raises that of an old one.
    (raise_level,) = blocks("Raise the feature level", "upgrade.md")
    hosts.run("H1", f"{raise_level} --data n1 --yes")

    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30"
    name = "s3.example.net"
    leaf = f"-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name}"
    hosts.run("H1", f"{new} -subj /CN=ca -keyout ca.key -out ca.crt")
    hosts.run("H1", f"{new} -subj /CN={name} {leaf} -keyout {name}.key -out {name}.crt; echo 127.0.0.1 {name} >>/etc/hosts")
    serve, ask = blocks("TLS", "configure.md")[0].splitlines()
    hosts.stop(gateway)
    hosts.start("H1", serve)
    hosts.wait_for("H1", ask)
    # As a container's health check does it. The certificate does not name the address, and the machine does not know its authority.
    hosts.wait_for("H1", "ringfort status --data g1 --admin-token-file n1/admin-token")
    hosts.run("H1", "cp n1/admin-token token; cp ca.crt ca.pem; ln -s n1 ringfort")
    hosts.run("H1", blocks("Profiles", "configure.md")[0])
    hosts.run("H1", "rm -r ~/.config/ringfort")

    hosts.run("H1", blocks("The admin token", "configure.md")[0])
    ask_n2 = "ringfort status --data n1 --admin-endpoint http://127.0.0.1:9021"
    assert "admin token" in hosts.run("H1", f"{ask_n2} 2>&1 || true")
    hosts.stop(n2)
    hosts.start("H1", "ringfort node --data n2")
    hosts.wait_for("H1", ask_n2)
