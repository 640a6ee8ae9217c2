"""`ringfort jobs` shows the background jobs of every process."""

from harness.process import wait_until


def test_jobs_show_progress_errors_and_a_node_that_is_down(own_cluster):
    cluster = own_cluster

    def processes():
        return cluster.admin("jobs")["processes"]

    def job(name):
        return next(it for it in processes()[0]["jobs"] if it["name"] == name)

    everyone = [("node", "up")] * 3 + [("gateway", "up")] * 2
    wait_until(lambda: [(it["role"], it["state"]) for it in processes()] == everyone, "every process", 60)
    assert {"lifecycle", "watch-nodes", "fetch-layout"} <= {it["name"] for it in processes()[-1]["jobs"]}
    cluster.admin("scrub", "--wait")
    assert job("scrub")["progress"]["done"] > 0

    cluster.nodes[2].kill()
    down = processes()[2]
    assert (down["state"], down["jobs"]) == ("unreachable", [])
    wait_until(lambda: job("fetch-layout")["state"] == "failing", "an error of a job", 60)
    assert job("fetch-layout")["last_error"]["message"]
