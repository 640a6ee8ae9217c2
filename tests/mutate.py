#!/usr/bin/env python3
"""Breaks promises in the product's own code, one at a time, and says which check sees it.

    tests/mutate.py            every mutation of tests/mutations/
    tests/mutate.py NAME...    some of them
    tests/mutate.py --shard=1/2   the first of every two
    tests/mutate.py --since=COMMIT   those in files that have changed since then
    tests/mutate.py --check    only whether each still finds its place and its test, and each promise has one; builds nothing

docs/internals/testing.md says which rules get a mutation. In an entry, `breaks` states the rule, and `find` is text that occurs
exactly once in `file`. `replace` is the same text with the breakage, which is on where MUTATED is true.

`caught_by` names one check, or a list of checks that must all see the mutation:

    "gateway/s3 route::tests::NAME"                       a test of a crate's library, or of one of its test programs
    "rows 2000", "clusters 3000"                          one of so many seeds of a protocol simulation
    "whole 12 LocksHold --features Versions,Locks"        one of so many seeds of `simulate --whole`, with these flags,
                                                          must break this promise of whole/promise.rs; `any` if the schedule decides which

All of them are made at once in a copy of the sources under target/, each behind a switch that an environment variable
turns on: one build is enough. A check has seen a mutation if it fails with the switch on and passes with it off.
A test that only runs out of time has not: a slow machine does that too. Mutations run side by side, on all cores.
"""

import json
import os
import re
import signal
import subprocess
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import cache
from pathlib import Path
from typing import Any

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

# Fixed seeds make a verdict repeatable. The rest saves what a failing test does for its reader.
TEST_SETTINGS = {
    "PROPTEST_RNG_SEED": "1",
    "RINGFORT_POLICY_SEED": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
    "RUST_BACKTRACE": "0",
}

# The tests that macros of tests/pins define.
PINNING = {"the_bytes_are_pinned": "pin!", "the_json_is_pinned": "pin_json!"}

SIMULATOR = "tests/programs/simulate"
WHOLE = "whole"
ANY_PROMISE = "any"
PROMISES = ROOT / "tests/system/src/whole/promise.rs"
# By the first word of `caught_by`: arguments of the simulator, and how many seeds it runs at a time.
PROTOCOLS = {"rows": ([], 100), "clusters": (["--cluster"], 20)}
SIMULATIONS = {WHOLE, *PROTOCOLS}
# A mutated test gets this much more time than it takes without the mutation.
HANGS_AFTER_SECONDS = 120

# Most checks take less time than it would take to optimise these crates and their tests.
UNOPTIMISED = ["--profile=checked"] + [
    f"--config=profile.checked.package.ringfort-{crate}.opt-level=0" for crate in ("coordinator", "engine", "policy", "s3", "wire")
]
OPTIMISED = ["--profile=simulation"]
# For this many checks in the whole-system simulation, a second build takes less time than it saves.
OPTIMISED_FROM_CHECKS = 15


def crate_of(path: Path) -> Path:
    """The folder of the innermost crate that contains this path."""
    return next(folder for folder in (path, *path.parents) if (folder / "Cargo.toml").exists())


@cache
def text_of(path: Path) -> str:
    return path.read_text()


def has_test(program: str, test: str) -> bool:
    """Follows the test's path through the modules of a library, or of a test program, which is named after its crate's folder."""
    crate = crate_of(ROOT / program)
    name = Path(program).name
    roots = ["src/lib.rs"] if crate == ROOT / program else [f"tests/{name}.rs", f"tests/{name}/main.rs"]
    file = next((crate / root for root in roots if (crate / root).exists()), None)
    if file is None:
        return False
    *modules, function = test.split("::")
    text, folder = text_of(file), file.parent
    for module in modules:
        declared = re.search(rf'(?:#\[path = "([^"]+)"\](?:\s*#\[[^]]*\])*\s*)?(?:pub\S* )?\bmod {module}(;| \{{)', text)
        if declared is None:
            return False
        if declared[2] != ";":
            text, folder = text[declared.end() :], folder / module
            continue
        if declared[1]:
            file = file.parent / declared[1]
            folder = file.parent
        else:
            folder /= module
            file = folder.with_suffix(".rs")
        text = text_of(file) if file.exists() else ""
    return f"fn {function}(" in text or (function in PINNING and PINNING[function] in text)


def checks_of(mutation: dict[str, Any]) -> list[list[str]]:
    """The words of each check that must see a mutation."""
    named = mutation["caught_by"]
    return [check.split() for check in ([named] if isinstance(named, str) else named)]


def promises() -> list[str]:
    return re.findall(r'^    (\w+):\s+"', text_of(PROMISES), re.MULTILINE)


def promises_of(mutation: dict[str, Any]) -> set[str]:
    """The promises that it must break in the whole-system simulation."""
    return {check[2] for check in checks_of(mutation) if check[0] == WHOLE}


def shares_text(one: dict[str, Any], mutations: list[dict[str, Any]]) -> bool:
    """Whether another mutation finds the same text. One replacement then ends up inside the other."""
    return any(other is not one and (other["file"], other["find"]) == (one["file"], one["find"]) for other in mutations)


def edit(mutations):
    """The files that change, as they will be; and what is wrong with the table, in words."""
    texts, wrong = {}, []
    for one in mutations:
        name, path, find = one["name"], ROOT / one["file"], one["find"]
        text = text_of(path)
        if text.count(find) != 1:
            wrong.append(f"{name}: its text occurs {text.count(find)} times in {one['file']}")
        elif texts.get(path, text).count(find) != 1:
            wrong.append(f"{name}: another mutation changes the same text")
        elif shares_text(one, mutations) and not re.fullmatch(r"\(.*\)", one["replace"], re.DOTALL):
            wrong.append(f"{name}: another mutation has the same text, so its replacement needs parentheses around it")
        elif "MUTATED" not in one["replace"]:
            wrong.append(f"{name}: its replacement has no switch")
        else:
            broken = one["replace"].replace("MUTATED", f'crate::mutation_switch::is_on("{name}")')
            texts[path] = texts.get(path, text).replace(find, broken)
        for program, test, *_ in checks_of(one):
            if program not in SIMULATIONS and not has_test(program, test):
                wrong.append(f"{name}: {program} has no test {test}")
        wrong += [f"{name}: no promise is called {promise}" for promise in sorted(promises_of(one) - {ANY_PROMISE, *promises()})]
    names = [one["name"] for one in mutations]
    wrong += [f"{name}: two mutations have this name" for name in sorted(set(names)) if names.count(name) > 1]
    return texts, wrong


def copy(texts):
    """Writes the sources with their mutations. What is the same stays as it is, so that it is not built again."""
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
    files = [ROOT / name for name in ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo/config.toml", "run-server")]
    # Some tests read the docs, the example deployments and the pins.
    folders = [*workspace["members"], "docs", "deploy", "tests/stored/pins"]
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


def build(mutations):
    """Builds the programs that these mutations name. Returns their paths, by their crate's folder and their own name."""
    named = {check[0] for one in mutations for check in checks_of(one)}
    simulated = sum(check[0] == WHOLE for one in mutations for check in checks_of(one))
    profile = OPTIMISED if simulated >= OPTIMISED_FROM_CHECKS else UNOPTIMISED
    programs = cargo("build", *profile, "-p", "ringfort-test-programs", "--bin=simulate") if named & SIMULATIONS else {}
    crates = {name: crate_of(ROOT / name) for name in sorted(named - SIMULATIONS)}
    packages = {"--package=" + tomllib.loads(text_of(crate / "Cargo.toml"))["package"]["name"] for crate in crates.values()}
    targets = {"--lib" if crate == ROOT / name else f"--test={Path(name).name}" for name, crate in crates.items()}
    return programs | (cargo("test", *UNOPTIMISED, "--no-run", *sorted(packages), *sorted(targets)) if crates else {})


def cargo(*arguments: str) -> dict[str, str]:
    """Runs Cargo in the copy, and returns the programs that it has built."""
    # With tests/features, the dependencies are those of every other test build.
    command = ["cargo", *arguments, "-p", "ringfort-test-features", "--message-format", "json-render-diagnostics"]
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
    """Runs a program with one mutation, or none. Returns its exit code (`None` after a timeout) and its standard output."""
    environment = {**os.environ, **TEST_SETTINGS, SWITCH: mutation or ""}
    try:
        done = subprocess.run(command, cwd=COPY, env=environment, capture_output=True, text=True, errors="replace", timeout=seconds)
    except subprocess.TimeoutExpired:
        return None, ""
    return done.returncode, done.stdout


@cache
def without_mutation(program: str, test: str) -> tuple[str | None, float]:
    """What is wrong with the test itself, and its seconds. Many mutations name the same test."""
    began = time.monotonic()
    code, said = run(None, [program, test, "--exact"], 10 * HANGS_AFTER_SECONDS)
    if code != 0:
        fault = f"fails without it too:\n{said[-2000:]}"
    else:
        fault = None if " 1 passed;" in said else "does not exist, or is ignored"
    return fault, time.monotonic() - began


def try_test(program, test, mutation):
    """Why the test does not see the mutation; `None`: it does."""
    fault, seconds = without_mutation(program, test)
    if fault:
        return f"{test} {fault}"
    limit = round(HANGS_AFTER_SECONDS + 5 * seconds)
    code, _ = run(mutation, [program, test, "--exact"], limit)
    return {None: f"{test} did not end in {limit} s", 0: f"{test} passes", -signal.SIGKILL: f"{test} was killed"}.get(code)


@cache
def broken_seed(simulator, simulation, first, count, mutation):
    """The first of some seeds that breaks a promise, and which; `None`: none does."""
    _, said = run(mutation, [simulator, *PROTOCOLS[simulation][0], "--first", str(first), "--seeds", str(count)])
    broken = re.findall(r"^seed (\d+): ([^:\n]+)", said, re.MULTILINE)
    return min(((int(seed), promise) for seed, promise in broken), default=None)


@cache
def broken_promises(simulator: str, flags: tuple[str, ...], seed: int, mutation: str | None) -> set[str] | None:
    """What one seed of the whole system breaks. `None`: it did not end, which a slow machine alone can cause."""
    code, said = run(mutation, [simulator, "--whole", *flags, "--whole-seed", str(seed)], 5 * HANGS_AFTER_SECONDS if mutation else None)
    return {promise for promise, _ in json.loads(said.splitlines()[-1])["violations"]} if code == 0 else None


def look_at_whole(simulator: str, mutation: str, seeds: str, promise: str, *flags: str) -> str:
    others: set[str] = set()
    for seed in range(int(seeds)):
        broken = broken_promises(simulator, flags, seed, mutation) or set()
        if promise in broken or (broken and promise == ANY_PROMISE):
            if broken_promises(simulator, flags, seed, None) != set():
                return f"NOT CAUGHT: seed {seed} is broken without it too"
            return f"{', '.join(sorted(broken))}, after {seed + 1} seeds"
        others |= broken
    return f"NOT CAUGHT: {seeds} seeds keep {promise}, and break {', '.join(sorted(others)) or 'nothing'}"


def look(programs, name, check):
    """By what a mutation is seen, in words."""
    if check[0] == WHOLE:
        return look_at_whole(programs[SIMULATOR], name, *check[1:])
    program, bound = check
    if program not in PROTOCOLS:
        missed = try_test(programs[program], bound, name)
        return f"NOT CAUGHT: {missed}" if missed else f"a test of {program}"
    block = PROTOCOLS[program][1]
    for first in range(0, int(bound), block):
        count = min(block, int(bound) - first)
        if found := broken_seed(programs[SIMULATOR], program, first, count, name):
            seed, promise = found
            if broken_seed(programs[SIMULATOR], program, seed, 1, None):
                return f"NOT CAUGHT: seed {seed} of {program} is broken without it too"
            return f"{program}, after {seed + 1} seeds: {promise}"
    return f"NOT CAUGHT by {bound} seeds of {program}"


def look_at_all(programs, mutations):
    """Prints a line for each, and returns the names of those that are not caught."""

    def timed(one, check):
        began = time.monotonic()
        return one, look(programs, one["name"], check), time.monotonic() - began

    checks = [(one, check) for one in mutations for check in checks_of(one)]
    simulated = [(one, check) for one, check in checks if check[0] in SIMULATIONS]
    tested = [(one, check) for one, check in checks if check[0] not in SIMULATIONS]
    missed = set()
    print(f"{'mutation':<40} {'promise':<78} seen by")
    # One more than there are cores, because some tests wait for real timers.
    pool = ThreadPoolExecutor(len(os.sched_getaffinity(0)) + 1)
    try:
        # The simulations take longest, so they begin.
        looking = [pool.submit(timed, *pair) for pair in simulated]
        for program, test in sorted({tuple(check) for _, check in tested}):
            pool.submit(without_mutation, programs[program], test)
        looking += [pool.submit(timed, *pair) for pair in tested]
        for done in as_completed(looking):
            one, what, seconds = done.result()
            print(f"{one['name']:<40} {one['breaks']:<78} {what} [{seconds:.0f} s]", flush=True)
            if what.startswith("NOT CAUGHT"):
                missed.add(one["name"])
    finally:
        pool.shutdown(cancel_futures=True)
    return sorted(missed)


def changed_files(commit: str) -> set[str]:
    """The files of the working tree that differ from a commit."""
    command = ["git", "diff", "--name-only", "--end-of-options", commit, "--"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"cannot compare with {commit}: {done.stderr.strip()}")
    return set(done.stdout.splitlines())


def main(words):
    tables = sorted((ROOT / "tests" / "mutations").glob("*.toml"))
    mutations = [one for table in tables for one in tomllib.loads(table.read_text())["mutation"]]
    texts, wrong = edit(mutations)
    guarded = {promise for one in mutations for promise in promises_of(one)}
    wrong += [f"no mutation breaks the promise {promise}" for promise in promises() if promise not in guarded]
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
        words = [one["name"] for one in sorted(mutations, key=checks_of)][index - 1 :: count]
    elif len(words) == 1 and (since := re.fullmatch(r"--since=(.+)", words[0])):
        changed = changed_files(since[1])
        words = [one["name"] for one in mutations if one["file"] in changed]
        if not words:
            print(f"no file with a mutation has changed since {since[1]}")
            return
    if unknown := set(words) - names:
        sys.exit(f"no mutation is called {', '.join(sorted(unknown))}")
    chosen = [one for one in mutations if not words or one["name"] in words]
    copy(texts)
    missed = look_at_all(build(chosen), chosen)
    print(f"{len(chosen) - len(missed)} of {len(chosen)} mutations caught")
    sys.exit(f"not caught: {' '.join(missed)}" if missed else 0)


if __name__ == "__main__":
    main(sys.argv[1:])
