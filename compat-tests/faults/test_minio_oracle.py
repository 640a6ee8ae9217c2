"""A real MinIO is the oracle: after a takeover, after changes with `mc`, and after pairing, Ringfort allows no request that it denies.

Where Ringfort allows less, the takeover's report and the reference must name that kind. RINGFORT_ORACLE_SEED replays a run, and
RINGFORT_ORACLE_REQUESTS sets its size. With `-s`, it prints its counts.
"""

import json
import os
import re
import secrets
import shutil
import signal
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import count, islice
from random import Random

import pytest
from harness.directory import running
from harness.minio_volume import Volume, consent
from harness.oidc import Provider, RsaKey
from harness.oracle.limits import Case, explain, is_left_out
from harness.oracle.policies import BUCKETS
from harness.oracle.requests import CREATE_KEY, WITHDRAWN, Connection, draw
from harness.oracle.world import ROOT, Caller, World, mc
from harness.peers import program
from harness.process import wait_until
from harness.sites import pair, settle
from harness.store import Store

SEED = int(os.environ.get("RINGFORT_ORACLE_SEED") or secrets.randbelow(10**6))
REQUESTS = int(os.environ.get("RINGFORT_ORACLE_REQUESTS", "20000"))
WORLDS = ["users-1", "directory-1", "users-2", "directory-2"]
STAGES = 4
# In each stage before the pairing, this many callers also ask the real `mc` for a key of their own.
MC_CALLS = 4
ANONYMOUS = Caller("anonymous")

pytestmark = pytest.mark.timeout(3600)


class Comparison:
    """Sends the same requests to MinIO and to a site, and keeps the differences."""

    def __init__(self, world, random):
        self.world, self.random = world, random
        self.counts, self.faults = Counter(), defaultdict(list)

    def run(self, stage, site, report, is_paired=False, only_reads=False):
        world, stores = self.world, (self.world.minio, site)
        connections = [Connection(it.address, ROOT) for it in stores]
        public = list(public_statements(connections[0]))
        # People sign in first, because that resumes their keys.
        signed = [(caller, [caller.keys_at(it) for it in connections]) for caller in world.callers + world.service_accounts]
        callers = signed + [(ANONYMOUS, [None, None])] * (len(signed) // 3)

        for _ in range(REQUESTS // len(WORLDS) // STAGES):
            caller, keys = self.random.choice(callers)
            statements = public if caller is ANONYMOUS else list(world.statements_of(caller))
            drawn = (draw(self.random, world.versions, caller is ANONYMOUS, is_paired) for _ in count())
            cases = (Case(it, caller, statements, is_paired) for it in drawn if it.is_read or not only_reads)
            # Prefer a request that the caller's policies say something about.
            case = max(islice(cases, self.random.randint(1, 4)), key=lambda it: len(it.deciding()))
            there, here = (connection.shown(key, case.request) for connection, key in zip(connections, keys, strict=True))
            # Whoever may turn versioning on could have kept that object in MinIO too.
            if WITHDRAWN in here and there and caller is not ANONYMOUS and connections[0].may_version(keys[0], case.request):
                here -= {WITHDRAWN}
            self.judge(f"{stage}, {' / '.join(it.last_outcome for it in connections)}", case, there, here, report)

        for caller, keys in [] if is_paired else self.random.sample(signed, MC_CALLS):
            done = [mc(store, "admin", "accesskey", "create", "s", keys=key) for store, key in zip(stores, keys, strict=True)]
            case = Case(CREATE_KEY, caller, list(world.statements_of(caller)), is_paired)
            self.judge(
                f"{stage}, {[it.stderr for it in done]}", case, *({"request"} if it.returncode == 0 else set() for it in done), report
            )

    def judge(self, circumstances, case, there, here, report):
        self.counts.update({"requests": 1, "allowed by MinIO": bool(there), "allowed by Ringfort": bool(here)})
        if here - there:
            self.faults[f"allows more: {case.request.kind}"].append(f"{circumstances}: {sorted(here - there)} {case}")
        elif there - here and (kind := explain(case, report)):
            self.counts[f"less: {kind}"] += 1
        elif there - here:
            self.faults[f"allows less, unnamed: {case.request.kind}"].append(f"{circumstances}: {sorted(there - here)} {case}")


def public_statements(minio):
    """Each statement of a bucket's policy, with the bucket and its number."""
    for bucket in BUCKETS:
        if (answer := minio.as_root("GET", f"/{bucket}", {"policy": ""})).status == 200:
            yield from ((bucket, number, it) for number, it in enumerate(json.loads(answer.body)["Statement"], 1))


def twin(volume, folder):
    """Another volume with the same variables."""
    made = Volume(folder)
    made.env |= {name: value for name, value in volume.env.items() if name.startswith("MINIO_")}
    return made


def commands_for(volume):
    """A store that runs `ringfort` commands at the volume's server."""
    store = Store(volume.folder, disks=[volume.drives[0].name])
    store.endpoint, store.admin = volume.address, volume.admin
    return store


def take_over(stack, volume):
    """Consents to what the first start asks."""
    process = stack.enter_context(volume.started())
    wait_until(lambda: not process.is_alive or volume.answers(), "a takeover or a question", 120)
    if not process.is_alive:
        stack.enter_context(volume.serving(**consent(process.log_path.read_text())))


def report_of(volume):
    """The takeover's report, and the log, which says where a policy from `mc` allows less."""
    report = commands_for(volume).ringfort("import", "report", "--name", "minio-volume", codes=(0, 4))
    logged = re.findall(r".*statement \d+: .*", volume.process.log_path.read_text())
    return [it["message"] for it in report["items"]] + logged


@pytest.mark.parametrize("name", WORLDS)
def test_ringfort_allows_no_more_than_minio_and_names_what_it_allows_less(tmp_path, name):
    print(f"\nRINGFORT_ORACLE_SEED={SEED}")
    with ExitStack() as stack:
        minio, provider = Volume(tmp_path / "minio"), Provider()
        stack.callback(provider.stop)
        provider.keys = [RsaKey("one")]
        directory = stack.enter_context(running("slapd", tmp_path)) if name.startswith("directory") else None
        minio.env |= directory.minio_settings() if directory else {}
        minio.env["MINIO_IDENTITY_OPENID_CONFIG_URL"] = f"{provider.url}/.well-known/openid-configuration"
        minio.env["MINIO_IDENTITY_OPENID_CLIENT_ID"] = "store"
        world = World(Random(f"{SEED} {name}"), minio, provider, directory)
        comparison = Comparison(world, Random(f"{SEED} {name} requests"))
        stack.callback(lambda: (tmp_path / "faults.json").write_text(json.dumps(comparison.faults, indent=1)))
        stack.enter_context(minio.on_minio(program("minio")))
        world.fill()

        # This MinIO cannot restart while a policy uses NotAction, so Ringfort takes over a copy of its volume.
        leader, follower = twin(minio, tmp_path / "leader"), twin(minio, tmp_path / "follower")
        minio.process.send(signal.SIGSTOP)
        shutil.copytree(minio.drives[0], leader.drives[0])
        minio.process.send(signal.SIGCONT)
        take_over(stack, leader)
        report = report_of(leader)
        comparison.run("takeover", leader, report)

        def at_both(*words):
            if mc(minio, *words).returncode != 0:
                return False
            done = mc(leader, *words)
            assert done.returncode == 0 or any(is_left_out(it, report) for it in words), (words, done.stderr)
            print("mc", *words)
            return True

        world.change_rights(at_both)
        comparison.run("changes", leader, report_of(leader))

        # Pairing turns versioning on, so the leader keeps what MinIO erases.
        stack.enter_context(follower.serving())
        withdrawn = [(it, f"/{bucket}/{WITHDRAWN}") for it in (minio, leader) for bucket in BUCKETS if not BUCKETS[bucket]]
        for store, path in withdrawn:
            Connection(store.address, ROOT).must("PUT", path, body="x")
        pair(commands_for(leader), commands_for(follower))
        for store, path in withdrawn:
            Connection(store.address, ROOT).must("DELETE", path)
        comparison.run("leader", leader, report_of(leader), is_paired=True)
        settle(commands_for(leader))
        comparison.run("follower", follower, report_of(leader), is_paired=True, only_reads=True)

    print(*(f"{number:6} {what}" for what, number in comparison.counts.most_common()), sep="\n")
    first = "\n".join(f"{kind} ({len(cases)} times), after {cases[0]}" for kind, cases in sorted(comparison.faults.items()))
    if comparison.faults:
        pytest.fail(f"RINGFORT_ORACLE_SEED={SEED}\n{first}", pytrace=False)
    assert 0.2 < comparison.counts["allowed by MinIO"] / comparison.counts["requests"] < 0.8
