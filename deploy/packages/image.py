"""Writes an OCI image, without a container engine: one layer with the binary, its notices, CA certificates and an empty /data.

With --busybox it is the standard image, and otherwise the minimal one. The Dockerfile builds the same two with an engine.

The file is an OCI layout and a `docker save` archive in one: `docker load`, `podman load` and `skopeo` read it. Its bytes depend
only on the arguments, SOURCE_DATE_EPOCH and the versions of the packages ca-certificates and busybox-static.
"""

import argparse
import datetime
import gzip
import hashlib
import io
import json
import os
import struct
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

USER = 10001
# How an ELF file names the architectures.
MACHINES = {"amd64": 62, "arm64": 183}
# BusyBox's shell runs its other tools without a link. These are for programs that start them by name, such as hooks and `docker exec`.
TOOLS = """ash awk basename cat chmod chown cp cut date df dirname du echo env false find grep gzip head hostname id kill ln ls mkdir mktemp
    mv nc nslookup printf ps pwd rm rmdir sed seq sh sleep sort stat tail tar tee test timeout touch tr true uname vi wc wget which xargs"""


def epoch() -> int:
    return int(os.environ["SOURCE_DATE_EPOCH"])


def add(archive, name, content=None, mode=0o644):
    """A file, or a folder where there is no content."""
    entry = tarfile.TarInfo(name)
    entry.mtime, entry.mode = epoch(), mode
    if content is None:
        entry.type = tarfile.DIRTYPE
        archive.addfile(entry)
    else:
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))


def link(archive: tarfile.TarFile, name: str, target: str) -> None:
    entry = tarfile.TarInfo(name)
    entry.mtime, entry.mode, entry.type, entry.linkname = epoch(), 0o777, tarfile.SYMTYPE, target
    archive.addfile(entry)


def is_dynamic(binary):
    """Whether a 64-bit little-endian ELF file names a loader (PT_INTERP), which the image does not have."""
    (headers,) = struct.unpack_from("<Q", binary, 32)
    size, count = struct.unpack_from("<HH", binary, 54)
    return any(struct.unpack_from("<I", binary, headers + size * i) == (3,) for i in range(count))


def public_authorities():
    """Gateways need them to reach OpenID Connect providers. The bundle in /etc may also contain this machine's private ones."""
    files = sorted(Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    if not files:
        sys.exit("release: the image needs CA certificates: apt-get install ca-certificates")
    return b"".join(file.read_bytes() for file in files)


def read_program(path, arch):
    program = Path(path).read_bytes()
    if program[:5] != b"\x7fELF\x02" or struct.unpack_from("<H", program, 18) != (MACHINES[arch],):
        sys.exit(f"release: {path} is not a program for {arch}")
    return program


def add_shared_files(archive, variant):
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["sh", Path(__file__).with_name("image-files.sh"), variant, root], check=True)
        for path in sorted(Path(root).rglob("*")):
            name = str(path.relative_to(root))
            if path.is_symlink():
                link(archive, name, os.readlink(path))
            else:
                # A folder may have inherited the set-group-id bit.
                add(archive, name, None if path.is_dir() else path.read_bytes(), mode=path.stat().st_mode & 0o1777)


def add_busybox(archive, package, arch):
    path = next((it for it in (package / "bin/busybox", package / "usr/bin/busybox") if it.exists()), None)
    if path is None:
        sys.exit(f"release: there is no busybox in {package}")
    add(archive, "usr/bin/busybox", read_program(path, arch), mode=0o755)
    for name in TOOLS.split():
        link(archive, f"usr/bin/{name}", "busybox")
    notice = package / "usr/share/doc/busybox-static/copyright"
    add(archive, "etc/busybox-copyright", notice.read_bytes())
    # The notice only refers to this file, and the GPL asks for its whole text.
    add(archive, "etc/busybox-license", Path("/usr/share/common-licenses/GPL-2").read_bytes())


def layer(binary, notices, busybox, arch):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        add_shared_files(archive, "standard" if busybox else "minimal")
        add(archive, "etc/ssl", mode=0o755)
        add(archive, "etc/ssl/certs", mode=0o755)
        add(archive, "etc/ssl/certs/ca-certificates.crt", public_authorities())
        for folder in ("usr/share", "usr/share/doc", "usr/share/doc/ca-certificates", "usr/share/doc/ringfort"):
            add(archive, folder, mode=0o755)
        add(archive, "usr/share/doc/ca-certificates/copyright", Path("/usr/share/doc/ca-certificates/copyright").read_bytes())
        add(archive, "usr/share/doc/ringfort/copyright", notices)
        add(archive, "usr/bin/ringfort", binary, mode=0o755)
        if busybox:
            add_busybox(archive, busybox, arch)
    return out.getvalue()


def image_config(arch, version, revision, diff_id, is_minimal):
    created = datetime.datetime.fromtimestamp(epoch(), datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {
        "org.opencontainers.image.title": "Ringfort",
        "org.opencontainers.image.description": "S3-compatible, replicated object store",
        "org.opencontainers.image.licenses": "Apache-2.0 AND LGPL-2.1-or-later" + ("" if is_minimal else " AND GPL-2.0-only"),
        "org.opencontainers.image.version": version,
        "org.opencontainers.image.created": created,
        **({"org.opencontainers.image.revision": revision} if revision else {}),
    }
    if is_minimal:
        user = {"User": f"{USER}:{USER}", "Env": ["PATH=/usr/bin", "RINGFORT_DATA=/data", "MC_CONFIG_DIR=/tmp/.mc"]}
    else:
        user = {"Env": ["PATH=/usr/local/bin:/usr/bin", "RINGFORT_DATA=/data", f"RINGFORT_RUN_AS={USER}:{USER}", "MC_CONFIG_DIR=/tmp/.mc"]}
    return {
        "architecture": arch,
        "os": "linux",
        "created": created,
        "config": {
            **user,
            "Entrypoint": ["/usr/bin/ringfort"],
            "Cmd": ["server", "--listen", ":9000", "--admin-listen", ":9001"],
            "WorkingDir": "/data",
            "ExposedPorts": {"9000/tcp": {}, "9001/tcp": {}},
            "Volumes": {"/data": {}},
            "StopSignal": "SIGTERM",
            "Labels": labels,
            # Docker's own addition to the format; for `ringfort server`. Others leave it aside.
            "Healthcheck": {"Test": ["CMD", "/usr/bin/ringfort", "ready", "--or-progress"], "Interval": 30 * 10**9, "Timeout": 10 * 10**9},
        },
        "rootfs": {"type": "layers", "diff_ids": [diff_id]},
        "history": [{"created": created, "created_by": "deploy/release.sh"}],
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for name in ("binary", "notices", "arch", "version", "output"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--revision", default="")
    parser.add_argument("--compression", type=int, default=9)
    parser.add_argument("--allow-dynamic", action="store_true")
    parser.add_argument("--busybox", type=Path, help="the root under which Debian's package busybox-static is installed or unpacked")
    args = parser.parse_args()

    binary = read_program(args.binary, args.arch)
    if is_dynamic(binary):
        told = "the binary is not static, and the image has no libraries: containers will not start"
        if not args.allow_dynamic:
            sys.exit(f"release: {told}")
        print(f"release: warning: {told}", file=sys.stderr)

    blobs = {}

    def blob(content, media_type):
        digest = hashlib.sha256(content).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = content
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(content)}

    def dump(value):
        return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()

    plain = layer(binary, Path(args.notices).read_bytes(), args.busybox, args.arch)
    packed = blob(gzip.compress(plain, compresslevel=args.compression, mtime=0), "application/vnd.oci.image.layer.v1.tar+gzip")
    diff_id = f"sha256:{hashlib.sha256(plain).hexdigest()}"
    config = image_config(args.arch, args.version, args.revision, diff_id, not args.busybox)
    config = blob(dump(config), "application/vnd.oci.image.config.v1+json")
    manifest_type = "application/vnd.oci.image.manifest.v1+json"
    manifest = blob(dump({"schemaVersion": 2, "mediaType": manifest_type, "config": config, "layers": [packed]}), manifest_type)
    name = f"ringfort:{args.version}" + ("" if args.busybox else "-minimal")
    manifest["platform"] = {"architecture": args.arch, "os": "linux"}
    manifest["annotations"] = {
        "io.containerd.image.name": f"docker.io/library/{name}",
        "org.opencontainers.image.ref.name": name,
    }
    path = lambda described: "blobs/sha256/" + described["digest"].removeprefix("sha256:")  # noqa: E731
    files = {
        **blobs,
        "index.json": dump({"schemaVersion": 2, "manifests": [manifest]}),
        "manifest.json": dump([{"Config": path(config), "RepoTags": [name], "Layers": [path(packed)]}]),
        "oci-layout": dump({"imageLayoutVersion": "1.0.0"}),
    }
    with tarfile.open(args.output, mode="w", format=tarfile.GNU_FORMAT) as archive:
        add(archive, "blobs", mode=0o755)
        add(archive, "blobs/sha256", mode=0o755)
        for file in sorted(files):
            add(archive, file, files[file])


if __name__ == "__main__":
    main()
