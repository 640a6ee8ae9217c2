"""Cargo's runner for test programs in run-tests. It selects their tests, runs them, and prints how to replay each that fails.

    rust_tests.py SELECTION KIND PROGRAM [ARGUMENTS OF THE PROGRAM...]

SELECTION is `default` for the tests in tests/default-tests.txt, `rest` for all others, or `all`.
KIND is `simulated` for the program of that name, `unit` for all other programs, or `any`.
"""

import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DEFAULT_TESTS = "tests/default-tests.txt"
# A step may set these, and a replay then needs them too.
REPLAY_VARIABLES = ("RINGFORT_LONG", "RINGFORT_SEEDS", "RINGFORT_TIER_SEEDS")


def list_tests(program: str, arguments: list[str]) -> list[str]:
    listed = subprocess.run([program, "--list", *arguments], check=True, stdout=subprocess.PIPE, text=True)
    return re.findall(r"^(\S+): test$", listed.stdout, re.MULTILINE)


def default_prefixes(folder: str) -> tuple[str, ...]:
    """The beginnings of the names of a crate's default tests. The empty string stands for all of its tests."""
    lines = (line.partition(" ") for line in (ROOT / DEFAULT_TESTS).read_text().splitlines())
    return tuple(prefix for crate, _, prefix in lines if crate == folder)


def select(selection: str, folder: str, names: list[str]) -> list[str]:
    prefixes = default_prefixes(folder)
    if selection == "all":
        return names
    if selection == "rest":
        return [name for name in names if not name.startswith(prefixes)]
    for prefix in filter(None, prefixes):
        if not any(name.startswith(prefix) for name in names):
            sys.exit(f"No test of {folder} begins with {prefix}, or it is a long one. Correct that line of {DEFAULT_TESTS}.")
    return [name for name in names if name.startswith(prefixes)]


def print_replay(folder: str, name: str) -> None:
    variables = [f"{variable}={os.environ[variable]}" for variable in REPLAY_VARIABLES if variable in os.environ]
    print("\nReplay it:", *variables, "./run-tests", folder, name)


def run_together(folder: str, command: list[str]) -> bool:
    """Runs tests in one process, and returns whether they pass."""
    failed: list[str] = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace") as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            failed += re.findall(r"^---- (\S+) stdout ----$", line)
    if process.returncode:
        # A program that crashes names no test.
        for name in failed or [""]:
            print_replay(folder, name)
    return process.returncode == 0


def run_apart(folder: str, program: str, names: list[str]) -> bool:
    """Runs each test in a process of its own. Only then does its seed also decide the order of hash maps and of `select!`."""

    def run(name: str) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([program, "--exact", name], capture_output=True, text=True, errors="replace")
        print(f"{done.stderr}test {name} ... {'FAILED' if done.returncode else 'ok'}\n", end="", flush=True)
        return done

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        results = dict(zip(names, pool.map(run, names), strict=True))

    failed = {name: done for name, done in results.items() if done.returncode}
    for name, done in failed.items():
        sections = done.stdout.split("\nfailures:\n")
        print(sections[1] if len(sections) > 1 else f"---- {name} crashed ----\n{done.stderr}")
        print_replay(folder, name)
    ignored = sum("; 1 ignored;" in done.stdout for done in results.values())
    passed = len(names) - len(failed) - ignored
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {len(failed)} failed; {ignored} ignored")
    return not failed


def main(selection: str, kind: str, program: str, *arguments: str) -> bool:
    folder = str(Path(os.environ["CARGO_MANIFEST_DIR"]).resolve().relative_to(ROOT))
    is_simulated = Path(program).name.startswith("simulated-")
    if kind not in ("any", "simulated" if is_simulated else "unit"):
        return True
    # Flags such as --nocapture come from a person, who wants the program's own behaviour.
    if any(word.startswith("-") and not word.startswith("--skip=") for word in arguments):
        return run_together(folder, [program, *arguments])

    names = select(selection, folder, list_tests(program, list(arguments)))
    if not names:
        return True
    if is_simulated:
        return run_apart(folder, program, names)
    return run_together(folder, [program, "--exact", *names])


if __name__ == "__main__":
    sys.exit(0 if main(*sys.argv[1:]) else 1)
