"""Prints the licence of the binary, and the notices that the code of others in it asks for. Cargo downloads the crates that it lacks."""

import argparse
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import sbom

TARGETS = ("x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu")
NOTICE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.(rs|[ch]|py|sh|toml|json)$)", re.IGNORECASE)

INTRODUCTION = """Ringfort is under the Apache License 2.0, which follows. The sections after it are about the code of others in the program.

The program has Rust's standard library (Copyright The Rust Project Contributors), which it uses under the same licence.
A server shows the notices of the web console's libraries at /console/licenses.txt on its admin port.
"""

GLIBC = """The program is linked statically with the GNU C Library (Copyright Free Software Foundation, Inc., and others), from the source
package {source}. That library and its use are covered by the GNU Lesser General Public License, version 2.1 or later.

You may change the library, link the program with your version, and reverse engineer the program to debug such changes. {sources}
To link again, install your build of the library and run deploy/packages/build-static.sh in Ringfort's source.
"""


def crates(root: Path) -> list[dict[str, Any]]:
    """The metadata of the crates of others that the binary or its build needs on Linux."""
    command = ["cargo", "metadata", "--locked", "--format-version", "1", *(f"--filter-platform={target}" for target in TARGETS)]
    packages = json.loads(subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE).stdout)["packages"]
    needed = sbom.crates(root)
    found = [package for package in packages if package["source"] and (package["name"], package["version"]) in needed]
    return sorted(found, key=lambda package: (package["name"], package["version"]))


def section(title: str, text: str) -> str:
    return f"\n{'=' * 80}\n{title}\n{'=' * 80}\n\n{text.strip()}\n"


def glibc_sections(source: str, archive: str | None) -> list[str]:
    in_archive = f"The sources of both are\nin {archive}, which is offered at the same place as the program."
    sources = in_archive if archive else "Debian has the library's source."
    return [
        section("The GNU C Library", GLIBC.format(source=source.replace("=", " "), sources=sources)),
        section("The GNU C Library: notices", Path("/usr/share/doc/libc6/copyright").read_text()),
        section("The GNU C Library: licence", Path("/usr/share/common-licenses/LGPL-2.1").read_text()),
    ]


def crate_sections(packages: list[dict[str, Any]]) -> list[str]:
    """A list of the crates, and then each text once. A crate may keep some of them beside the C code that it includes."""
    listed = []
    texts: dict[str, list[str]] = {}
    for package in packages:
        name, folder = f"{package['name']} {package['version']}", Path(package["manifest_path"]).parent
        listed.append("; ".join(filter(None, [f"{name}: {package['license'] or 'see below'}", *package["authors"]])))
        for file in sorted(folder.rglob("*")):
            if NOTICE_FILE.match(file.name) and file.is_file():
                texts.setdefault(file.read_text(errors="replace").strip(), []).append(f"{name}: {file.relative_to(folder)}")
    return [section("Rust crates", "\n".join(listed)), *(section("\n".join(files), text) for text, files in texts.items())]


def copy_sources(packages: list[dict[str, Any]], to: Path) -> None:
    """Cargo keeps each download in registry/cache, and unpacks it in registry/src."""
    to.mkdir(parents=True, exist_ok=True)
    for package in packages:
        folder = Path(package["manifest_path"]).parent
        shutil.copy(folder.parents[2] / "cache" / folder.parent.name / f"{folder.name}.crate", to)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--glibc", metavar="NAME=VERSION", help="the source package of the C library, if the binary is static")
    parser.add_argument("--archive", help="the name of the release's source archive")
    parser.add_argument("--copy-crates", type=Path, metavar="FOLDER", help="also copy the sources of the crates there")
    args = parser.parse_args()
    root = Path(__file__).resolve().parents[2]
    packages = crates(root)
    if args.copy_crates:
        copy_sources(packages, args.copy_crates)
    glibc = glibc_sections(args.glibc, args.archive) if args.glibc else []
    print(INTRODUCTION, section("Ringfort", (root / "LICENSE").read_text()), *glibc, *crate_sections(packages), sep="", end="")


if __name__ == "__main__":
    main()
