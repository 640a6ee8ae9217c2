#!/usr/bin/env python3
"""Breaks promises in the product's own code, one at a time, and says which check sees it.

    tests/mutate.py            every mutation of tests/mutations/
    tests/mutate.py NAME...    some of them
    tests/mutate.py --shard=2/4   the second of every four
    tests/mutate.py --check    only whether each still finds its place and its test; builds nothing

All of them are made at once in a copy of the sources under target/, each behind a switch that an environment variable
turns on: one build is enough. A check has seen a mutation if it fails with the switch on and passes with it off.
A test that only runs out of time has not: a slow machine does that too.
"""

import json
import os
import re
import subprocess
import sys
import time
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
COPY = TARGET / "mutations" / "source"

SWITCH = "RINGFORT_MUTATION"
SWITCH_MODULE = f"""
extern crate std;

pub(crate) fn is_on(name: &str) -> bool {{
    static ON: std::sync::OnceLock<Option<std::string::String>> = std::sync::OnceLock::new();
    ON.get_or_init(|| std::env::var("{SWITCH}").ok()).as_deref() == Some(name)
}}
"""

# By the first word of `caught_by`: arguments of `simulate`, and how many seeds are run at a time.
SIMULATIONS = {
    "rows": ([], 500),
    "clusters": (["--cluster"], 100),
    "whole": (["--whole"], 4),
    "mixed": (["--whole", "--theme", "Mixed"], 8),
}
# What a simulation says of a seed that a slow machine alone may have kept from its end: no proof.
SLOW = "a run comes to its end"
# The exit code of a program of Rust that panicked.
PANICKED = 101
HANGS_AFTER_SECONDS = 300


def crate_of(path: Path) -> Path:
    """The folder of the innermost crate that contains this path."""
    return next(folder for folder in (path, *path.parents) if (folder / "Cargo.toml").exists())


def edit(mutations):
    """The files that change, as they will be; and what is wrong with the table, in words."""
    texts, wrong = {}, []
    for one in mutations:
        name, path, find = one["name"], ROOT / one["file"], one["find"]
        text = path.read_text()
        if text.count(find) != 1:
            wrong.append(f"{name}: its text occurs {text.count(find)} times in {one['file']}")
        elif texts.get(path, text).count(find) != 1:
            wrong.append(f"{name}: another mutation changes the same text")
        elif "MUTATED" not in one["replace"]:
            wrong.append(f"{name}: its replacement has no switch")
        else:
            broken = one["replace"].replace("MUTATED", f'crate::mutation_switch::is_on("{name}")')
            texts[path] = texts.get(path, text).replace(find, broken)
        program, test = one["caught_by"].split()
        function = f"fn {test.split('::')[-1]}("
        sources = (file for folder in ("src", "tests") for file in (crate_of(ROOT / program) / folder).rglob("*.rs"))
        if program not in SIMULATIONS and not any(function in source.read_text() for source in sources):
            wrong.append(f"{name}: there is no test {test}")
    return texts, wrong


def copy(texts):
    """Writes the sources with their mutations. What is the same stays as it is, so that it is not built again."""
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
    files = [ROOT / name for name in ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo/config.toml", "run-server")]
    # Some tests read the reference and the example deployments.
    folders = [*workspace["members"], "docs/reference", "deploy"]
    files += [file for folder in folders for file in (ROOT / folder).rglob("*") if file.is_file()]
    files = [file for file in files if "node_modules" not in file.parts]
    wanted = {file: file.read_bytes() for file in files}
    wanted.update({file: text.encode() for file, text in texts.items()})
    for source in {crate_of(file) / "src" for file in texts}:
        wanted[source / "mutation_switch.rs"] = SWITCH_MODULE.encode()
        wanted[source / "lib.rs"] += b"\nmod mutation_switch;\n"
    # Another version is another package: beside the real one it shares the crates that both are built on.
    for file in (ROOT / "Cargo.toml", ROOT / "Cargo.lock"):
        version = r'((?:\[workspace\.package\]|name = "ringfort-[^"]+")\nversion = "[^"]+)'
        wanted[file] = re.sub(version, r"\1+mutations", wanted[file].decode()).encode()
    there = {COPY / file.relative_to(ROOT): content for file, content in wanted.items()}
    for old in COPY.rglob("*"):
        if old.is_file() and old not in there:
            old.unlink()
    for file, content in there.items():
        if not file.exists() or file.read_bytes() != content:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)


def build():
    """Everything that may be asked, by its crate's folder and its own name."""
    command = ["cargo", "test", "--workspace", "--profile", "checked", "--no-run", "--lib"]
    command += ["--test", "simulated", "--test", "engine"]
    command += ["--message-format", "json-render-diagnostics"]
    places = {"CARGO_TARGET_DIR": str(TARGET / "mutations"), "CARGO_BUILD_BUILD_DIR": str(TARGET)}
    built = subprocess.run(command, cwd=COPY, env={**os.environ, **places}, stdout=subprocess.PIPE, text=True)
    if built.returncode:
        sys.exit("the mutated sources cannot be built")
    programs = {}
    for line in built.stdout.splitlines():
        made = json.loads(line)
        if made.get("executable"):
            crate = Path(made["manifest_path"]).parent.relative_to(COPY)
            kind, name = made["target"]["kind"], made["target"]["name"]
            programs[str(crate) if "lib" in kind else f"{crate}/{name}"] = made["executable"]
    return programs


def run(mutation, command, seconds=None):
    """Runs a program with one mutation, or none. Returns its exit code (`None` after a timeout) and its output."""
    environment = {**os.environ, SWITCH: mutation or ""}
    try:
        # In the copy: a property test keeps what it found beside the sources.
        done = subprocess.run(command, cwd=COPY, env=environment, capture_output=True, text=True, timeout=seconds)
    except subprocess.TimeoutExpired:
        return None, ""
    return done.returncode, done.stdout + done.stderr


def exit_code(programs, program, test, mutation):
    """Runs one test. Only a mutated test has a time limit."""
    command = [programs[program], test, "--exact", "--test-threads", "1"]
    code, said = run(mutation, command, HANGS_AFTER_SECONDS if mutation else None)
    if "running 0 tests" in said:
        sys.exit(f"{program} has no test {test}")
    return code


def broken_seed(programs, simulation, first, count, mutation):
    """The first of some seeds that breaks a promise, and which; `None`: none does."""
    options = [*SIMULATIONS[simulation][0], "--first", str(first), "--seeds", str(count)]
    code, said = run(mutation, [programs["tests/system/simulate"], *options])
    if code == PANICKED:
        return first, "no panic"
    broken = re.findall(r"^seed (\d+): ([^:\n]+)", said, re.MULTILINE)
    return min(((int(seed), promise) for seed, promise in broken if promise != SLOW), default=None)


def look(programs, one):
    """By what a mutation is seen, in words."""
    name, (program, bound) = one["name"], one["caught_by"].split()
    if program not in SIMULATIONS:
        code = exit_code(programs, program, bound, name)
        if code is None:
            return f"NOT CAUGHT: {bound} did not end in {HANGS_AFTER_SECONDS} s"
        if code == 0:
            return f"NOT CAUGHT by {bound}"
        if exit_code(programs, program, bound, None) != 0:
            return f"NOT CAUGHT: {bound} fails without it too"
        return f"a test of {program}"
    block = SIMULATIONS[program][1]
    for first in range(0, int(bound), block):
        found = broken_seed(programs, program, first, min(block, int(bound) - first), name)
        if found:
            seed, promise = found
            if broken_seed(programs, program, seed, 1, None):
                return f"NOT CAUGHT: seed {seed} of {program} is broken without it too"
            return f"{program}, after {seed + 1} seeds: {promise}"
    return f"NOT CAUGHT by {bound} seeds of {program}"


def main(words):
    tables = sorted((ROOT / "tests" / "mutations").glob("*.toml"))
    mutations = [one for table in tables for one in tomllib.loads(table.read_text())["mutation"]]
    texts, wrong = edit(mutations)
    if wrong:
        sys.exit("\n".join(wrong))
    if words == ["--check"]:
        print(f"{len(mutations)} mutations find their place")
        return
    names = {one["name"] for one in mutations}
    if len(words) == 1 and (shard := re.fullmatch(r"--shard=([1-9]\d*)/(\d+)", words[0])):
        index, count = map(int, shard.groups())
        if not index <= count <= len(mutations):
            sys.exit(f"there is no shard {index} of {count}")
        # In the order of their checks, so that each shard gets its share of the slow ones.
        words = [one["name"] for one in sorted(mutations, key=lambda one: one["caught_by"])][index - 1 :: count]
    if unknown := set(words) - names:
        sys.exit(f"no mutation is called {', '.join(sorted(unknown))}")
    copy(texts)
    programs = build()
    tried = missed = 0
    print(f"{'mutation':<40} {'promise':<78} seen by")
    for one in mutations:
        if words and one["name"] not in words:
            continue
        began = time.monotonic()
        what = look(programs, one)
        tried += 1
        missed += what.startswith("NOT CAUGHT")
        seconds = time.monotonic() - began
        print(f"{one['name']:<40} {one['breaks']:<78} {what} [{seconds:.0f} s]", flush=True)
    print(f"{tried - missed} of {tried} mutations caught")
    sys.exit(f"{missed} not caught" if missed else 0)


if __name__ == "__main__":
    main(sys.argv[1:])
