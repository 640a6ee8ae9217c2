"""The rounds of a seed. Each reads everything at the leader, switches, and reads everything at both sites again."""

import json
import random
import re
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from ..process import wait_until
from . import steps, view, workload
from .judge import Judge
from .objects import LARGE_BYTES
from .plan import FLAGS, SETUPS, Plan
from .requests import Scene, ask, buckets, versions
from .site import Site
from .view import View

REFUSALS_MAX = 16
# The first remedy gets one try, and the fallbacks get two.
SAME_REFUSALS_MAX = 3


class Run:
    def __init__(self, stack: ExitStack, folder: Path, plan: Plan) -> None:
        self.plan, self.judge = plan, Judge()
        self.sites = [Site(stack, folder / name, plan.nodes) for name in ("first", "second")]
        self.scene = Scene(self.sites[0], self.sites[1], random.Random(plan.seed))
        self.counts: Counter[str] = Counter()

    def run(self) -> None:
        for site, encryption in zip(self.sites, self.plan.encryptions, strict=True):
            site.demand("kms create vault")
            if encryption != "none":
                site.restart_with({"default-encryption": encryption})
        workload.furnish(self.scene)
        self.work()
        self.pair()
        for planned in self.plan.rounds:
            self.work()
            for event in filter(None, (planned.incident, planned.ailment)):
                print("==", event)
                getattr(self, event)()
            self.switch()
        panics = [it for site in self.sites for it in site.panics()]
        assert not panics, panics

    def work(self, share: float = 1, weights: workload.Weights = workload.EVERYTHING) -> None:
        count = int(self.plan.steps * share)
        workload.work(self.scene, count, weights)
        self.counts["requests"] += count

    def pair(self) -> None:
        leader, follower = self.sites
        if self.plan.setup == "mirror":
            # Its snapshots then hold what clients erase.
            for site in self.sites:
                site.demand("site schedule --every 10s --keep 100")
        urls = f"http://{follower.line.address} --own-url http://{leader.line.address}"
        consent = f"--peer-admin-endpoint {follower.admin_url} --peer-admin-token-file {follower.data / 'admin-token'}"
        done = leader.cli(f"site create {urls} {consent} --exclude {view.PROBED} {SETUPS[self.plan.setup]}")
        # A follower without a default encryption takes the leader's. One with another reports that.
        clashes = "none" not in self.plan.encryptions and len(set(self.plan.encryptions)) > 1
        assert (done.is_ok, "--default-encryption" in done.text) == (not clashes, clashes), done.text
        self.scene.erased.clear()

    def settle(self) -> bool:
        """Whether the guide's two commands say that everything has arrived."""
        synced, waited = (self.scene.leader.cli(it) for it in ("site sync", "replication show --wait"))
        return synced.is_ok and waited.is_ok

    def set_lines(self, are_up: bool) -> None:
        for site in self.sites:
            site.line.is_up = are_up

    # Incidents

    def outage(self) -> None:
        self.set_lines(False)
        self.work(0.5)
        self.set_lines(True)

    def crash(self) -> None:
        """Clients go on without one of three nodes."""
        site = self.scene.pick(*self.sites)
        victim = self.scene.pick(*site.processes)
        print(f"{site.name} loses {victim.name}")
        victim.kill()
        if victim is not site.gateway or site is self.scene.follower:
            # A snapshot becomes final only with all disks.
            self.work(0.5, workload.EVERYTHING | {workload.snapshot: 0})
        site.start()

    def discard(self) -> None:
        self.promote(discards=True)

    def keep(self) -> None:
        self.promote(discards=False)

    def promote(self, discards: bool) -> None:
        """The guide's "When the leader is lost" and "When it returns". The next switch has to notice the unsent rights by itself."""
        scene, old = self.scene, self.scene.leader
        self.settle()
        self.set_lines(False)
        self.work(0.5)
        self.work(0.5, workload.LABELS)
        self.judge.unsent_buckets |= set(buckets(old.s3)) - set(buckets(scene.follower.s3))
        here, there = self.version_names(old), self.version_names(scene.follower)
        self.judge.kept_copies |= (there - here) & scene.erased
        old.kill()

        scene.swap()
        scene.leader.demand("replication promote --all")
        self.work(0.5)
        scene.leader.cli("site sync")
        before = self.read(scene.leader)
        # A new bucket gets its versioning only with its link.
        unlinked = {it for it in buckets(scene.s3) if "Status" not in before["bucket_versioning", it]}
        before = {it: answer for it, answer in before.items() if it[1] not in unlinked or it[0] in ("bucket", "listed")}
        self.set_lines(True)
        old.start()
        scene.leader.cli("site sync")
        wait_until(lambda: self.has_yielded(old), "an old leader that follows", 30, 0.5)
        discard = f"replication unsent --all --fetch {scene.fresh('unsent')} --discard"
        is_discarded = discards and steps.run(scene, old, discard)
        self.compare("the old leader's return", before, self.read(scene.leader), Judge())
        if discards and not is_discarded:
            # The error says so for a compliance retention that the leader lacks.
            steps.match_compliance(scene)
            is_discarded = steps.run(scene, old, discard)
        if not is_discarded:
            self.keep_unsent(only_locked=discards)
        self.judge.unlisted_markers |= self.markers_that_stay()

    def keep_unsent(self, only_locked: bool) -> None:
        left = json.loads(self.scene.follower.cli("replication unsent --all --json").out)["changes"]
        keys = {(it["bucket"], it["key"]) for it in left}
        locked = {(it["bucket"], it["key"]) for it in left if it["kind"] == "object" and it["bucket"] == "locked"}
        assert not only_locked or keys == locked, f"only a locked object needs --keep, but the discard has left {left}"
        self.judge.kept_keys |= keys
        self.scene.follower.demand("replication unsent --all --keep")

    def has_yielded(self, old: Site) -> bool:
        roles = json.loads(old.cli("replication role --json").out)["roles"]
        return all(it["role"] != "primary" or it["bucket"] in self.judge.unsent_buckets for it in roles)

    def markers_that_stay(self) -> set[tuple[str, ...]]:
        """`replication unsent` skips a marker that hides an erased version, if the new leader has no version of that key."""
        here, there = self.version_names(self.scene.leader), self.version_names(self.scene.follower)
        keys = {it[:2] for it in there & self.scene.erased} - {it[:2] for it in here}
        return {it for it in there if it[:2] in keys}

    def version_names(self, site: Site) -> set[tuple[str, ...]]:
        return {(bucket, it["Key"], it["VersionId"]) for bucket in buckets(site.s3) for it in versions(site.s3, bucket)}

    # Ailments of the follower

    def other_settings(self) -> None:
        offered = [{name: it} for name, values in FLAGS.items() for it in values if it != self.scene.leader.flags[name]]
        self.scene.follower.restart_with(self.scene.pick(*offered))

    def lost_body(self) -> None:
        scene = self.scene
        for bucket in workload.LASTING:
            ask(scene.s3.put_object, Bucket=bucket, Key="large", Body=scene.draws.randbytes(LARGE_BYTES))
        was_settled = self.settle()
        scene.follower.rot(scene.draws)
        scene.follower.cli("verify --objects")
        if not was_settled or scene.draws.random() < 0.5:
            return
        if not self.settle():
            self.repair()
        here, there = self.read(scene.leader), self.read(scene.follower)
        lost = [str(it) for it in view.differences(here, there) if it.question[0] == "get" and isinstance(it.after, str)]
        assert not lost, f"the leader confirms a copy that has lost {lost}"

    def no_room(self) -> None:
        self.scene.leader.cli("site sync")
        self.scene.follower.set_full(True)
        wait_until(lambda: "full" in self.scene.follower.cli("doctor").text, "a follower that knows that it is full", 30, 0.5)
        if self.scene.draws.random() < 0.3:
            self.work(0.5)

    def repair(self) -> None:
        for bucket in buckets(self.scene.s3):
            self.scene.leader.cli(f"replication repair {bucket}")
        wait_until(self.settle, "a confirmed copy after `replication repair`", 15, 2)

    # The switch

    def switch(self) -> None:
        scene = self.scene
        before = self.hand_over()
        scene.swap()
        self.counts["switches"] += 1
        if self.plan.setup == "keeps erased versions":
            self.judge.kept_copies |= scene.erased
        self.compare("the switch", before, self.read(scene.leader) | view.probe(scene.leader), self.judge)
        while scene.given_up:
            # No repair can send it back, so the operator erases it again.
            ask(scene.s3.delete_object, **scene.given_up.pop())
        if not self.settle():
            report = scene.leader.cli("replication show").text
            if self.judge.kept_keys and "keeps its longer or stricter retention" in report:
                self.counts["excused: a kept lock needs consent"] += 1
            else:
                # The guide says so for a kept copy that the new leader wrote itself.
                assert self.judge.kept_copies, f"the way back is not confirmed: {report}"
                self.counts["excused: a kept copy needs a repair"] += 1
                self.repair()
        self.compare("the old leader after the switch", before, self.read(scene.follower), self.judge)
        self.judge.begin_term()

    def hand_over(self) -> View:
        """Follows the steps until the switch works. Returns the old leader's last view."""
        scene, refusals = self.scene, list[str]()
        # This gives new buckets their versioning.
        scene.leader.cli("site sync")
        before = self.read(scene.leader) | view.probe(scene.leader)
        while True:
            done = scene.leader.cli("replication failover --all --json")
            if done.is_ok:
                return before
            refusal = json.loads(done.out or "{}")
            why = re.sub(r"20\d\d-\S+|lag \w+", "", refusal.get("why") or done.text)
            assert refusals.count(why) < SAME_REFUSALS_MAX and len(refusals) < REFUSALS_MAX, f"the steps lead nowhere: {why}"
            if steps.follow(scene, refusal, with_fallbacks=why in refusals):
                before = self.read(scene.leader) | view.probe(scene.leader)
            refusals.append(why)
            self.counts["refusals"] += 1

    def read(self, site: Site) -> View:
        return view.read(site, self.scene.secrets)

    def compare(self, what: str, before: View, after: View, judge: Judge) -> None:
        self.counts["answers compared"] += len(before)
        unexplained = []
        for difference in view.differences(before, after):
            if reason := judge.excuse(difference):
                self.counts[f"excused: {reason}"] += 1
            else:
                unexplained.append(str(difference))
        assert not unexplained, f"{what} shows:\n" + "\n".join(unexplained)
