"""Writes an OCI image, without a container engine: one layer with the binary, CA certificates and an empty /data.

The file is an OCI layout and a `docker save` archive in one: `docker load`, `podman load` and `skopeo` read it. Its bytes depend
only on the arguments, SOURCE_DATE_EPOCH and the version of the package ca-certificates.
"""

import argparse
import datetime
import gzip
import hashlib
import io
import json
import os
import struct
import sys
import tarfile
from pathlib import Path

USER = 10001
EPOCH = int(os.environ["SOURCE_DATE_EPOCH"])
# How an ELF file names the architectures.
MACHINES = {"amd64": 62, "arm64": 183}
PASSWD = f"root:x:0:0::/:/sbin/nologin\nringfort:x:{USER}:{USER}::/data:/sbin/nologin\n"
GROUP = f"root:x:0:\nringfort:x:{USER}:\n"
# What MinIO's compose files run: see cli/src/input/stand_in.rs.
STAND_INS = ["bash", "curl", "docker-entrypoint.sh", "mc", "minio", "sh", "timeout"]
# Where they mount volumes. A new volume gets the owner of the image's folder, or else root.
MINIO_FOLDERS = ["export", "minio_data", "mnt/data", *(f"data{number}" for number in range(1, 17))]


def add(archive, name, content=None, mode=0o644, owner=0):
    """A file, or a folder where there is no content."""
    entry = tarfile.TarInfo(name)
    entry.mtime, entry.mode, entry.uid, entry.gid = EPOCH, mode, owner, owner
    if content is None:
        entry.type = tarfile.DIRTYPE
        archive.addfile(entry)
    else:
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))


def link(archive: tarfile.TarFile, name: str, target: str) -> None:
    entry = tarfile.TarInfo(name)
    entry.mtime, entry.mode, entry.type, entry.linkname = EPOCH, 0o777, tarfile.SYMTYPE, target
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


def layer(binary):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        add(archive, "data", mode=0o700, owner=USER)
        add(archive, "etc", mode=0o755)
        add(archive, "etc/group", GROUP.encode())
        add(archive, "etc/passwd", PASSWD.encode())
        add(archive, "etc/ssl", mode=0o755)
        add(archive, "etc/ssl/certs", mode=0o755)
        add(archive, "etc/ssl/certs/ca-certificates.crt", public_authorities())
        add(archive, "tmp", mode=0o1777)
        add(archive, "usr", mode=0o755)
        add(archive, "usr/bin", mode=0o755)
        add(archive, "usr/bin/ringfort", binary, mode=0o755)
        link(archive, "bin", "usr/bin")
        for name in STAND_INS:
            link(archive, f"usr/bin/{name}", "ringfort")
        add(archive, "mnt", mode=0o755)
        for name in MINIO_FOLDERS:
            add(archive, name, mode=0o700, owner=USER)
    return out.getvalue()


def image_config(arch, version, revision, diff_id):
    created = datetime.datetime.fromtimestamp(EPOCH, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {
        "org.opencontainers.image.title": "Ringfort",
        "org.opencontainers.image.description": "S3-compatible, replicated object store",
        "org.opencontainers.image.licenses": "Apache-2.0",
        "org.opencontainers.image.version": version,
        "org.opencontainers.image.created": created,
        **({"org.opencontainers.image.revision": revision} if revision else {}),
    }
    return {
        "architecture": arch,
        "os": "linux",
        "created": created,
        "config": {
            "User": f"{USER}:{USER}",
            "Entrypoint": ["/usr/bin/ringfort"],
            "Cmd": ["server", "--listen", ":9000", "--admin-listen", ":9001"],
            "Env": ["PATH=/usr/bin", "RINGFORT_DATA=/data"],
            "WorkingDir": "/data",
            "ExposedPorts": {"9000/tcp": {}, "9001/tcp": {}},
            "Volumes": {"/data": {}},
            "StopSignal": "SIGTERM",
            "Labels": labels,
            # Docker's own addition to the format; for `ringfort server`. Others leave it aside.
            "Healthcheck": {"Test": ["CMD", "/usr/bin/ringfort", "status"], "Interval": 30 * 10**9, "Timeout": 10 * 10**9},
        },
        "rootfs": {"type": "layers", "diff_ids": [diff_id]},
        "history": [{"created": created, "created_by": "deploy/release.sh"}],
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for name in ("binary", "arch", "version", "output"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--revision", default="")
    parser.add_argument("--compression", type=int, default=9)
    parser.add_argument("--allow-dynamic", action="store_true")
    args = parser.parse_args()

    binary = Path(args.binary).read_bytes()
    if binary[:5] != b"\x7fELF\x02" or struct.unpack_from("<H", binary, 18) != (MACHINES[args.arch],):
        sys.exit(f"release: {args.binary} is not a program for {args.arch}")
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

    plain = layer(binary)
    packed = blob(gzip.compress(plain, compresslevel=args.compression, mtime=0), "application/vnd.oci.image.layer.v1.tar+gzip")
    diff_id = f"sha256:{hashlib.sha256(plain).hexdigest()}"
    config = blob(dump(image_config(args.arch, args.version, args.revision, diff_id)), "application/vnd.oci.image.config.v1+json")
    manifest_type = "application/vnd.oci.image.manifest.v1+json"
    manifest = blob(dump({"schemaVersion": 2, "mediaType": manifest_type, "config": config, "layers": [packed]}), manifest_type)
    name = f"ringfort:{args.version}"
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
