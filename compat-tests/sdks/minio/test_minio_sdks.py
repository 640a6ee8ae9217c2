"""Each public method of MinIO's SDKs runs against a real MinIO and against Ringfort. Results and contents must be equal.

A driver finds its store in the variables of `drive`, and the files `small` and `big` in its folder. It prints lines of JSON: first the
names of the SDK's methods, then `step` with `result` or `error` for each call. A step's name begins with its method. If it ends in an HTTP
method, the result is a presigned URL or form, which is used here. Calls that only one store can do go to the bucket `scratch`.

differences.toml has what may differ, with the words in which the reference says so.
"""

import functools
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path
from urllib.parse import unquote, unquote_plus

import pytest
import urllib3
from harness import peers, receiver
from harness.cluster import http_status
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until
from harness.twins import BIG, QUEUE, SMALL, Twin, public_policy

HERE = Path(__file__).resolve().parent
KNOWN = tomllib.loads((HERE / "differences.toml").read_text())
JAVAC = "javac -Xlint:all,-path,-classfile -Werror -encoding UTF-8 -proc:none -cp target/dependency/* Driver.java Reflection.java"
JAVA = "java -XX:TieredStopAtLevel=1 -cp {0}:{0}/target/dependency/* Driver"
# Each SDK: its folder, how its driver is built, and how it is run.
SDKS = {
    "python": ("python", [], sys.executable + " {0}/driver.py"),
    "javascript": ("javascript", ["npm ci --no-audit --no-fund"], "node {0}/driver.js"),
    "go": ("go", ["go build -o driver ."], "{0}/driver"),
    "java8": ("java", ["mvn -q -B -P8 validate dependency:copy-dependencies", JAVAC], JAVA),
    "java9": ("java", ["mvn -q -B -P9 validate dependency:copy-dependencies", JAVAC], JAVA),
}


def run(command, folder, env=None):
    if shutil.which(command.split()[0]) is None:
        pytest.skip(f"{command.split()[0]} is not installed")
    done = subprocess.run(command.split(), cwd=folder, env=env, capture_output=True, text=True, timeout=800)
    assert done.returncode == 0, f"{command}: {done.stdout[-2000:]}{done.stderr[-4000:]}"
    return done.stdout


@pytest.fixture(scope="module")
def build(tmp_path_factory):
    @functools.cache
    def once(sdk):
        name, commands, driver = SDKS[sdk]
        folder = shutil.copytree(HERE / name, tmp_path_factory.mktemp(sdk) / name)
        for command in commands:
            run(command, folder)
        return driver.format(folder)

    return once


@contextmanager
def surroundings(folder):
    """A certificate in the folder `tls`, a store to replicate to, and a webhook."""
    (folder / "tls").mkdir()
    names = "-subj /CN=store -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run(f"openssl req -x509 -newkey rsa:2048 -nodes {names} -keyout private.key -out public.crt", folder / "tls")
    port = free_ports(1)[0]
    webhook = ManagedProcess("webhook", [sys.executable, "-P", receiver.__file__, port, folder / "events"], folder / "webhook.log")
    webhook.start()
    try:
        with peers.minio(folder / "remote") as remote:
            remote.mc("mb", "--with-versioning", "peer/copy")
            wait_until(lambda: http_status(f"http://127.0.0.1:{port}"), "the webhook", 60)
            yield remote, f"http://127.0.0.1:{port}"
    finally:
        webhook.kill()


@contextmanager
def events(store):
    """No SDK says when it has begun to listen, so the same event happens all the time."""
    is_over = threading.Event()

    def write():
        while not is_over.wait(0.3):
            store.s3.put_object(Bucket="events", Key="a b", Body=SMALL, ContentType="text/csv")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writer.result()


def follow(store, method, link):
    with urllib3.PoolManager(ca_certs=store.ca_file, retries=False) as http:
        if method == "POST":
            answer = http.request(method, f"{store.endpoint}/plain", fields={"key": "posted", **link, "file": ("small", SMALL)})
        else:
            assert link.startswith(store.endpoint + "/")
            answer = http.request(method, link, **({"body": SMALL, "headers": {"Content-Type": "text/csv"}} if method == "PUT" else {}))
    if answer.status >= 300:
        return {"error": re.search("<Code>(.*)</Code>", answer.data.decode())[1]}
    return {"result": {"status": answer.status, "md5": hashlib.md5(answer.data).hexdigest(), "headers": dict(answer.headers)}}


def drive(store, driver):
    """The SDK's methods, and the outcome of each step. The store's contents follow as further steps."""
    (store.folder / "small").write_bytes(SMALL)
    (store.folder / "big").write_bytes(BIG)
    env = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", **store.trust}
    env |= {"ENDPOINT": store.endpoint, "ACCESS_KEY": store.access_key, "SECRET_KEY": store.secret_key}
    env |= {"QUEUE": QUEUE, "DESTINATION": store.destination, "POLICY": public_policy("settings")}
    with events(store):
        methods, *lines = map(json.loads, run(driver, store.folder, env).splitlines())
    assert (store.folder / "download").read_bytes() == BIG
    steps = {}
    for line in lines:
        step = line.pop("step")
        assert step not in steps
        is_link = step.split()[-1] in ("GET", "HEAD", "PUT", "POST", "DELETE")
        steps[step] = follow(store, step.split()[-1], line["result"]) if is_link else line
    steps |= {f"contents {name}": {"result": it} for name, it in store.contents().items()}
    text = json.dumps(steps, default=str).replace(store.destination, "DESTINATION").replace(store.address, "ADDRESS")
    (store.folder / "steps.json").write_text(text)
    return methods, json.loads(text)


# SDKs sign and checksum a body in another way over TLS, and only then send a customer's key.
@pytest.fixture(scope="module", params=[f"{sdk}-{scheme}" for sdk in SDKS for scheme in ("http", "https")])
def outcome(request, build, tmp_path_factory):
    """The SDK's methods, MinIO's steps and Ringfort's."""
    (sdk, scheme), folder = request.param.split("-"), tmp_path_factory.mktemp(request.param)
    both = []
    with surroundings(folder) as (remote, webhook):
        for name in "minio", "ringfort":
            store = Twin(folder / name, name == "minio", folder / "tls" if scheme == "https" else None)
            with store.serving(remote, webhook):
                methods, steps = drive(store, build(sdk))
            both.append(steps)
    return methods, *both


def simple(name):
    """One spelling for the names of all languages."""
    return re.sub("[-_]", "", name).lower()


def as_time(text):
    for parse in datetime.fromisoformat, parsedate_to_datetime:
        with suppress(ValueError):
            return parse(text).astimezone(UTC)


def leaves(value, path=""):
    """The values that are not empty, by their paths."""
    if isinstance(value, str) and value.startswith('{"'):
        value = json.loads(value)
    if isinstance(value, list):
        is_set = path.endswith(("tagset", "action")) or all(isinstance(it, dict) and set(it) == {"Key", "Value"} for it in value)
        value = dict(enumerate(sorted(value, key=str) if is_set else value))
    if isinstance(value, dict):
        for name, it in value.items():
            yield from leaves(it, f"{path}/{simple(str(name))}")
    elif value:
        yield path, value


def normalised(steps):
    """Recent times become `now`, and the ids of versions and uploads `id`."""
    found = {}
    for step in sorted(steps):
        found[step] = {}
        for path, value in leaves(steps[step].get("result")):
            if re.search(r"(versionid|uploadid)(/0)?$", path) or (not path and re.search("NewMultipart|findUploadId", step)):
                value = "null" if value == "null" else "id"
            elif "/tags/" in path:  # minio-py does not decode them in listings.
                path, value = unquote_plus(path), unquote(value)
            elif time := as_time(str(value)):
                value = "now" if abs(datetime.now(UTC) - time) < timedelta(hours=2) else str(time)
            found[step][path] = value
    return found


def differences(theirs, ours):
    """Lines of the form `STEP: PATH: MINIO'S -> RINGFORT'S`."""
    values = normalised(theirs), normalised(ours)
    for step in sorted(theirs.keys() | ours.keys()):
        ends = [steps.get(step, {"error": "absent"}).get("error", "ok") for steps in (theirs, ours)]
        if ends[0] != ends[1] or ends[1] == "NotImplemented":
            yield f"{step}: error: {ends[0]} -> {ends[1]}"
            continue
        one, other = (it[step] for it in values)
        for path in sorted(one.keys() | other.keys()):
            if one.get(path) != other.get(path):
                yield f"{step}: {path}: {one.get(path)} -> {other.get(path)}"


def is_expected(line):
    if line.endswith("-> NotImplemented"):
        return simple(line.split(":")[0]) in map(simple, KNOWN["refused"])
    return any(re.search(it, line, re.IGNORECASE) for it in sum(KNOWN["documented"].values(), KNOWN["incidental"]))


def test_sdk_gets_equal_results_and_leaves_equal_contents(outcome):
    _, theirs, ours = outcome
    unexpected = [line for line in differences(theirs, ours) if not is_expected(line)]
    assert not unexpected, "\n".join(unexpected)


def test_sdk_has_each_method_called(outcome):
    methods, _, ours = outcome
    called = [step.split()[0] for step in ours]
    assert len(methods) > 50
    assert set(map(simple, methods)) - set(map(simple, called + KNOWN["plumbing"].split())) == set()
    # A call that fails inside the SDK would be equal for both stores, and prove nothing.
    failed = {step: it["error"] for step, it in ours.items() if not re.fullmatch("[A-Za-z]*|304 Not Modified", it.get("error", ""))}
    if "SHA256 hash must be provided" in failed.get("promptObject", ""):  # minio-java can send it only over TLS.
        del failed["promptObject"]
    assert failed == {}


def test_the_reference_lists_each_refusal_and_difference():
    reference = (HERE.parents[2] / "docs/reference/minio.md").read_text()
    words = [f"`{step.split()[0]}`" for step in KNOWN["refused"]] + [f"\n| {topic} |" for topic in KNOWN["documented"]]
    assert [it for it in words if it not in reference] == []
