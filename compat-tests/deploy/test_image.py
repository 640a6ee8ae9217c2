"""Whose files the images leave, and whom they run as."""

import json
import re
import shutil
import subprocess
import tarfile

import pytest
from harness.containers import IMAGE, MINIMAL
from harness.packages import ROOT, VERSION

HOST_FOLDER = "-v /srv/data:/data"


def owners(engine, folder="/srv/data"):
    return set(map(int, engine.run(f"find {folder} -mindepth 1 -printf '%U\\n'").split()))


@pytest.mark.parametrize(
    ("first", "user"),
    [({"image": MINIMAL}, 10001), ({"image": MINIMAL, "options": "--user 0"}, 0), ({"options": "--user 1234"}, 1234)],
    ids=["10001", "root", "another"],
)
def test_a_store_keeps_its_user(engine, first, user):
    engine.run("install -d -o 10001 -m 777 /srv/data")
    engine.start(**first | {"options": f"{first.get('options', '')} {HOST_FOLDER}"})
    engine.wait_until_ready()
    engine.run("docker stop store; docker rm store")
    engine.start(options=HOST_FOLDER)
    engine.wait_until_ready()
    engine.run("docker exec store ringfort cluster admin-token")
    assert (engine.server_user(), owners(engine)) == (user, {user})


def test_a_node_and_its_disks_are_taken_over_too(engine):
    flags = "--name n1 --nodes 1 --replicas 1 --partitions 16 --listen 127.0.0.1:9010 --disk /disk"
    engine.start(f"-c 'ringfort cluster init {flags} && exec ringfort node'", f"--entrypoint sh {HOST_FOLDER} -v /srv/disk:/disk")
    engine.wait_until_ready()
    assert (engine.server_user(), owners(engine, "/srv")) == (10001, {10001})


@pytest.mark.parametrize("image", [IMAGE, MINIMAL])
def test_a_container_records_its_volume_outside_it(engine, image):
    engine.start(image=image)
    engine.wait_until_ready()
    assert '"/data"' in engine.run("cat /var/lib/containers/containers/store/rootfs/var/lib/ringfort-state/*.json")


def test_a_hosts_user_keeps_its_folder(engine):
    engine.run("install -d -o 1000 -g 1000 /srv/data")
    engine.start(options=HOST_FOLDER)
    engine.wait_until_ready()
    assert (engine.server_user(), owners(engine, "/srv")) == (1000, {1000})


@pytest.mark.parametrize(
    ("before", "command", "options", "told"),
    [
        ("echo theirs >/srv/data/file", "", "", "chown -R 10001:10001 /data"),
        ("mkdir /srv/other; ln -s /other /srv/data/link", "server /data/link", "-v /srv/other:/other", "chown -R 10001:10001 /data/link"),
        ("mkdir /srv/data/.minio.sys; touch /srv/data/.minio.sys/format.json", "server /data", "", "ringfort import"),
        ("", "", "--user 1000:50", "chown -R 1000:50 /data"),
    ],
    ids=["foreign-files", "link", "minio", "not-root"],
)
def test_what_is_not_ours_keeps_its_owner(engine, before, command, options, told):
    engine.run(f"mkdir /srv/data; {before}")
    engine.start(command, f"{HOST_FOLDER} {options}")
    engine.wait_for_log(told)
    assert owners(engine, "/srv") == {0}


@pytest.mark.parametrize("how", [{"options": "--cap-drop ALL"}, {"RINGFORT_RUN_AS": "root"}], ids=["no-capabilities", "by-choice"])
def test_root_can_stay(engine, how):
    engine.start(**how | {"options": f"{how.get('options', '')} {HOST_FOLDER}"})
    engine.wait_until_ready()
    assert (engine.server_user(), owners(engine, "/srv")) == (0, {0})


def test_root_without_capabilities_names_the_user_of_a_closed_folder(engine):
    engine.run("install -d -o 10001 -g 10001 -m 700 /srv/data")
    engine.start(options=f"--cap-drop ALL {HOST_FOLDER}")
    engine.wait_for_log("--user 10001:10001")


def test_only_root_needs_to_read_the_password(engine):
    engine.run("echo long-enough | install -D -m 600 /dev/stdin /srv/secrets/password")
    engine.start("server /data", "-v /srv/secrets:/run/secrets", MINIO_ROOT_USER="admin", MINIO_ROOT_PASSWORD_FILE="password")
    engine.wait_until_ready()
    assert engine.server_user() == 10001
    assert '"long-enough"' in engine.run("docker exec store cat /data/root-key.json")


def test_a_hidden_certificate_does_not_turn_tls_off(engine):
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=s3.test"
    engine.run(f"install -d -m 700 /srv/certs; {new} -keyout /srv/certs/private.key -out /srv/certs/public.crt")
    engine.start("server /data", "-v /srv/certs:/root/.minio/certs")
    engine.wait_for_log("staying root, because user 10001 cannot read /root/.minio/certs")
    engine.wait_for_log("S3 endpoint   https://")


def test_the_minimal_image_has_stand_ins_for_a_shell(engine):
    engine.start("-ce 'mkdir -p /export/files && minio server /export'", "--entrypoint sh --user 1000 -v data:/export", MINIMAL)
    engine.wait_for("docker exec store sh -c 'mc ready local || exit 1'", "a healthy container")
    assert "-minimal" in engine.run("docker exec store bash -c 'echo hello'", check=False).stderr


@pytest.mark.parametrize(("stage", "file"), [("standard", "image"), ("minimal", "minimal")])
def test_the_dockerfile_and_the_release_agree(release, stage, file):
    with tarfile.open(release / f"ringfort-{VERSION}-{file}-amd64.tar") as archive:
        (image,) = json.load(archive.extractfile("manifest.json"))
        config = json.load(archive.extractfile(image["Config"]))["config"]
    text = (ROOT / "Dockerfile").read_text()
    said = dict(re.findall(r"(?m)^([A-Z]+) (.*)", text.split(f" AS {stage}\n")[1].split("\nFROM")[0]))
    assert (json.loads(said["ENTRYPOINT"]), json.loads(said["CMD"])) == (config["Entrypoint"], config["Cmd"])
    assert (said.get("USER"), said["WORKDIR"], [said["VOLUME"]]) == (config.get("User"), config["WorkingDir"], list(config["Volumes"]))
    assert re.findall(r"(?:RINGFORT|MC)_\S+", said["ENV"]) == config["Env"][1:]
    channel = re.search(r'channel = "(.*)"', (ROOT / "rust-toolchain.toml").read_text())[1]
    assert f"FROM rust:{channel}-" in text


@pytest.mark.skipif(shutil.which("hadolint") is None, reason="hadolint is missing")
def test_the_dockerfile_passes_its_linter():
    subprocess.run(["hadolint", ROOT / "Dockerfile"], check=True)
