//! Changes of the layout that an operator asks for. They raise no alarm, and waiting for one succeeds only once it is done.

use super::checker::{POLL_EVERY, has_false_alarm};
use super::holdings::engines;
use super::periods::CLEARS_WITHIN;
use super::stage::Stage;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::network::short;
use crate::whole::settings::DISK_BYTES;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, PostLayoutPlan, WantedChange};
use ringfort_admin_api::message::GetStatus;
use ringfort_admin_api::rewrite::{
    GetRewrites, PostRewrite, RewriteKind, RewriteState, StartRewrite,
};
use ringfort_doctor::moves::{MoveGoal, MoveVerdict};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longer than it takes until a dead node is out, and what can move has moved.
const DRAIN_WATCHED_FOR: Duration = Duration::from_secs(15);

impl Stage<'_> {
    /// Drains a node. Another one may be dead, or the others may have no room.
    pub(super) async fn drain(&mut self) -> Result<(), String> {
        self.write(&[]).await?;
        let drained = self.any_machine();
        let way = self.random.index(4);
        match way {
            0 => {}
            1 => {
                let others = (0..self.machines()).filter(|it| *it != drained);
                others.for_each(|it| self.fill_disk(it, 76));
            }
            _ => {
                let mut dead = self.another_machine(drained);
                while self.decides_alone(dead) {
                    dead = self.another_machine(drained);
                }
                self.stop(dead);
            }
        }
        let node = self.run.cluster.machines[drained].lock().id;
        let changes = [WantedChange::Drain { what: short(node) }];
        let Some(goal) = self.change(&changes).await? else {
            return Ok(());
        };
        let began = Instant::now();
        loop {
            let verdict = self.judge(goal).await?;
            let layout = self.run.cluster.layout();
            let is_member = layout.is_some_and(|it| it.is_holder(node));
            if verdict == MoveVerdict::Done {
                let stats = engines(self.run.cluster, drained)
                    .into_iter()
                    .map(|it| it.stats());
                let held: u64 = stats.map(|it| it.rows + it.chunks).sum();
                return match is_member || held > 0 {
                    true => Err(format!("{} still holds {held} records", short(node))),
                    false => Ok(()),
                };
            }
            let is_hindered = way != 0 || is_member && self.may_need_every_node();
            if is_hindered
                && began.elapsed() > DRAIN_WATCHED_FOR
                && Exemption::NowhereToMove.excuses()
            {
                return Ok(());
            }
            if began.elapsed() > CLEARS_WITHIN {
                return Err(format!("nothing hinders the drain, but it is {verdict:?}"));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Rebalances, converts to another code, or both, while a client writes. Both must end, without any alarm.
    pub(super) async fn reshape(&mut self) -> Result<(), String> {
        let way = self.random.index(3);
        if way != 0 {
            let disk = engines(self.run.cluster, self.any_machine()).pop();
            let disk = disk.ok_or("a node does not run")?.disk_id().to_string();
            let bytes = DISK_BYTES / 4 * self.random.pick(&[1, 12]);
            self.change(&[WantedChange::Weight { disk, bytes }]).await?;
        }
        let code = self.random.pick(&["none", "2+1", "2+2", "3+1"]);
        let converts = way != 1 && self.set_code(code).await;
        if converts {
            sleep(POLL_EVERY).await;
            let body = StartRewrite {
                action: RewriteKind::Relocate,
                bucket: None,
            };
            self.checker.call(PostRewrite { body }).await?;
        }
        let deadline = Instant::now() + CLEARS_WITHIN;
        loop {
            self.write(&[]).await?;
            let report = self.checker.report().await?;
            self.checker.check_twice(&report, has_false_alarm).await?;
            let rewrites = self.checker.call(GetRewrites {}).await?.rewrites;
            let is_converted = rewrites.iter().all(|it| it.state == RewriteState::Done);
            let left = self.judge(MoveGoal::ALL_MOVED).await?;
            if is_converted && left == MoveVerdict::Done {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("the work does not end: {rewrites:?}, {left:?}"));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// A recovery can leave a control set of one node. No change can begin without it.
    fn decides_alone(&self, machine: usize) -> bool {
        let node = self.run.cluster.machines[machine].lock().id;
        let layout = self.run.cluster.layout();
        layout.is_some_and(|it| it.control_ids().0 == [node])
    }

    /// Whether a code spans all nodes, or a storage class may be bound to some.
    fn may_need_every_node(&self) -> bool {
        let layout = self.run.cluster.layout();
        layout.is_some_and(|it| {
            it.live_pools()
                .any(|pool| pool.code.width() >= self.machines())
        }) || self.run.settings.faults.contains(&Fault::Reclassed)
    }

    /// `None` if the change is refused, as one is that would weaken a code.
    async fn change<'a>(
        &self,
        changes: &'a [WantedChange],
    ) -> Result<Option<MoveGoal<'a>>, String> {
        self.note(&format!("{changes:?}"));
        let body = ChangeRequest {
            changes: changes.to_vec(),
            ..ChangeRequest::default()
        };
        match self.checker.call(PostLayoutChange { body }).await {
            Ok(changed) => Ok(Some(MoveGoal {
                changes,
                version: changed.version,
                nodes_out: &[],
            })),
            Err(_) if self.may_need_every_node() && Exemption::NowhereToMove.excuses() => Ok(None),
            Err(why) => Err(why),
        }
    }

    /// One look of `layout apply --wait`.
    async fn judge(&self, goal: MoveGoal<'_>) -> Result<MoveVerdict, String> {
        let body = ChangeRequest::default();
        let plan = self.checker.call(PostLayoutPlan { body }).await?;
        let verdict = goal.judge(&plan, &self.checker.call(GetStatus {}).await?);
        self.note(&format!("{verdict:?}"));
        Ok(verdict)
    }
}
