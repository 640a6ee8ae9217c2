"""Times `ringfort takeover run` on a volume of one drive, beside `cp` with a sync. Both read from a warm cache.

It needs the packages of compat-tests/requirements.txt, and minio on PATH or in RINGFORT_PEERS.
"""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "compat-tests"))
from harness.minio_volume import Volume
from harness.peers import program
from import_speed import MIB, fill

FOLDER_OBJECTS = 1000


class Cost(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_mib: float


def cost_of(argv: Sequence[str], volume: Volume) -> Cost:
    subprocess.run(["sync", "-f", volume.folder], check=True)
    with open(volume.folder / "log", "w") as log:
        started = time.monotonic()
        process = subprocess.Popen(argv, env=volume.env, cwd=volume.folder, stdout=log, stderr=log)
        # The peak that `wait4` reports includes this script's own.
        peak_kib = 0
        while running := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
            peak_kib = int(running[1])
            time.sleep(0.02)
        _, process.returncode, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - started
    assert process.returncode == 0, (volume.folder / "log").read_text()
    return Cost(seconds, usage.ru_utime + usage.ru_stime, peak_kib / 1024)


def copy(volume: Volume) -> Cost:
    cost = cost_of(["sh", "-c", "cp -r --reflink=never d1 copy && sync -f copy"], volume)
    shutil.rmtree(volume.folder / "copy")
    return cost


def take_over(binary: str, volume: Volume, count: int) -> Cost:
    cost = cost_of([os.path.abspath(binary), "takeover", "run", *volume.arguments[1:]], volume)
    assert re.search(rf"the takeover is complete.*versions\W+{count}\b", (volume.folder / "log").read_text())
    shutil.rmtree(volume.drives[0] / ".ringfort")
    return cost


def filled(folder: str, count: int, size: int) -> Volume:
    """MinIO writes one folder. Its files do not name their keys, so copies of that folder make the others much sooner."""
    volume = Volume(Path(folder), has_kms=False)
    with volume.on_minio(program("minio")):
        fill(volume, "bucket", min(count, FOLDER_OBJECTS), size)
    for number in range(1, count // FOLDER_OBJECTS):
        subprocess.run(["cp", "-r", "0", str(number)], cwd=volume.drives[0] / "bucket", check=True)
    return volume


def show(case: str, rounds: Sequence[Cost]) -> Cost:
    cost = Cost(*map(statistics.median, zip(*rounds, strict=True)))
    print(f"| {case} | {cost.seconds:.2f} | {cost.cpu_seconds:.2f} | {cost.peak_mib:.0f} |", flush=True)
    return cost


def large_objects(args: argparse.Namespace) -> dict[str, bool]:
    with tempfile.TemporaryDirectory() as folder:
        volume = filled(folder, args.large, 64 * MIB)
        copies, takeovers = zip(*((copy(volume), take_over(args.ringfort, volume, args.large)) for _ in range(args.rounds)), strict=True)
    ratio = show(f"{args.large} of 64 MiB, cp", copies).seconds / show(f"{args.large} of 64 MiB", takeovers).seconds
    return {f"large objects arrive at {ratio:.2f} of the speed of cp": ratio >= 0.5}


def small_objects(args: argparse.Namespace) -> dict[str, bool]:
    def measure(count: int) -> Cost:
        with tempfile.TemporaryDirectory() as folder:
            volume = filled(folder, count, 1024)
            return show(f"{count} of 1 KiB", [take_over(args.ringfort, volume, count) for _ in range(args.rounds)])

    few, many = measure(args.small * FOLDER_OBJECTS), measure(10 * args.small * FOLDER_OBJECTS)
    ratio = many.seconds / few.seconds
    return {
        f"ten times the objects take {ratio:.1f} times as long": ratio <= 13,
        f"they need {many.peak_mib:.0f} MiB": many.peak_mib <= 512,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("ringfort", help="the binary")
    parser.add_argument("--small", type=int, default=20, help="thousands of objects of 1 KiB, or 0; another case has ten times as many")
    parser.add_argument("--large", type=int, default=16, help="objects of 64 MiB, or 0")
    parser.add_argument("--rounds", type=int, default=1, help="the table has the medians")
    args = parser.parse_args()
    print("| Objects | Seconds | CPU s | Peak MiB |\n|---|---|---|---|")
    targets = (large_objects(args) if args.large else {}) | (small_objects(args) if args.small else {})
    for target, is_met in targets.items():
        print(f"{'met' if is_met else 'MISSED'}: {target}")
    sys.exit(0 if all(targets.values()) else 1)


if __name__ == "__main__":
    main()
