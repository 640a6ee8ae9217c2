"""Follows the guide's steps for systemd: three packaged nodes with a code come back from restic, with a flipped bit in each copy."""

import json
import shutil
import sys
from pathlib import Path

import pytest
from harness.machine import Machine
from harness.page import blocks

DATA = "/var/lib/ringfort"
NODES = (1, 2, 3)
# Gives a script the folders of one node, as if it had a machine of its own.
ON_NODE = """
unshare --mount bash -euc '
  for place in /var/lib/ringfort /var/lib/ringfort-state /var/tmp /etc/ringfort /run; do
    mkdir -p $place /srv/$HOSTNAME$place
    mount --bind /srv/$HOSTNAME$place $place
  done
  chmod 1777 /var/tmp
  eval "$SCRIPT"
'
"""
CLIENT = """
import sys
sys.path.insert(0, sys.argv[1])
from harness.clients import s3_client
from harness.cluster import Keys
from harness.made import made_bytes
s3 = s3_client("http://127.0.0.1:9100", Keys(*sys.argv[2:4]))
bodies = {f"small-{n}": f"body number {n}".encode() for n in range(4)} | {f"large-{n}": made_bytes(n, 300_000) for n in range(8)}
if sys.argv[4] == "put":
    s3.create_bucket(Bucket="data")
    for key, body in bodies.items():
        s3.put_object(Bucket="data", Key=key, Body=body)
for key, body in bodies.items():
    assert s3.get_object(Bucket="data", Key=key)["Body"].read() == body, key
"""


def on(machine: Machine, node: int, script: str) -> str:
    return str(machine.run(ON_NODE, HOSTNAME=f"n{node}", SCRIPT=script, RESTIC_REPOSITORY="/srv/restic", RESTIC_PASSWORD="test"))


def client(machine: Machine, act: str) -> None:
    for node in NODES:
        machine.wait_for(f"curl -fs http://127.0.0.1:9{node}11/health/ready", "a ready node")
    machine.wait_for("curl -fs http://127.0.0.1:9100/health/ready", "S3")
    keys = json.loads(on(machine, 1, f"cat {DATA}/root-key.json"))
    done = machine.beside([sys.executable, "-c", CLIENT, str(Path(__file__).parents[1]), keys["access_key"], keys["secret_key"], act])
    assert done.returncode == 0, done.stderr


def form_cluster(machine: Machine) -> None:
    machine.run(blocks("Debian and Ubuntu")[0].splitlines()[0])
    init = f"ringfort cluster init --data {DATA} --name n1 --listen 127.0.0.1:9110 --nodes 3 --code 2+1 --partitions 16 --json"
    tokens = json.loads(on(machine, 1, f"chown ringfort: {DATA}; runuser -u ringfort -- {init}"))["join_tokens"]["nodes"]
    for node, token in zip(NODES, (None, *tokens), strict=True):
        at = f"127.0.0.1:9{node}"
        settings = {"data": DATA, "name": f"n{node}", "s3-listen": f"{at}00", "listen": f"{at}10", "admin-listen": f"{at}11", "join": token}
        text = "\n".join(f'{name} = "{value}"' for name, value in settings.items() if value)
        on(machine, node, f"echo '{text}' >/etc/ringfort/node.toml; systemctl start ringfort-node")


def flip_bit(machine: Machine, node: int) -> None:
    text = f"body number {node}".encode()
    (segment,) = (it for it in machine.folder.glob(f"data/srv/n{node}{DATA}/disk1/segment-*") if text in it.read_bytes())
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().rindex(text))
        file.write(bytes([text[0] ^ 1]))


@pytest.mark.skipif(not shutil.which("restic"), reason="restic is missing")
def test_three_services_come_back_in_nine_actions(machine: Machine) -> None:
    form_cluster(machine)
    client(machine, "put")
    cluster = json.loads(on(machine, 1, f"ringfort status --json --data {DATA} || true"))["cluster_id"]
    assert "in use" in on(machine, 1, "! systemctl start ringfort-restore@node 2>&1")
    on(machine, 1, f"restic init; ringfort backup pin --for 1h --data {DATA}")
    for node in NODES:
        flip_bit(machine, node)
        # 3: a temporary file has vanished.
        on(machine, node, f"restic backup --host n{node} {DATA} || [ $? = 3 ]")
    for node in NODES:
        on(machine, node, f"systemctl stop ringfort-node; rm -r {DATA}/*")

    on_each, on_one = blocks("With systemd", "restore-services.md")
    merge, doctor = on_one.splitlines()
    for node in NODES:
        assert "is damaged" in on(machine, node, on_each)
        machine.wait_for(f"curl -s http://127.0.0.1:9{node}11/admin/v1/status -w '%{{http_code}}' | grep 401$", "the admin API")
    on(machine, 1, f"{merge} --confirm {cluster}")
    client(machine, "get")
    assert "jobs release" in on(machine, 1, f"{doctor} || true")
    on(machine, 1, f"ringfort jobs release --data {DATA}")

    assert len(NODES) * len(on_each.splitlines()) + len(on_one.splitlines()) + 1 == 9
    assert machine.run(f"find /srv/n?{DATA} ! -user ringfort") == ""
