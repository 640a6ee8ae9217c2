#!/usr/bin/env python3
"""What a release offers to programs: commands, flags, variables, exit codes, metrics, routes and JSON fields. Only REMOVED may go.

    surface.py write RINGFORT FILE   write down what this binary offers
    surface.py check RINGFORT FILE   a line for all that FILE has and this binary lacks; exit 1 if there is any
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

# What is asked for its JSON.
ASKED = (
    ("status",), ("doctor",), ("key", "list"), ("key", "create"), ("bucket", "list"), ("bucket", "info", "surface"),
    ("layout", "show"), ("layout", "plan"), ("repair",), ("account", "list"), ("bucket", "lifecycle", "surface"),
    ("kms", "list"), ("kms", "usage"), ("verify", "--objects", "--quick"),
)  # fmt: skip
ROUTES = ("/health/live", "/health/ready", "/metrics")
# Requests with an empty document, where they take one. A route that is there may refuse it, and changes nothing then.
ADMIN_ROUTES = (
    "GET status", "GET keys", "POST keys", "PUT keys/{key}", "PUT keys/{key}/limit", "DELETE keys/{key}", "GET buckets",
    "GET buckets/surface", "GET scrub", "POST scrub",
    "GET doctor", "GET repair", "POST repair", "GET layout", "POST layout/plan", "POST layout/changes", "POST tokens",
    "POST tokens/revoked", "GET backup/layout", "POST backup/registers", "POST backup/objects/surface", "POST backup/restore",
    "GET recovery", "POST recovery", "POST recovery/plan", "GET identities/root", "POST identities/root", "GET roles/root",
    "POST roles/root", "GET roles/root/surface", "DELETE roles/root/surface", "GET buckets/surface/lifecycle",
    "POST buckets/surface/lifecycle/preview", "PUT buckets/surface/quota", "PUT buckets/surface/limit",
    "POST buckets/surface/policy/explain", "GET accounts", "PUT accounts/root/quota",
)  # fmt: skip
# How commands end. {at}: a running server; {nowhere}: an address at which nobody answers.
ENDS = (
    "status {at}", "doctor {at}", "layout plan {at}", "layout apply {at}", "layout apply {at} --yes --drain nobody", "key list {at}",
    "key delete nobody {at}", "bucket info surface {at}", "bucket info nobody {at}", "scrub --wait {at}", "status {nowhere}",
    "status --nonsense", "nonsense", "server --nodes 0", "server --config /nowhere", "gateway --data /nowhere/at/all",
    "node --data /nowhere/at/all", "unsafe-recover {at}", "completions bash", "config check server",
    "config check server --listen nonsense", "role show nobody {at}", "user delete nobody {at}",
)  # fmt: skip
# What the changelog lists with its upgrade step.
REMOVED = {
    "flag gateway --unencrypted-chunks",
    "flag config check gateway --unencrypted-chunks",
    "variable gateway RINGFORT_UNENCRYPTED_CHUNKS",
    "variable config check gateway RINGFORT_UNENCRYPTED_CHUNKS",
    "json status.damage.is_durable",
}
# A process that has just started measures itself step by step. This ends what hangs and judges no speed.
SETTLED_WITHIN_SECONDS = 120
# Other tests may fill the same file system meanwhile.
SPARE_BYTES = 4 << 30


def end_of(binary, *words, **more):
    clean = {name: value for name, value in os.environ.items() if not name.startswith("RINGFORT")}
    return subprocess.run([binary, *words], capture_output=True, text=True, env=clean, stdin=subprocess.DEVNULL, **more)


def run(binary, *words):
    return end_of(binary, *words).stdout


def commands(binary, wanted, *command):
    """The command, its flags and variables, and all commands below it: those in its help, and the wanted ones, which may be hidden."""
    done, name = end_of(binary, *command, "--help"), " ".join(command)
    if done.returncode != 0:
        return
    if command:
        yield f"command {name}"
    text = done.stdout
    for flag in re.findall(r"^\s+(?:-\w, )?(--[a-z0-9-]+)", text, re.MULTILINE):
        yield f"flag {name} {flag}"
    for variable in re.findall(r"\[env: (\w+)", text):
        yield f"variable {name} {variable}"
    # The top level lists its commands under several headings.
    listed = re.findall(r"^  ([a-z][a-z-]+)", text.partition("\nCommands:")[2] if command else text, re.MULTILINE)
    hidden = [words[-1] for words in wanted if listed and words[:-1] == list(command)]
    for word in {*listed, *hidden} - {"help"}:
        yield from commands(binary, wanted, *command, word)


def fields(at, value):
    if isinstance(value, dict):
        for key, below in value.items():
            name = "*" if re.fullmatch(r"[0-9a-f]{8,}|\d+", key) else key
            yield f"json {at}.{name}"
            yield from fields(f"{at}.{name}", below)
    elif isinstance(value, list):
        for below in value[:3]:
            yield from fields(f"{at}[]", below)


def get(url, method="GET", headers=None, document=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, document, headers or {}, method=method), timeout=60) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""
    except OSError:
        return None, ""


def served(binary, data, admin):
    """What the running server shows."""
    at = ("--data", data, "--admin-endpoint", admin, "--json")
    for command in ASKED:
        if said := run(binary, *command, *at):
            yield from fields(" ".join(command), json.loads(said))
    for kind in re.findall(r"^# TYPE (\S+ \S+)", get(f"{admin}/metrics")[1], re.MULTILINE):
        yield f"metric {kind}"
    for route in ROUTES:
        yield f"route {route} {get(admin + route)[0]}"
    yield from admin_routes(binary, data, admin)
    at, nowhere = f"--data {data} --admin-endpoint {admin}", f"--data {data} --admin-endpoint http://127.0.0.1:{free_port()}"
    for words in ENDS:
        done = end_of(binary, *words.format(at=at, nowhere=nowhere).split(), cwd=os.path.dirname(data))
        yield f"exit {done.returncode} {words}"


def admin_routes(binary, data, admin):
    with open(f"{data}/admin-token") as file:
        headers = {"authorization": f"Bearer {file.read().strip()}", "content-type": "application/json"}
    if described := get(f"{admin}/admin/v1/openapi.json", headers=headers)[1]:
        yield from (f"route {method} {path}" for path, methods in json.loads(described)["paths"].items() for method in methods)
    key = json.loads(run(binary, "key", "create", "--json", "--data", data, "--admin-endpoint", admin))["access_key"]
    trust = f"{data}-trust.json"
    with open(trust, "w") as file:
        json.dump({"Statement": {"Effect": "Allow", "Principal": {"AWS": "root"}, "Action": "sts:AssumeRole"}}, file)
    run(binary, "role", "create", "surface", "--trust", trust, "--data", data, "--admin-endpoint", admin)
    for route in ADMIN_ROUTES:
        method, path = route.format(key=key).split()
        status, _ = get(f"{admin}/admin/v1/{path}", method, headers, b"{}" if method in ("POST", "PUT") else None)
        if status not in (None, 404, 405):
            yield f"admin {route}"


def free_port():
    with socket.socket() as one:
        one.bind(("127.0.0.1", 0))
        return one.getsockname()[1]


def findings(binary, data, admin):
    """A healthy server has none, so this one's disks count as full."""
    if said := run(binary, "doctor", "--data", data, "--admin-endpoint", admin, "--json"):
        yield from fields("doctor", json.loads(said))


def folder_with_room() -> str | None:
    """Where a server is healthy: `doctor` exits with 1 if less than a tenth of its file system is free."""
    for folder in (tempfile.gettempdir(), "/dev/shm"):
        if os.access(folder, os.W_OK) and (space := shutil.disk_usage(folder)).free > space.total // 10 + SPARE_BYTES:
            return folder
    print("The temporary folder is nearly full. If `exit 0 doctor` is missing, free some space or set TMPDIR.", file=sys.stderr)
    return None


def observe(binary, options, probe, ask, is_enough):
    """What `ask` sees of a new server; asked again until that is enough, or for long enough."""
    seen = set()
    with tempfile.TemporaryDirectory(dir=folder_with_room()) as folder:
        data, admin = f"{folder}/data", f"127.0.0.1:{free_port()}"
        argv = [binary, "server", "--data", data, "--listen", f"127.0.0.1:{free_port()}", "--admin-listen", admin]
        server = subprocess.Popen([*argv, *options], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            until = time.monotonic() + SETTLED_WITHIN_SECONDS
            while time.monotonic() < until and server.poll() is None and not is_enough(seen):
                if get(f"http://{admin}{probe}")[0] == 200:
                    seen.update(ask(binary, data, f"http://{admin}"))
                time.sleep(0.2)
        finally:
            server.terminate()
            server.wait()
    return seen


def surface(binary, wanted=frozenset()):
    """All that the binary offers. It stops looking once it has all that is wanted."""
    named = [entry.split()[1:] for entry in wanted if entry.startswith("command ")]
    named += [entry.split()[1:-1] for entry in wanted if entry.startswith(("flag ", "variable "))]
    seen = set(commands(binary, [words for words in named if words]))
    of_findings = {entry for entry in wanted if entry.startswith("json doctor.findings[]")}
    if of_findings or not wanted:
        full = ("--disk-reserve-mib", "100000000")
        seen |= observe(binary, full, "/health/live", findings, lambda found: wanted and of_findings <= found)
    healthy = ("--nodes", "3", "--bucket", "surface")
    return seen | observe(binary, healthy, "/health/ready", served, lambda found: wanted and wanted <= seen | found)


def main(mode, binary, path):
    if mode == "write":
        seen = surface(binary)
        with open(path, "w") as file:
            file.write("\n".join(sorted(seen)) + "\n")
        print(f"{len(seen)} entries")
        return 0
    with open(path) as file:
        wanted = set(file.read().splitlines()) - REMOVED
    gone = sorted(wanted - surface(binary, wanted))
    print(*gone[:30], sep="\n")
    print(f"{len(gone)} of {len(wanted)} entries of {os.path.basename(path)} are gone")
    return 1 if gone else 0


if __name__ == "__main__":
    if len(sys.argv) != 4 or sys.argv[1] not in ("write", "check"):
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
