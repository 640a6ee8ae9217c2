"""Runs every command of docs/guide/install.md on fresh machines: what a package installs does its job, is upgraded and removed, and the
data stay."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from harness.machine import PATH
from harness.packages import NEXT_VERSION, ROOT, VERSION
from harness.page import DOCS, blocks, commands

HARNESS = str(Path(__file__).resolve().parents[1])
DATA = "/var/lib/ringfort"
STATUS = f"ringfort status --data {DATA}"
# Puts or gets an object with the keys and the address of its environment, in the network of the machine.
CLIENT = """
import os, sys
sys.path.insert(0, os.environ["HARNESS"])
from harness.clients import s3_client
from harness.cluster import Keys
s3 = s3_client(os.environ["ENDPOINT"], Keys(os.environ["ACCESS_KEY"], os.environ["SECRET_KEY"]), verify=os.environ.get("CA"))
if sys.argv[1] == "put":
    s3.create_bucket(Bucket="my-bucket")
    s3.put_object(Bucket="my-bucket", Key="a/key", Body=b"kept", Metadata={"colour": "red"})
else:
    got = s3.get_object(Bucket="my-bucket", Key="a/key")
    assert (got["Body"].read(), got["Metadata"]["colour"]) == (b"kept", "red")
"""


@pytest.mark.parametrize("page", ["install.md", "cluster.md", "configure.md", "upgrade.md"])
def test_every_command_of_the_page_is_run(page):
    call = 'blocks("{}")' if page == "install.md" else f'blocks("{{}}", "{page}")'
    source = "".join(file.read_text() for file in Path(__file__).parent.glob("test_*.py"))
    missing = [heading for heading in commands(page) if call.format(heading) not in source]
    assert commands(page) and not missing, f"no test runs the commands under {missing}"


def client(machine, act, keys, endpoint="http://127.0.0.1:9000", **env):
    """`put` or `get` of an object, as a program of the real machine does it."""
    env |= {"HARNESS": HARNESS, "ENDPOINT": endpoint, "ACCESS_KEY": keys["access_key"], "SECRET_KEY": keys["secret_key"]}
    done = machine.beside([sys.executable, "-c", CLIENT, act], **env)
    assert done.returncode == 0, f"{act}: {done.stderr}\n{machine.logs()}"


def first_object(machine, began, key_file):
    """Stores an object, prints the time since the installation began, and returns the keys."""
    keys = json.loads(machine.run(f"cat {key_file}"))
    client(machine, "put", keys)
    print(f"first object after {time.monotonic() - began:.1f} s")
    return keys


def running(machine):
    """The ids of its servers. Nobody takes note of those that have ended."""
    return machine.run("ps -o stat=,pid= -C ringfort | grep -v ^Z || true").split()[1::2]


def needs(*tools):
    for tool in tools:
        if shutil.which(tool, path=PATH) is None:
            pytest.skip(f"{tool} is missing")


def life_of_a_package(machine, install, upgrade, remove):
    """Installed, used, upgraded, brought back, removed, and installed again over its data."""
    assert machine.run("command -v ringfort || true") == "", "the machine is not clean"
    began = time.monotonic()
    machine.run(install)
    machine.wait_for(STATUS, "the server of the package")
    assert machine.run("ps -o user= -C ringfort").split() == ["ringfort"]
    assert machine.run(f"stat -c '%U %a' {DATA}").split() == ["ringfort", "700"]
    keys = first_object(machine, began, f"{DATA}/root-key.json")

    machine.run("sed -i 's/^drain-timeout.*/drain-timeout = \"21s\"/' /etc/ringfort/server.toml")
    for folder in ("next", "."):
        before = running(machine)
        package, restart = upgrade.splitlines()
        machine.run(f"cd {folder}\n{package}")
        assert running(machine) == before, "an upgrade leaves the restart to the operator"
        machine.run(restart)
        assert running(machine) != before
        machine.wait_for(STATUS, "the server after an upgrade")
        client(machine, "get", keys)
        assert "21s" in machine.run("cat /etc/ringfort/server.toml"), "an upgrade has overwritten a setting"

    machine.run(remove)
    assert not running(machine) and machine.run("command -v ringfort || true") == "", "the package is not gone"
    machine.run(install)
    machine.wait_for(STATUS, "the server over the data of a removed package")
    client(machine, "get", keys)


def test_deb(machine, next_release):
    (install,), (remove, _) = blocks("Debian and Ubuntu"), blocks("Remove")
    life_of_a_package(machine, install, blocks("Install another version", "upgrade.md")[0], remove)
    machine.run("dpkg --purge ringfort")
    assert "root-key.json" in machine.run(f"ls {DATA}")


def test_rpm(machine, next_release):
    (install,), (_, remove) = blocks("Fedora, RHEL and SUSE"), blocks("Remove")
    life_of_a_package(machine, install, blocks("Install another version", "upgrade.md")[1], remove)


def test_first_node(machine):
    machine.run(blocks("Debian and Ubuntu")[0].splitlines()[0])
    machine.run("echo 127.0.0.1 n1.example.net >>/etc/hosts; sed -i 's/n2/n1/; s/rack-b/rack-a/' /etc/ringfort/node.toml")
    machine.run(blocks("Nodes and gateways")[0])
    # The node runs, and waits for the other two.
    machine.wait_for("(ringfort status --data /var/lib/ringfort || true) | grep 'not all expected nodes'", "the first node")


def test_node_and_gateway(machine):
    """Joins the cluster of another node on the same machine."""
    machine.run(blocks("Debian and Ubuntu")[0].splitlines()[0])
    first = "ringfort cluster init --data /srv/first --name n1 --listen 127.0.0.1:9020 --admin-listen 127.0.0.1:9021"
    machine.run(f"{first} --nodes 2 --replicas 1 --partitions 64 --json >/run/made.json")
    machine.run("ringfort node --data /srv/first >/run/first.log 2>&1 &")
    (token,) = json.loads(machine.run("cat /run/made.json"))["join_tokens"]["nodes"]
    machine.run("echo 127.0.0.1 n2.example.net >>/etc/hosts")
    _, join, join_gateway = blocks("Nodes and gateways")
    machine.run(f"{{ {join}\n}} <<<{token}")
    ready = "curl -fs http://127.0.0.1:9011/health/ready"
    machine.wait_for(ready, "the node of the package")
    assert machine.run("ps -o user= -C ringfort").split().count("ringfort") == 1

    machine.run(f"ringfort cluster token --data /srv/first --role gateway | {{ {join_gateway}\n}}")
    gateway_ready = "curl -fs http://127.0.0.1:9001/health/ready"
    machine.wait_for(gateway_ready, "the gateway beside the node")

    machine.run("runuser -u ringfort -- ringfort cluster admin-token --data /var/lib/ringfort")
    machine.run("systemctl restart ringfort-node")
    machine.wait_for(ready, "the node with another admin token")

    # Earlier packages kept the gateway in the node's folder.
    machine.run(f"systemctl stop ringfort-node ringfort-gateway; rm -r {DATA}/* /etc/ringfort/*join-token")
    machine.run(f"mv {DATA}-gateway/* {DATA}; rmdir {DATA}-gateway")
    machine.run(blocks("Debian and Ubuntu")[0].splitlines()[0])
    machine.run("systemctl start ringfort-gateway")
    machine.wait_for("curl -fs http://127.0.0.1:9001/metrics", "the gateway after an upgrade")


def test_binary_alone(machine, next_release):
    (block,) = blocks("The binary alone")
    began, keys = time.monotonic(), None
    for folder in (".", "next"):
        machine.run(f"work=$(mktemp -d); ln -s $PWD/{folder}/*.tar.gz $work; cd $work; ({block}\n) >/run/binary.log 2>&1 &")
        machine.wait_for("ringfort status --data /srv/ringfort", "the server of the archive")
        keys = keys or first_object(machine, began, "/srv/ringfort/root-key.json")
        client(machine, "get", keys)
        machine.run(f"kill {' '.join(running(machine))}; flock /srv/ringfort/lock rm /usr/local/bin/ringfort")


def test_container(machine, next_release):
    needs("crun")
    load, run, status, copy = blocks("Containers")[0].splitlines()
    began = time.monotonic()
    machine.run(f"{load}\n{run}")
    machine.wait_for(status, "the server in the container")
    assert machine.run("ps -o uid= -C ringfort").split() == ["10001"]
    machine.run(f"cd /tmp\n{copy}")
    keys = first_object(machine, began, "/tmp/root-key.json")
    # With CA certificates, the command gets as far as the connection.
    asked = machine.run(f"{status} --admin-endpoint https://127.0.0.1:9002", check=False)
    assert asked.returncode == 1, asked.stderr

    machine.run(f"cd next\n{load}")
    for version in (NEXT_VERSION, VERSION):
        machine.run(blocks("Install another version", "upgrade.md")[2])
        assert not running(machine)
        machine.run(run.replace(f":{VERSION}", f":{version}"))
        machine.wait_for(status, f"the container of {version}")
        client(machine, "get", keys)


def test_minimal_container(machine):
    needs("crun")
    load, run, status, copy = blocks("Containers")[0].replace("-image-", "-minimal-").replace(VERSION, f"{VERSION}-minimal").splitlines()
    began = time.monotonic()
    machine.run(f"{load}\n{run}")
    machine.wait_for(status, "the server in the container")
    machine.run(f"cd /tmp\n{copy}")
    client(machine, "get", first_object(machine, began, "/tmp/root-key.json"))


@pytest.mark.skipif(os.environ.get("RINGFORT_FULL") != "1", reason="compiles an optimised binary: needs --full")
@pytest.mark.timeout(7200)
def test_cargo_install(machine, tmp_path):
    """The last commit of this clone, from a folder that has none of its settings."""
    (command,) = re.findall(r"`(cargo install --locked --git URL [^`]*)`", (DOCS / "install.md").read_text())
    subprocess.run([*shlex.split(command.replace("URL", ROOT.as_uri())), "--root", tmp_path], cwd=tmp_path, check=True)
    shutil.move(tmp_path / "bin/ringfort", machine.release / "installed")
    began = time.monotonic()
    machine.run("mv installed /usr/local/bin/ringfort; cd /; ringfort server --data /srv/ringfort >/run/installed.log 2>&1 &")
    machine.wait_for("ringfort status --data /srv/ringfort", "the installed server")
    client(machine, "get", first_object(machine, began, "/srv/ringfort/root-key.json"))


def test_container_with_minios_command(machine):
    needs("crun")
    machine.run(blocks("Containers")[0].splitlines()[0])
    machine.run(f"docker run -d --name ringfort -v data:/export ringfort:{VERSION} minio server export --console-address :9001")
    machine.wait_for("docker exec ringfort mc ready local", "a healthy container")
    machine.run("docker exec ringfort /bin/sh -c 'curl -f http://localhost:9000/minio/health/live || exit 1'")
    machine.run("docker exec ringfort ringfort status\ndocker cp ringfort:/export/root-key.json /tmp")


def test_proxy_and_copies_off_site(machine):
    """A server with HAProxy in front, and a second one that gets copies."""
    needs("haproxy", "openssl", "rclone")
    machine.run(blocks("Debian and Ubuntu")[0])
    offsite = "server --data /srv/offsite --listen 127.0.0.1:9100 --admin-listen 127.0.0.1:9110 --nodes 1 --replicas 1"
    machine.run(f"ringfort {offsite} >/run/offsite.log 2>&1 &")
    machine.wait_for(STATUS, "the server")
    machine.wait_for("ringfort status --data /srv/offsite --admin-endpoint http://127.0.0.1:9110", "the other server")
    keys, others = (json.loads(machine.run(f"cat {folder}/root-key.json")) for folder in (DATA, "/srv/offsite"))

    names = "subjectAltName=DNS:s3.example.net,DNS:localhost"
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=s3.example.net"
    machine.run(f"{new} -addext {names} -keyout s3.example.net.key -out s3.example.net.crt")
    machine.run(blocks("TLS at a proxy", "configure.md")[0])
    assert machine.run("stat -c %a /etc/haproxy/s3.pem") == "600\n", "others can read the private key"
    machine.wait_for("curl -fsk https://localhost/health/ready", "a server behind HAProxy")
    client(machine, "put", keys, "https://localhost", CA=str(machine.release / "s3.example.net.crt"))

    (copies,), (backup,) = blocks("Copy objects off-site", "recovery.md"), blocks("Metadata backups", "recovery.md")
    machine.run(
        copies,
        ACCESS_KEY=keys["access_key"], SECRET_KEY=keys["secret_key"], OFFSITE="http://127.0.0.1:9100",
        OFFSITE_ACCESS_KEY=others["access_key"], OFFSITE_SECRET_KEY=others["secret_key"],
    )  # fmt: skip
    client(machine, "get", others, "http://127.0.0.1:9100")
    machine.run(f"cd /tmp\n{backup}\nringfort backup show metadata.backup --key-file backup.key")
