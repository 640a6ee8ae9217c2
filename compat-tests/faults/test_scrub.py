"""Rot in one node's files: found by one scrub, mended from the other replicas, and never shown to a client."""

import json
import os
import random
import subprocess
import threading
import time

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.replicas import SYSTEM_BUCKETS
from harness.segments import HEADER_BYTES, Disk, bucket_of, flip, key_of

MIB = 1 << 20
IS_FULL = os.environ.get("RINGFORT_FULL") == "1"
# Where they fall: in and beside small bodies, where heads, fields and states are, which a few large chunks would else
# leave almost untouched; anywhere in what is written; in what nothing counts of; and in the files beside the segments.
FLIPS = {
    "small records": 640 if IS_FULL else 34,
    "anywhere written": 280 if IS_FULL else 14,
    "superseded": 30 if IS_FULL else 6,
    "never written": 28 if IS_FULL else 4,
    "index": 20 if IS_FULL else 4,
    "anchor": 2,
}
OBJECTS = 600 if IS_FULL else 300
ANCHOR_SLOT, ANCHOR_USED = 4096, 80
pytestmark = pytest.mark.timeout(3_600 if IS_FULL else 1_800)


@pytest.fixture(scope="module")
def own_cluster():
    # Nothing but the scrub is to find what is rotten: the sweeps compare what the indexes say, and are far apart.
    made = Cluster(settings={"RINGFORT_SWEEP_INTERVAL": "1h"}).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def admin(cluster, *args, is_well=True):
    """`ringfort scrub` or the like, in JSON; `is_well`: whether it is to end with 0."""
    argv = [cluster.binary, *args, "--json", "--admin-endpoint", f"http://{cluster.node_admin[0]}"]
    env = {**cluster.env, "RINGFORT_ADMIN_TOKEN": cluster.admin_token}
    for _ in range(60):
        done = subprocess.run(argv, capture_output=True, text=True, timeout=1_200, env=env)
        # Who was restarted is not reached by the others at once.
        if "not started on" not in done.stderr:
            break
        time.sleep(0.5)
    assert (done.returncode == 0) == is_well, f"{args} exited {done.returncode}: {done.stdout} {done.stderr[-2000:]}"
    return json.loads(done.stdout)


def write_objects(s3, bucket):
    """Bodies by key: small ones inline, larger ones in chunks, multipart ones, and tombstones beside."""
    bodies = {}
    for i in range(OBJECTS):
        size = (1_024, 3_000, 20_000, 100_000, 200_000)[i % 5]
        bodies[f"small/{i}"] = made_bytes(i, size + i)
    for i in range(6):
        bodies[f"large/{i}"] = made_bytes(("large", i), 8 * MIB - i * MIB)
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    for i in range(2):
        parts = [made_bytes(("part", i, n), 5 * MIB) for n in range(2)]
        key = f"multi/{i}"
        upload = s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
        listed = [
            {
                "PartNumber": n + 1,
                "ETag": s3.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=n + 1, Body=part)["ETag"],
            }
            for n, part in enumerate(parts)
        ]
        s3.complete_multipart_upload(Bucket=bucket, Key=key, UploadId=upload, MultipartUpload={"Parts": listed})
        bodies[key] = b"".join(parts)
    for i in range(20):
        s3.put_object(Bucket=bucket, Key=f"gone/{i}", Body=b"x" * 2_000)
        s3.delete_object(Bucket=bucket, Key=f"gone/{i}")
    return bodies


def drawn_flips(folder, disk, rng):
    """{(path, offset, bit): kind}, each bit once."""
    ends = {path: disk.written_end(path) for path in disk.by_path}
    written = [path for path, end in ends.items() if end > HEADER_BYTES]
    index, anchor = folder / "index.redb", folder / "anchor"
    dead = [r for r in disk.records() if not r.is_live]
    small = [r for r in disk.rows().values() if 0 < r.end - r.payload_at < 128 * 1024]

    def place(kind):
        match kind:
            case "small records":
                record = rng.choice(small)
                # As often in its head, fields and state as in its body.
                until = rng.choice((record.payload_at + record.state_len, record.end))
                return record.path, rng.randrange(record.offset, until)
            case "anywhere written":
                path = rng.choices(written, [ends[p] for p in written])[0]
                return path, rng.randrange(HEADER_BYTES, ends[path])
            case "superseded":
                record = rng.choice(dead)
                return record.path, rng.randrange(record.offset, record.padded_end)
            case "never written":
                size = lambda path: path.stat().st_size  # noqa: E731
                path = max(written, key=lambda path: size(path) - ends[path])
                # Well behind the last record: what is appended meanwhile writes over nothing that was flipped.
                return path, rng.randrange((ends[path] + size(path)) // 2, size(path))
            case "index":
                return index, rng.randrange(index.stat().st_size)
            case "anchor":
                return anchor, rng.choice((0, ANCHOR_SLOT)) + rng.randrange(ANCHOR_USED)

    def is_always_read(path, offset):
        """Gateways and jobs read the store's own rows all the time, and what they meet rotten is mended before a scrub sees it."""
        _, record = disk.what_is_at(path, offset) if path in disk.by_path else (None, None)
        return record is not None and record.name[0] == "row" and bucket_of(record.name) in SYSTEM_BUCKETS

    flips = {}
    for kind, count in FLIPS.items():
        wanted = len(flips) + count
        while len(flips) < wanted:
            path, offset = place(kind)
            if is_always_read(path, offset):
                continue
            flips.setdefault((path, offset, rng.randrange(8)), kind)
    return flips


def what_was_hit(flips, disk):
    """What each flip hit, and the records that count among that: {name: flips}."""
    counts, hit = {}, {}
    for path, offset, bit in flips:
        if path in disk.by_path:
            what, record = disk.what_is_at(path, offset)
            if record is not None and what.startswith("live"):
                hit.setdefault(record.name, []).append((path, offset, bit))
        else:
            what = path.name
        counts[what] = counts.get(what, 0) + 1
    return counts, hit


def check_mended(folders, victim, hit, bucket_bodies):
    """Flip by flip: what the record held that was hit stands somewhere else now, whole, as on the other nodes."""
    disks = [Disk(folder) for folder in folders]
    bodies = 0
    for name, places in hit.items():
        now = [disk.live[name] for disk in disks]
        mine = now[victim]
        for path, offset, _ in places:
            is_inside = mine.path == path and mine.offset <= offset < mine.padded_end
            assert not is_inside, (name, path, offset)
        if name[0] == "chunk":
            assert len({r.payload() for r in now}) == 1, name
        elif name[0] == "row":
            assert len({r.rank for r in now}) == 1 and len({r.payload() for r in now}) == 1, name
            wanted = bucket_bodies.get((bucket_of(name), key_of(name)))
            if wanted is not None and len(wanted) < 128 * 1024:
                assert mine.body() == wanted, name
                bodies += 1
    return bodies


def read_all(s3, bucket, bodies):
    for key, body in bodies.items():
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body, key


def test_flipped_bits_are_found_and_mended_by_one_scrub(own_cluster):
    cluster = own_cluster
    seed = int(os.environ.get("RINGFORT_SEED", random.SystemRandom().randrange(1 << 32)))
    rng = random.Random(seed)
    print(json.dumps({"test": "scrub", "seed": seed, "flips": FLIPS}))
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    bodies = write_objects(s3, bucket)
    cluster.wait_converged()
    # Nothing is rotten yet.
    assert all(p["found"] == 0 for p in admin(cluster, "verify", "--wait"))

    victim = 1
    folders = [cluster.folder / f"n{i + 1}" / "disk1" for i in range(3)]
    disk = Disk(folders[victim])
    ours = {bucket_of(name) for name in disk.rows() if key_of(name) in bodies}
    assert len(ours) == 1
    bucket_bodies = {(ours.copy().pop(), key): body for key, body in bodies.items()}
    flips = drawn_flips(folders[victim], disk, rng)
    assert len(flips) == sum(FLIPS.values())
    counts, hit = what_was_hit(flips, disk)
    print(json.dumps({"flips_hit": counts}))
    for path, offset, bit in sorted(flips):
        flip(path, offset, bit)

    # While it is looked for, and mended, every read is right: two readers, one at each gateway.
    wrong, stop, rounds = [], threading.Event(), []

    def reader(endpoint):
        client = s3_client(endpoint, cluster.keys, retries={"max_attempts": 10, "mode": "standard"})
        while not stop.is_set():
            for key in rng_keys:
                try:
                    if client.get_object(Bucket=bucket, Key=key)["Body"].read() != bodies[key]:
                        wrong.append(key)
                except Exception as e:  # noqa: BLE001
                    wrong.append(f"{key}: {e}")
                if stop.is_set():
                    break
            rounds.append(endpoint)

    # What they read may be mended before the scrub comes there; every other key is left to it.
    rng_keys = sorted(bodies)[::2]
    threads = [threading.Thread(target=reader, args=(e,)) for e in cluster.endpoints]
    # `verify` finds and mends nothing.
    seen = admin(cluster, "verify", "--node", f"n{victim + 1}", "--wait", is_well=False)
    of_kind = lambda *kinds: sum(name[0] in kinds for name in hit)  # noqa: E731
    facts = of_kind("floor", "bound", "epoch", "generation", "joined", "lost", "synced")
    # Not one record that counts is missed, and none is suspected wrongly.
    expected = {"rotten_rows": of_kind("row"), "rotten_chunks": of_kind("chunk"), "rotten_facts": facts}
    assert {k: seen[0][k] for k in expected} == expected, (expected, seen)
    assert seen[0]["found"] > 0 and seen[0]["mended"] == 0, seen
    for thread in threads:
        thread.start()
    try:
        first = admin(cluster, "scrub", "--wait")
    finally:
        stop.set()
    for thread in threads:
        thread.join()
    assert not wrong, wrong[:10]
    print(json.dumps({"verify": seen, "scrub": first}))
    by_node = {p["node"]: p for p in first}
    found = by_node[f"n{victim + 1}"]
    left_alone = sum(name[0] == "row" and key_of(name) not in rng_keys for name in hit)
    assert left_alone <= found["rotten_rows"] <= expected["rotten_rows"] and found["rotten_chunks"] <= expected["rotten_chunks"], found
    assert found["mended"] == found["found"] and found["trouble"] is None, found
    assert all(p["found"] == 0 for name, p in by_node.items() if name != f"n{victim + 1}"), by_node
    process = cluster.nodes[victim]
    wait_until(lambda: cluster.metric(process, "ringfort_disk_missing_chunks") == 0, "no chunk missing", 60)
    assert cluster.metric(process, "ringfort_disk_writes_closed") == 0

    second = admin(cluster, "scrub", "--wait")
    assert all(p["found"] == 0 for p in second), second
    status = cluster.status()
    shown = [d["scrub"]["last"] for n in status["nodes"] for d in n["disks"] if n["name"] == f"n{victim + 1}"]
    assert shown[0]["found"] == 0 and shown[0]["records"] > 0, shown
    assert cluster.metric(process, "ringfort_scrub_mended_total") >= found["mended"]

    assert all(p["found"] == 0 for p in admin(cluster, "verify", "--wait"))
    checked_bodies = check_mended(folders, victim, hit, bucket_bodies)
    in_live = sum(len(places) for places in hit.values())
    print(json.dumps({
        "test": "scrub, flip by flip", "full": IS_FULL, "flips": len(flips), "in_what_counts": in_live,
        "in_what_counts_mended": in_live, "records_hit": expected, "bodies_compared": checked_bodies,
        "harmless_or_files_beside": len(flips) - in_live, "reads_meanwhile": len(rounds) * len(rng_keys), "wrong_reads": len(wrong),
    }))  # fmt: skip
    # The proof: each of the others gone in turn, half of all answers are the mended node's.
    read_all(s3, bucket, bodies)
    for other in (i for i in range(len(cluster.nodes)) if i != victim):
        cluster.nodes[other].kill()
        read_all(s3, bucket, bodies)
        cluster.restart(cluster.nodes[other])
        cluster.wait_all_ready()


def test_a_mended_node_starts_again_and_rebuilds_its_index(own_cluster):
    """Neither a start nor an index built anew from the segments meets any of the rot again."""
    cluster = own_cluster
    cluster.ensure_all_running()
    victim = cluster.nodes[1]
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    bodies = {f"{i}": made_bytes(i, 1_000 + 70_000 * (i % 4)) for i in range(40)}
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    cluster.wait_converged()
    rows = cluster.metric(victim, "ringfort_disk_rows")
    in_use = subprocess.run(
        [cluster.binary, "node", "rebuild-index", "--data", str(cluster.folder / "n2")], capture_output=True, text=True
    )
    assert in_use.returncode == 2 and "in use" in in_use.stderr, in_use
    victim.kill()
    rebuilt = cluster.run("node", "rebuild-index", "--data", cluster.folder / "n2", "--json")
    assert [r["lost_partitions"] for r in rebuilt] == [0], rebuilt
    cluster.restart(victim)
    assert cluster.metric(victim, "ringfort_disk_rows") == rows
    assert all(p["found"] == 0 for p in admin(cluster, "scrub", "--node", "n2", "--wait"))
    cluster.nodes[0].kill()
    read_all(s3, bucket, bodies)
    cluster.ensure_all_running()
