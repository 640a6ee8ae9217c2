"""Whether the replicas of a cluster are the same, as its own comparisons say."""

from .process import wait_until


def all_compared_equal(cluster, nodes, rounds=2, timeout_seconds=300):
    """Until each of the nodes has so often compared all that it holds with the replicas beside it, and found it equal."""
    before = {n.name: cluster.metric(n, "ringfort_sweeps_total") for n in nodes}

    def probe():
        probe.last = {
            n.name: cluster.sums(n, "ringfort_sweeps_total", "ringfort_sweep_differing", "ringfort_sweep_failed") for n in nodes
        }
        are_equal = all(s >= before[k] + rounds and d == 0 and f == 0 for k, (s, d, f) in probe.last.items())
        return are_equal and not any(cluster.metric(n, "ringfort_disk_missing_chunks") for n in nodes)

    probe.last = None
    try:
        wait_until(probe, "replicas that compare equal", timeout_seconds, 0.5)
    except AssertionError as e:
        more = ("sweep_chunks_unnamed", "sweep_rows_mended_total", "sweep_chunks_noted_total", "disk_rows", "disk_chunks", "disk_missing_chunks")
        told = {n.name: {name: cluster.metric(n, f"ringfort_{name}") for name in more} for n in nodes}
        raise AssertionError(f"{e}: sweeps, differing, failed: {probe.last}; {told}") from e
