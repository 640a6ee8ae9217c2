"""The soak test's own judges: each must pass what is right, and fail what is wrong."""

import errno
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from types import SimpleNamespace

import pytest
from soak.client import body_of
from soak.disks import SECTOR_BYTES, SpinningDisk
from soak.doctor import false_reports
from soak.extraction import differences, unexplained_gaps
from soak.faults import DEVICE_FAULTS, FAULTS, draw_order
from soak.journal import Disturbance, Journal
from soak.level import trend
from soak.model import DOUBT_SECONDS, MARKER, Key, Version, Violation
from soak.notes import is_explained
from soak.remedies import Operator, due_commands

HOUR = 3600
OLD, NEW = Version("old", id="1"), Version("new")


@pytest.mark.parametrize(
    ("shape", "is_level"),
    [
        pytest.param(lambda at: 100, True, id="noise"),
        pytest.param(lambda at: min(100, at / 15), True, id="a cache that fills in the first half"),
        pytest.param(lambda at: 100 + at % 200 / 5, True, id="garbage that is collected"),
        pytest.param(lambda at: 400 if 3100 < at < 3200 else 100, True, id="a spike"),
        pytest.param(lambda at: 200 - at / 36, True, id="a decline"),
        pytest.param(lambda at: 80 if 1800 < at < 2400 else 100, True, id="a dip"),
        pytest.param(lambda at: (80 if 1800 < at < 2400 else 100) + 30 * at / HOUR, False, id="a leak with a dip"),
        pytest.param(lambda at: 100 + 30 * at / HOUR, False, id="a leak"),
        pytest.param(lambda at: 100 + at, False, id="a fast leak"),
        pytest.param(lambda at: 100 + at // 180, False, id="a leak at each fault"),
        pytest.param(lambda at: 100 + at % 200 / 5 + at / 36, False, id="a leak below garbage"),
    ],
)
def test_a_leak_is_not_level_and_noise_is(shape, is_level):
    noise = random.Random(1)
    samples = [(at, shape(at) + noise.uniform(-2, 2)) for at in range(0, HOUR, 10)]
    assert trend(samples, HOUR, floor=1).is_level == is_level


def test_small_numbers_may_grow_by_their_floor():
    samples = [(at, 20 + at // 600) for at in range(0, HOUR, 10)]
    assert trend(samples, HOUR, floor=8).is_level and not trend(samples, HOUR, floor=1).is_level


def test_a_series_that_ends_early_has_no_trend():
    assert trend([(at, 100) for at in range(0, 3000, 10)], HOUR, floor=1) is None


def key_in_doubt():
    key = Key("bucket", "key")
    key.applied((OLD,))
    key.begin((OLD, NEW))
    key.unanswered(now=0)
    return key


BEFORE, AFTER = [("1", "old")], [("1", "old"), ("2", "new")]


def test_an_unanswered_write_may_show_late_and_then_stays():
    key = key_in_doubt()
    key.observe(BEFORE, 1, 1)
    key.observe(AFTER, 2, 2)
    assert key.changes == {("added", "1"), ("added", "2")}
    with pytest.raises(Violation):
        key.observe(BEFORE, 3, 3)


def test_an_unanswered_write_may_never_show():
    key = key_in_doubt()
    key.observe(BEFORE, DOUBT_SECONDS, DOUBT_SECONDS)
    assert key.undecided is None
    with pytest.raises(Violation):
        key.observe(AFTER, DOUBT_SECONDS, DOUBT_SECONDS)


@pytest.mark.parametrize("seen", [[], AFTER[1:], AFTER[::-1], [*AFTER, ("3", "new")], [*BEFORE, ("2", MARKER)], [("9", "old")]])
def test_no_other_state_passes(seen):
    with pytest.raises(Violation):
        key_in_doubt().observe(seen, 1, 1)


def test_a_version_expires_neither_early_nor_only_for_a_while():
    key = Key("bucket", "key")
    key.applied((Version("old", id="1", expires_at=10),))
    with pytest.raises(Violation):
        key.observe([], 9, 9)
    key.observe([], 9, 10)
    with pytest.raises(Violation):
        key.observe(BEFORE, 11, 11)


def test_a_problem_is_false_unless_a_fault_explains_it():
    true, note = {"code": "node-silent", "about": "n2", "is_problem": True}, {"code": "chunks-missing", "about": "", "is_problem": False}
    wrong = [true | {"about": "n3"}, true | {"code": "versions-lost"}]
    assert false_reports([true, note, *wrong], [Disturbance("kill-node", ["node-silent"], "n2", 0)]) == wrong
    assert false_reports([true, note], []) == [true]


def test_a_closed_disk_needs_the_right_node_and_reason() -> None:
    opening, absent = "disk1 is still being opened", "the node does not have this disk"
    disks = [
        {"code": "disk-closed", "what": f"Disk 1 of node {node} takes no writes: {why}.", "is_problem": True}
        for node, why in [("n2", opening), ("n2", absent), ("n2", "the disk hangs"), ("n3", opening)]
    ]
    assert false_reports(disks, [Disturbance("kill-node", ["disk-closed"], "n2", 0)]) == disks[1:]
    assert false_reports(disks, [Disturbance("wipe-disk", ["disk-gone", "disk-closed"], "n2", 0)]) == disks[2:]
    assert false_reports(disks, [Disturbance("hang-disk", ["disk-closed"], "n2", 0)]) == [*disks[:2], disks[3]]


def test_rot_must_be_on_the_disk_that_was_hit():
    rot = [{"code": "rot-unmended", "what": f"Disk 1 of node {node} has 2 damaged places", "is_problem": True} for node in ("n3", "n1")]
    assert false_reports(rot, [Disturbance("bad-sectors", ["rot-unmended"], "n3", 0)]) == rot[1:]


def step(kind, command=None, is_fallback=False, gives_up_data=False):
    return dict(action={"kind": kind}, text=kind, command=command, is_fallback=is_fallback, gives_up_data=gives_up_data)


def problem(*steps):
    return dict(code="disk-out", what="out", is_problem=True, steps=steps)


USE = step("change", "ringfort layout apply --use 'a b'")


def test_the_operator_runs_only_the_commands_that_come_first():
    assert due_commands(problem(USE, step("wait"), USE)) == [USE]
    assert due_commands(problem(USE, step("recover", "ringfort unsafe-recover", is_fallback=True, gives_up_data=True))) == [USE]
    assert due_commands(problem(step("inspect", "ringfort trace"), USE)) == [USE]
    assert not due_commands(problem(step("reconnect"), USE))
    assert not due_commands(problem(USE) | {"code": "import-waiting", "is_problem": False})
    with pytest.raises(Violation):
        due_commands(problem(USE, step("accept", "ringfort damage accept", gives_up_data=True)))


@pytest.mark.parametrize("helps", [True, False])
def test_the_operator_runs_a_printed_command_once_and_it_must_help(helps):
    ran = []
    cluster = SimpleNamespace(admin=lambda *words, **_: ran.append(words))
    doctor = SimpleNamespace(journal=Journal(), cluster=cluster, ask=lambda _: [] if ran and helps else [problem(USE)])
    with doctor.journal.checking("healing"):
        Operator(doctor).obey_until(lambda findings: not findings, ["n1", "n2"], "health", 0)
    assert ran == [("layout", "apply", "--use", "a b", "--yes")]
    assert bool(doctor.journal.failures) != helps


@pytest.mark.parametrize(
    ("mended", "trouble", "fails"),
    [(3, None, False), (2, "No other disk has 1 of them", False), (1, "No other disk has 1 of them", True), (3, "incomplete", True)],
)
def test_a_printed_scrub_may_leave_only_what_no_disk_has(mended, trouble, fails):
    reports = iter([[problem({**USE, "command": "ringfort scrub --wait"})], []])
    cluster = SimpleNamespace(admin=lambda *_, **__: [{"found": 3, "mended": mended, "trouble": trouble}])
    doctor = SimpleNamespace(journal=Journal(), cluster=cluster, ask=lambda _: next(reports))
    Operator(doctor).obey_until(lambda findings: not findings, ["n1"], "health", 0)
    assert bool(doctor.journal.failures) == fails


def test_the_faults_of_the_device_come_early():
    for seed in range(100):
        order = draw_order(list(FAULTS), random.Random(seed))
        assert sorted(order) == sorted(FAULTS) and set(DEVICE_FAULTS) <= set(order[:8])


def test_a_fault_of_the_device_is_refused_without_one():
    argv = [sys.executable, "-m", "soak", "--faults", "kill-node", "hang-disk"]
    done = subprocess.run(argv, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "add --spinning: only an emulated disk can have hang-disk" in done.stderr


@pytest.fixture
def disk(tmp_path):
    if os.geteuid() != 0 or not (Path("/dev/fuse").exists() and Path("/dev/loop-control").exists()):
        pytest.skip("needs root, FUSE and loop devices")
    disk = SpinningDisk(tmp_path / "disk", 256)
    yield disk
    disk.unmount()


def write_sectors(disk, body, first=0):
    with open(os.open(disk.folder / "segment-1", os.O_WRONLY | os.O_CREAT), "wb", buffering=0) as file:
        os.pwrite(file.fileno(), body * SECTOR_BYTES, first * SECTOR_BYTES)
        os.fsync(file.fileno())


def read_sector(disk, number):
    disk.drop_cache()
    with open(disk.folder / "segment-1", "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        return os.pread(file.fileno(), 1, number * SECTOR_BYTES)


def test_a_bad_sector_fails_until_it_is_written(disk):
    write_sectors(disk, b"abc")
    disk.spoil(disk.folder / "segment-1", SECTOR_BYTES + 9)
    with pytest.raises(OSError) as raised:
        read_sector(disk, 1)
    assert raised.value.errno == errno.EIO and disk.errors()
    assert read_sector(disk, 0) and read_sector(disk, 2)
    write_sectors(disk, b"d", first=1)
    assert read_sector(disk, 1) == b"d"


def test_a_hung_disk_completes_its_writes_later(disk):
    with ThreadPoolExecutor(1) as pool, disk.device.hung():
        write = pool.submit(write_sectors, disk, b"a")
        assert not wait([write], timeout=1).done
    write.result()
    assert read_sector(disk, 0) == b"a"


def test_an_unplugged_disk_returns_with_what_was_synced(disk):
    write_sectors(disk, b"a")
    disk.unplug()
    with pytest.raises(OSError):
        write_sectors(disk, b"b")
    disk.plug_in()
    assert read_sector(disk, 0) == b"a"


@pytest.mark.parametrize(
    ("code", "about", "what", "at", "is_true"),
    [
        ("disk-lagging", "1", "Disk 1 of node n3 is slow", 500, True),
        ("disk-lagging", "1", "Disk 1 of node n1 is slow", 20, False),
        ("link-lagging", "n2", "The network to node n2 is slow, or that node or its disk is.", 20, True),
        ("link-lagging", "n2", "The network to node n2 is slow, not its disks.", 20, False),
        ("link-lagging", "n3", "The network to node n3 is slow, or that node or its disk is.", 20, False),
        ("node-returning", "n2", "", 20, True),
        ("node-returning", "n2", "", 500, False),
        ("process-crashing", "n2", "", 500, True),
        ("process-crashing", "n1", "", 20, False),
        ("code-retired", "STANDARD_IA", "", 20, False),
        ("damage-suspected", "", "", 5, False),
    ],
)
def test_a_note_must_blame_what_was_hit(code: str, about: str, what: str, at: int, is_true: bool) -> None:
    kill = Disturbance("kill-node", ["node-silent", "process-crashing"], "n2", 0, 10)
    assert is_explained({"code": code, "about": about, "what": what}, [kill], at, has_spinning_disk=True) == is_true


@pytest.fixture
def extracted(tmp_path):
    """A key with a tiered version, a marker and a locked version, and the lines that `extract` owes for it."""
    key = Key("bucket", "key")
    locked = Version("new", "new", 9, id="3", etag='"e"', is_held=True, retained_until=5)
    tiered = Version("old", "old", 9, id="1", may_be_tiered=True, expires_at=10)
    key.applied((tiered, Version(MARKER, id="2"), locked))
    for version in tiered, locked:
        (tmp_path / version.name).write_bytes(body_of(version))
    line = dict(bucket="bucket", key="key", is_latest=False, size=9, etag="e", legal_hold=None, retain_until_ms=None)
    lock = dict(legal_hold=True, retain_until_ms=5000)
    return key, [
        line | lock | dict(version_id="3", status="written", metadata={"name": "new"}, path="new", is_latest=True),
        line | dict(version_id="2", status="delete-marker"),
        line | dict(version_id="1", status="tiered", metadata={"name": "old"}),
    ]


def test_an_extraction_has_the_models_versions_and_no_others(extracted, tmp_path):
    key, (new, marker, old) = extracted
    assert not list(differences([key], [new, marker, old], tmp_path, now=9))
    assert not list(differences([key], [new, marker], tmp_path, now=10))
    for lines in [], [new, marker], [new, old], [new, old, marker], [new, marker, old, old], [new, marker, old, new | {"key": "other"}]:
        assert list(differences([key], lines, tmp_path, now=9)), lines


def test_each_field_of_an_extracted_version_counts(extracted, tmp_path):
    key, (new, *older) = extracted
    wrong = dict(path="old", version_id="4", metadata={}, is_latest=False, size=8, etag="f", legal_hold=None, retain_until_ms=None)
    for field, value in (*wrong.items(), *(("status", it) for it in ("tiered", "uncertain", "lost", "locked", "delete-marker"))):
        assert list(differences([key], [new | {field: value}, *older], tmp_path, now=9)), (field, value)


def test_only_flipped_bits_explain_a_gap_in_an_extraction():
    damage, rotten = {"type": "damage", "disk": "/n1", "file": "segment-1"}, [Path("/n1/segment-1")]
    assert not list(unexplained_gaps([damage], rotten))
    for line in damage | {"disk": "/n2"}, {"type": "partitions"}, {"type": "minority"}:
        assert list(unexplained_gaps([line], rotten)), line


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount its disks")
def test_a_sabotaged_run_fails_and_names_the_lost_object(tmp_path):
    argv = [sys.executable, "-m", "soak", "--sabotage", "--minutes=0.1", "--disk-mib=512", "--faults=kill-gateway", f"--reports={tmp_path}"]
    done = subprocess.run(argv, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    for check in ("lost or wrong", "extract"):
        assert f"FAILED, {check}: plain/ballast/00000 has []" in done.stdout, done.stdout + done.stderr
    print(done.stdout)
