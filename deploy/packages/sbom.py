"""Prints the bill of materials of the binary, as CycloneDX JSON, from Cargo.lock and the console's package-lock.json.

It has the crates that the binary or its build needs, those for other platforms included. What only tests need is left out: for the
workspace's own crates, their manifests tell. It also has the C library of a static binary, and the BusyBox of the standard image.
"""

import argparse
import datetime
import json
import os
import platform
import tomllib
from pathlib import Path
from urllib.parse import quote

PROGRAM = "ringfort-cli"


def manifests(root):
    """The manifests of the workspace's own crates, by name."""
    members = tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["members"]
    read = (tomllib.loads((root / member / "Cargo.toml").read_text()) for member in members)
    return {manifest["package"]["name"]: manifest for manifest in read}


def needed(manifest):
    """Names of the crates that this one needs outside its tests."""
    places = [manifest, *manifest.get("target", {}).values()]
    tables = [place.get(kind, {}) for place in places for kind in ("dependencies", "build-dependencies")]
    return {spec.get("package", name) if isinstance(spec, dict) else name for table in tables for name, spec in table.items()}


def crates(root):
    """What the program needs: (name, version) to its entry in Cargo.lock and the keys that it depends on."""
    packages = tomllib.loads((root / "Cargo.lock").read_text())["package"]
    own = manifests(root)
    versions = {}
    for package in packages:
        versions.setdefault(package["name"], []).append(package["version"])
    entries = {(package["name"], package["version"]): package for package in packages}

    def key(dependency):
        # A version is named only where there are several.
        name, *version = dependency.split(" ")
        return name, version[0] if version else versions[name][0]

    found, waiting = {}, [key(PROGRAM)]
    while waiting:
        at = waiting.pop()
        if at in found:
            continue
        on = [key(dependency) for dependency in entries[at].get("dependencies", [])]
        if at[0] in own:
            on = [other for other in on if other[0] in needed(own[at[0]])]
        found[at] = (entries[at], sorted(on))
        waiting += on
    return found


def reference(crate):
    return f"pkg:cargo/{crate[0]}@{crate[1]}"


def component(crate, entry):
    described = {
        "type": "library",
        "bom-ref": reference(crate),
        "name": crate[0],
        "version": crate[1],
        "purl": reference(crate),
    }
    if "checksum" in entry:
        described["hashes"] = [{"alg": "SHA-256", "content": entry["checksum"]}]
    else:
        described["licenses"] = [{"license": {"id": "Apache-2.0"}}]
    return described


def console_components(root: Path) -> list[dict[str, str]]:
    """The npm packages that the console's bundle may contain."""
    locked = json.loads((root / "admin/console/package-lock.json").read_text())["packages"]
    found = {}
    for path, entry in locked.items():
        if path and not entry.get("dev"):
            name, version = path.rpartition("node_modules/")[2], entry["version"]
            purl = f"pkg:npm/{name.replace('@', '%40')}@{version}"
            found[purl] = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    return list(found.values())


def debian_component(kind: str, name: str, version: str, arch: str, licence: str, description: str, release: str) -> dict[str, object]:
    purl = f"pkg:deb/{platform.freedesktop_os_release()['ID']}/{name}@{quote(version, safe=':')}?arch={arch}"
    return {
        "type": kind,
        "bom-ref": purl,
        "name": name,
        "version": version,
        "description": description,
        "licenses": [{"license": {"id": licence}}],
        "purl": purl,
        "externalReferences": [{"type": "distribution", "url": f"ringfort-{release}-source.tar.gz", "comment": "its source"}],
    }


def busybox_component(line: str, release: str) -> dict[str, object]:
    """From a line that release.sh has written: the architecture, the version and the source packages."""
    arch, version, sources = line.split("\t")
    description = f"Only in ringfort-{release}-image-{arch}.tar. Built from {sources.rstrip(', ')}."
    return debian_component("application", "busybox-static", version, arch, "GPL-2.0-only", description, release)


def glibc_component(line: str, release: str) -> dict[str, object]:
    """From a line that release.sh has written: the architecture and the source package."""
    arch, source = line.split("\t")
    name, version = source.split("=")
    return debian_component("library", name, version, arch, "LGPL-2.1-or-later", f"Linked statically into the binary for {arch}.", release)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--root", type=Path, required=True)
    parser.add_argument("--version", required=True)
    parser.add_argument("--busybox", type=Path, required=True, help="the list of the images' BusyBox packages")
    parser.add_argument("--glibc", type=Path, required=True, help="the list of the binaries' C libraries")
    args = parser.parse_args()
    found = crates(args.root)
    program = next(crate for crate in found if crate[0] == PROGRAM)
    time = datetime.datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), datetime.UTC)
    bill = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "component": {
                "type": "application",
                "bom-ref": reference(program),
                "name": "ringfort",
                "version": args.version,
                "licenses": [{"license": {"id": "Apache-2.0"}}],
            },
        },
        "components": [component(crate, found[crate][0]) for crate in sorted(found) if crate != program],
        "dependencies": [
            {"ref": reference(crate), "dependsOn": [reference(on) for on in found[crate][1]]} for crate in sorted(found)
        ],
    }
    bill["components"] += console_components(args.root)
    bill["components"] += [busybox_component(line, args.version) for line in sorted(set(args.busybox.read_text().splitlines()))]
    bill["components"] += [glibc_component(line, args.version) for line in sorted(set(args.glibc.read_text().splitlines()))]
    print(json.dumps(bill, indent=1))


if __name__ == "__main__":
    main()
