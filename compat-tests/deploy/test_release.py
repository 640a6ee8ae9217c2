"""deploy/release.sh: the same input gives the same bytes, and a wrong one a sentence."""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import tarfile
import time
import tomllib

import pytest
from harness.packages import ROOT, VERSION, make_release


def private_clone(folder):
    """The files of this clone, as umask 077 checks them out. Returns the folder and the environment to know its commit."""
    git = ["git", "-C", ROOT]
    listed = subprocess.run([*git, "ls-files", "-z"], check=True, capture_output=True).stdout.decode().split("\0")
    for name in filter(None, listed):
        if (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
    subprocess.run(["chmod", "-R", "go=", folder], check=True)
    found = subprocess.run([*git, "rev-parse", "--absolute-git-dir"], check=True, capture_output=True, text=True)
    return folder, {"GIT_DIR": found.stdout.strip()}


def test_two_clones_give_the_same_bytes(tmp_path):
    sums = []
    for run, (root, env) in (("first", (ROOT, {})), ("second", private_clone(tmp_path / "clone"))):
        binary = tmp_path / run / f"binary-of-the-{run}"
        binary.parent.mkdir()
        shutil.copyfile("/bin/true", binary)
        os.utime(binary, (time.time(), len(sums) * 1e9))
        made = make_release(VERSION, binary, tmp_path / run / "files", root, **env)
        sums.append((made / "SHA256SUMS").read_text())
    assert sums[0] == sums[1]
    listed = dict(reversed(line.split("  ")) for line in sums[0].splitlines())
    assert set(listed) | {"SHA256SUMS"} == {file.name for file in made.iterdir()} and len(listed) == 8
    for name, digest in listed.items():
        assert hashlib.sha256((made / name).read_bytes()).hexdigest() == digest

    bill = json.loads((made / f"ringfort-{VERSION}-sbom.cdx.json").read_text())
    found = {part["name"]: part for part in bill["components"]}
    locked = {package["name"]: package for package in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]}
    assert found["tokio"]["version"] == locked["tokio"]["version"]
    assert found["tokio"]["hashes"] == [{"alg": "SHA-256", "content": locked["tokio"]["checksum"]}]
    assert "react" in found and "vite" not in found
    assert "proptest" in locked and "proptest" not in found, "what only tests need is not in the binary"

    busybox = found["busybox-static"]
    assert busybox["licenses"] == [{"license": {"id": "GPL-2.0-only"}}]
    names = {os.path.basename(name) for name in members(made / busybox["externalReferences"][0]["url"])}
    # File names have no epoch, and a rebuild (+b1) has the same source.
    version = re.sub(r"^\d+:|\+b\d+$", "", busybox["version"])
    assert f"busybox_{version}.dsc" in names and any(re.match(r"busybox_.*\.orig\.tar", name) for name in names)
    assert "glibc" not in found, "a dynamic binary has no C library in it"


def members(archive):
    with tarfile.open(archive) as opened:
        return opened.getnames()


def test_a_static_binary_comes_with_its_notices_and_sources(tmp_path):
    made = make_release(f"{VERSION}-rc.1", "/sbin/ldconfig", tmp_path / "files")
    assert all(re.fullmatch(r"[\w.-]+", file.name) for file in made.iterdir()), "GitHub would rename a file"
    (bill,) = made.glob("*.cdx.json")
    found = {part["name"]: part for part in json.loads(bill.read_text())["components"]}
    glibc, archive = found["glibc"], found["glibc"]["externalReferences"][0]["url"]
    assert glibc["licenses"] == [{"license": {"id": "LGPL-2.1-or-later"}}]
    sources = {name.partition("/")[2] for name in members(made / archive)}
    tokio = f"crates/tokio-{found['tokio']['version']}.crate"
    assert {f"debian/glibc_{glibc['version']}.dsc", "ringfort/Cargo.lock", "ringfort/deploy/packages/build-static.sh", tokio} <= sources

    def shell(script):
        return subprocess.run(["bash", "-euc", script], cwd=made, check=True, capture_output=True, text=True).stdout

    notices = shell("tar -xzOf *-linux-amd64.tar.gz --wildcards '*/NOTICES'")
    for text in (f"glibc {glibc['version']}", "GNU LESSER GENERAL PUBLIC LICENSE", archive, "Tokio Contributors", "Microsoft Corporation"):
        assert text in notices
    path = "usr/share/doc/ringfort/copyright"
    assert shell(f"dpkg-deb --fsys-tarfile *.deb | tar -xO ./{path}") == notices
    assert f"/{path}" in shell("rpm -qlp *.rpm").split()
    for kind in ("image", "minimal"):
        (image,) = json.loads(shell(f"tar -xOf *-{kind}-amd64.tar manifest.json"))
        assert shell(f"tar -xOf *-{kind}-amd64.tar {image['Layers'][0]} | tar -xzO {path}") == notices


def run(*arguments, **env):
    argv = [ROOT / "deploy" / "release.sh", *arguments]
    return subprocess.run(argv, env={**os.environ, **env}, capture_output=True, text=True)


def test_mistakes_are_told():
    packs = [VERSION, "--binary", "/bin/true", "--arch"]
    for arguments, told in (
        ([], "release.sh VERSION"),
        (["1.2"], "release.sh VERSION"),
        (["99.0.0"], "Cargo.toml has another version"),
        ([VERSION, "--binary", "/bin/true"], "--binary needs one --arch"),
        ([VERSION, "--built", "/bin"], "--built lacks amd64/ringfort"),
        ([*packs, "amd64", "--compression", "12"], "from 1 to 9"),
        ([*packs, "amd64", "--image", "ghcr.io/Owner/ringfort"], "in lower case, without a tag"),
        ([*packs, "amd64", "--image", "ghcr.io/owner/ringfort:1.0.0"], "in lower case, without a tag"),
        ([*packs, "x86"], "no architecture x86"),
    ):
        done = run(*arguments)
        assert done.returncode == 2 and told in done.stdout + done.stderr, (arguments, done)
    done = run(*packs, "amd64", CARGO_TARGET_DIR="/srv/my builds")
    assert done.returncode == 2 and "'/srv/my builds' has a blank" in done.stderr


def test_the_chart_names_the_published_image(tmp_path):
    image = "registry.example.net:5000/owner/ringfort"
    done = run(VERSION, "--arch", "amd64", "--binary", "/bin/true", "--image", image, "--compression", "1", "--output", tmp_path)
    assert done.returncode == 0, done
    with tarfile.open(tmp_path / f"ringfort-{VERSION}-chart.tgz") as chart:
        assert f"image: {image}" in chart.extractfile("ringfort/values.yaml").read().decode().splitlines()


def test_a_folder_with_files_is_left_alone(tmp_path):
    (tmp_path / "kept").touch()
    done = run(VERSION, "--arch", "amd64", "--binary", "/bin/true", "--output", tmp_path)
    assert done.returncode == 2 and "is not an empty folder" in done.stderr
    assert (tmp_path / "kept").exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="chroot needs root")
def test_static_programs_load_no_resolver_modules(tmp_path):
    """Fedora and Ubuntu name modules in nsswitch.conf. A static program that loads one from another glibc crashes."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/hosts").write_text("127.0.0.1 n2\n")
    (tmp_path / "etc/nsswitch.conf").write_text("hosts: myhostname\n")
    (tmp_path / "main.c").write_text('#include <netdb.h>\nint main() { struct addrinfo *found; return !!getaddrinfo("n2", 0, 0, &found); }')
    linked = re.findall(r"link-arg=(\S+)", (ROOT / "deploy/packages/build-static.sh").read_text())
    for sources, code in (([], 1), (linked, 0)):
        subprocess.run(["gcc", "-static", tmp_path / "main.c", *sources, "-o", tmp_path / "main"], cwd=ROOT, check=True, capture_output=True)
        assert subprocess.run(["chroot", tmp_path, "/main"]).returncode == code


def test_an_image_needs_a_static_binary(tmp_path):
    """With a cargo that only copies a program, if the flags of the caller do not keep it from a static build."""
    tools = tmp_path / "tools"
    tools.mkdir()
    copies = 'install -D "$PROGRAM" "$CARGO_TARGET_DIR/x86_64-unknown-linux-gnu/release/ringfort"'
    real = f'[ "$1" != metadata ] || PATH={shlex.quote(os.environ["PATH"])} exec cargo "$@"'
    build = f'{real}\ntest -z "${{RUSTFLAGS+set}}${{CARGO_ENCODED_RUSTFLAGS+set}}" && {copies}'
    for name, does in (("cargo", build), ("rustc", "true"), ("rustup", "true"), ("x86_64-linux-gnu-gcc", "true")):
        (tools / name).write_text(f"#!/bin/sh\n{does}\n")
        (tools / name).chmod(0o755)

    def release(program, folder):
        env = {"PATH": f"{tools}:{os.environ['PATH']}", "CARGO_TARGET_DIR": str(tmp_path / "target"), "RUSTFLAGS": "-D warnings"}
        return run(VERSION, "--arch", "amd64", "--compression", "1", "--output", tmp_path / folder, PROGRAM=program, **env)

    made = release("/sbin/ldconfig", "static")
    assert made.returncode == 0 and "not static" not in made.stderr, made
    refused = release("/bin/true", "dynamic")
    assert refused.returncode == 1 and "the binary is not static" in refused.stderr, refused


def test_nothing_is_public_before_its_sources(tmp_path):
    """With a gh and a docker that only take notes."""
    made, tools, calls = tmp_path / "files", tmp_path / "tools", tmp_path / "calls"
    made.mkdir()
    tools.mkdir()
    names = ["source.tar.gz", *(f"{kind}-{arch}.tar" for kind in ("image", "minimal") for arch in ("amd64", "arm64"))]
    subprocess.run(f"touch ringfort-{VERSION}-{{{','.join(names)}}}; sha256sum r* >SHA256SUMS", shell=True, executable="bash", cwd=made)
    # Like GitHub, it does not find a draft that has just been created.
    gh = '[ "$2" = create ] || { [ -n "$PUBLISHED" ] && echo "$PUBLISHED"; }'
    for name, does in (("gh", gh), ("docker", "")):
        (tools / name).write_text(f'#!/bin/sh\necho {name} "$@" >>{calls}\n{does}\n')
        (tools / name).chmod(0o755)

    def publish(is_published):
        calls.write_text("")
        env = {"PATH": f"{tools}:{os.environ['PATH']}", "GH_TOKEN": "none", "PUBLISHED": is_published}
        subprocess.run([ROOT / "deploy/publish.sh", VERSION, "Owner/Ringfort", made], env=env, check=True)
        return calls.read_text()

    first = publish("")
    assert re.search(r"(?s)release create [^\n]*source\.tar\.gz.*docker push", first) and "--draft" not in first
    image = f"ghcr.io/owner/ringfort:{VERSION}"
    assert f"--tag {image} {image}-amd64 {image}-arm64\n" in first
    resumed = publish("false")
    assert re.search(r"(?s)release upload [^\n]*source\.tar\.gz.*--draft=false.*docker push", resumed) and "release create" not in resumed
    again = publish("true")
    assert "upload" not in again and "release create" not in again and "docker push" in again
