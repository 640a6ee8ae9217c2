"""bench/compare runs, reports what it measured, and cleans up. No figure is judged."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from harness.made import made_log

COMPARE = Path(__file__).resolve().parents[2] / "bench" / "compare"
BINARY = Path(os.environ.get("RINGFORT_BIN", "ringfort"))


def command(*more):
    load = BINARY.with_name("ringfort-bench")
    if not load.exists():
        pytest.skip("ringfort-bench is not beside the binary")
    return [sys.executable, COMPARE, "--load", load, "--rounds", "1", "--seconds", "1", "--idle-seconds", "1", *more]


def test_every_kind_of_request_succeeds_with_a_node_down():
    cases = ["put-1m", "list-10k", "delete-100", "mixed-64k"]
    argv = command("--ringfort", BINARY, "--fault", "node-down", "--keys", "200", "--case", *cases[:2], "--case", *cases[2:])
    done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    rows = {cells[0]: cells for cells in (line[2:].split(" | ") for line in done.stdout.splitlines())}
    for case in cases:
        rate, cpu_ms = (float(rows[case][column].replace(",", "")) for column in (2, 5))
        assert rate > 0 and cpu_ms > 0, rows[case]


@pytest.mark.parametrize("tls, rows", [("off", ["put-10m-signed", "cli-upload"]), ("on", ["cli-download"])])
def test_the_server_takes_the_bodies_of_the_imitated_clients(tls, rows):
    argv = command()[:4]
    argv[1] = COMPARE.with_name("leads.py")
    argv += ["--ringfort", BINARY, "--layout", "one-disk", "--tls", tls, "--scale", "0.01", "--row", *rows]
    done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    for line, row in zip(done.stdout.splitlines()[-len(rows) :], rows, strict=True):
        name, cpu_ms = line.strip("| ").split(" | ")
        assert name.startswith(row) and float(cpu_ms.replace(",", "")) > 0


def test_compression_reports_each_goal(tmp_path):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/a").write_bytes(made_log(1, 5_000_000))
    argv = command()[:4]
    argv[1] = COMPARE.with_name("compressed.py")
    done = subprocess.run([*argv, tmp_path, "--ringfort", BINARY, "--layout", "one-disk", "--scale", "0.01"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    rows = {cells[0]: cells for cells in (line.strip("| ").split(" | ") for line in done.stdout.splitlines())}
    assert 0 < float(rows["logs, disk in MB"][-1]) < 2.5
    assert float(rows["CPU for 64 KiB of a compressed object, to an uncompressed one"][-1]) > 0


def test_a_terminated_run_leaves_nothing_behind(tmp_path):
    argv = command("--sse", BINARY, "--case", "head", "--seconds", "60")
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=env) as run:
        assert any(line.startswith("| Case") for line in run.stdout)
        assert list(tmp_path.iterdir())
        run.terminate()
        assert run.wait() == 128 + signal.SIGTERM
    assert not list(tmp_path.iterdir())


def test_a_missing_temporary_folder_is_not_replaced_by_another(tmp_path):
    env = {**os.environ, "TMPDIR": str(tmp_path / "missing")}
    done = subprocess.run(command("--ringfort", "/bin/true"), capture_output=True, text=True, env=env)
    assert done.returncode == 2 and "set TMPDIR" in done.stderr


@pytest.mark.parametrize(
    "arguments, said",
    [
        (["--ringfort", "/bin/true"], "check that it is the right program"),
        (["--minio", "/bin/true"], "check that it is the right program"),
        (["--endpoint", "127.0.0.1:1"], "must begin with http://"),
        (["--ringfort", "/bin/true", "--idle-seconds", "0"], "--idle-seconds: must be at least 1"),
        (["--ringfort", "/bin/true", "--ringfort", "/bin/false"], "give each its own"),
        (["--ringfort", "/bin/true", "--region", "eu-west-1"], "--region applies only"),
        (["--ringfort", "/bin/true", "--case", "head", "--keys", "200"], "--keys applies only"),
        (["--endpoint", "http://127.0.0.1:0"], "--idle-seconds applies only"),
    ],
)
def test_a_mistake_gets_a_sentence(arguments, said):
    done = subprocess.run(command(*arguments), capture_output=True, text=True)
    assert done.returncode != 0 and said in done.stderr and "Traceback" not in done.stderr


def test_small_requests_succeed_at_a_fixed_rate_during_background_work():
    argv = command()[:4]
    argv[1] = COMPARE.with_name("steady.py")
    done = subprocess.run([*argv, "--ringfort", BINARY, "--seconds", "2", "--objects", "4"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert all(case in done.stdout for case in ("| rebuild | put-4k", "| conversion | get-4k", "Added round trips"))
    assert "requests are missing" not in done.stdout


@pytest.mark.skipif(os.geteuid() != 0 or not os.path.exists("/dev/fuse"), reason="an emulated disk needs root and /dev/fuse")
def test_cold_reads_cost_disk_time_and_the_emulated_disk_goes_away(tmp_path):
    argv = [sys.executable, COMPARE.with_name("disk_time.py"), "--ringfort", BINARY, "--objects", "100", "--large-objects", "0"]
    done = subprocess.run([*argv, "--case", "get-32k"], capture_output=True, text=True, env={**os.environ, "TMPDIR": str(tmp_path)})
    assert done.returncode == 0, done.stderr
    _, case, disk_ms, seeks, *_ = done.stdout.splitlines()[-1].split(" | ")
    assert case == "get-32k" and float(disk_ms) > 0 and float(seeks) > 0
    assert not list(tmp_path.iterdir())
