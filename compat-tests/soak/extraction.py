"""The last check: with the cluster killed, `ringfort extract` must read from its disks exactly what the model holds."""

import json
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

from .client import CUSTOMER_PREFIX, body_of, customer_secret
from .deployment import WITNESSED, Deployment
from .journal import Journal
from .model import MARKER, Key, Version, match
from .workload import Workload

# A line of the command's report.
Line = dict[str, Any]


def check_extraction(deployment: Deployment, workload: Workload, journal: Journal) -> None:
    for process in deployment.cluster.processes:
        process.kill()
    killed_at, keys = time.time(), workload.keys()
    target, secrets = deployment.folder / "extracted", deployment.folder / "customers.keys"
    secrets.write_text("\n".join(customer_secret(key).hex() for key in keys if key.name.startswith(CUSTOMER_PREFIX)))
    flags = [f"--to={target}", f"--kms-key-file={deployment.exported_keys}", f"--sse-c-key-file={secrets}", "--versions", "--json"]
    flags += [f"--disk={disk.folder}" for disk in deployment.disks.values()]
    # A tiered body makes it exit with 1.
    summary = deployment.cluster.run("extract", *flags, codes=(0, 1), timeout_seconds=300)
    report = (target / "report.jsonl").read_text()
    (deployment.reports / "extract.jsonl").write_text(report)
    lines, broken = [json.loads(line) for line in report.splitlines()], workload.broken_keys()
    modelled = [it for it in lines if it["type"] == "object" and it["bucket"] != WITNESSED and path_of(it) not in broken]
    found = [*differences(keys, modelled, target, killed_at), *unexplained_gaps(lines, deployment.rotten_files)]
    for difference in found:
        journal.fail("extract", difference)
    figures = "{objects:,} versions with {bytes:,} bytes, {tiered} tiered, {damaged_places} damaged places".format(**summary)
    journal.say(f"extract: {figures}; {len(found)} differences from the model")


def path_of(line: Line) -> str:
    return f"{line['bucket']}/{line['key']}"


def name_of(line: Line) -> str:
    return MARKER if line["status"] == "delete-marker" else str(line.get("metadata", {}).get("name", line["status"]))


def differences(keys: Sequence[Key], objects: Sequence[Line], target: Path, now: float) -> Iterator[str]:
    """Compares in both directions. The report has a key's newest version first."""
    by_key = defaultdict(list)
    for line in reversed(objects):
        by_key[path_of(line)].append(line)
    for key in keys:
        lines = by_key.pop(str(key), [])
        seen = [(it["version_id"], name_of(it)) for it in lines]
        if (left := match(key.versions, seen, now)) is None:
            yield f"{key} has {seen}, but must have {[(it.id, it.name) for it in key.versions]}"
            continue
        for version, line in zip(left, lines, strict=True):
            if wrong := wrong_fields(version, line, target, is_latest=line is lines[-1]):
                yield f"{key} has the wrong {', '.join(wrong)}: {line} must be {version}"
    yield from (f"the model has no key {path}: {lines}" for path, lines in by_key.items())


def wrong_fields(version: Version, line: Line, target: Path, is_latest: bool) -> list[str]:
    is_right = {"is_latest": line["is_latest"] == is_latest}
    if version.name != MARKER:
        is_right |= {
            "status": line["status"] == "written" or (line["status"] == "tiered" and version.may_be_tiered),
            "bytes": line["status"] != "written" or (target / line["path"]).read_bytes() == body_of(version),
            "size": line["size"] == version.size,
            "etag": version.etag is None or line["etag"].strip('"') == version.etag.strip('"'),
            "legal_hold": version.is_held in (None, bool(line["legal_hold"])),
            "retain_until_ms": (line["retain_until_ms"] or 0) == version.retained_until * 1000,
        }
    return [name for name in is_right if not is_right[name]]


def unexplained_gaps(lines: Sequence[Line], rotten_files: Collection[Path]) -> Iterator[str]:
    """A damaged record stays in its segment after the repair, until compaction removes it."""
    for line in lines:
        if line["type"] in ("partitions", "minority") or (
            line["type"] == "damage" and Path(line["disk"], line["file"]) not in rotten_files
        ):
            yield f"no fault explains {line}"
