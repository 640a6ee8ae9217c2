//! Changes of the layout that an operator asks for. They raise no alarm, and waiting for one succeeds only once it is done.

use super::checker::{POLL_EVERY, has_false_alarm, summary};
use super::holdings::engine;
use super::periods::CLEARS_WITHIN;
use super::stage::Stage;
use crate::whole::network::short;
use crate::whole::settings::DISK_BYTES;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, PostLayoutPlan, WantedChange};
use ringfort_admin_api::layout::LayoutPlan;
use ringfort_admin_api::rewrite::{
    GetRewrites, PostRewrite, RewriteKind, RewriteState, StartRewrite,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longer than it takes until a dead node is out, and what can move has moved.
const DRAIN_WATCHED_FOR: Duration = Duration::from_secs(15);

impl Stage<'_> {
    /// Drains a node. Another one may be dead, or the others may have no room.
    pub(super) async fn drain(&mut self) -> Result<(), String> {
        self.write(&[]).await?;
        let drained = self.any_machine();
        match self.random.index(4) {
            0 => {}
            1 => {
                let others = (0..self.machines()).filter(|it| *it != drained);
                others.for_each(|it| self.fill_disk(it));
            }
            _ => {
                let dead = self.another_machine(drained);
                self.stop(dead);
            }
        }
        let node = self.run.cluster.machines[drained].lock().id;
        let what = short(node);
        if !self.change(WantedChange::Drain { what }).await {
            return Ok(());
        }
        let deadline = Instant::now() + DRAIN_WATCHED_FOR;
        while Instant::now() < deadline {
            if is_done(&self.what_is_left().await?) {
                return match self
                    .run
                    .cluster
                    .layout()
                    .is_some_and(|it| it.is_holder(node))
                {
                    true => Err(format!("{} still holds partitions", short(node))),
                    false => Ok(()),
                };
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    /// Rebalances, converts to another code, or both, while a client writes. Both must end, without any alarm.
    pub(super) async fn reshape(&mut self) -> Result<(), String> {
        let way = self.random.index(3);
        if way != 0 {
            let disk = engine(self.run.cluster, self.any_machine());
            let disk = disk.ok_or("a node does not run")?.disk_id().to_string();
            let bytes = DISK_BYTES / 4 * self.random.pick(&[1, 12]);
            self.change(WantedChange::Weight { disk, bytes }).await;
        }
        let code = self.random.pick(&["none", "2+1", "2+2", "3+1"]);
        if way != 1 && self.set_code(code).await {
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
            if has_false_alarm(&report) {
                return Err(summary(&report));
            }
            let rewrites = self.checker.call(GetRewrites {}).await?.rewrites;
            let is_converted = rewrites.iter().all(|it| it.state == RewriteState::Done);
            let left = self.what_is_left().await?;
            if is_converted && is_done(&left) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("the work does not end: {rewrites:?}, {left:?}"));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Returns whether the change was made. One that would weaken a code is refused.
    async fn change(&self, change: WantedChange) -> bool {
        self.note(&format!("{change:?}"));
        let body = ChangeRequest {
            changes: vec![change],
            node_bytes_per_s: None,
        };
        let changed = self.checker.call(PostLayoutChange { body }).await;
        changed.inspect_err(|why| self.note(why)).is_ok()
    }

    async fn what_is_left(&self) -> Result<LayoutPlan, String> {
        let body = ChangeRequest::default();
        self.checker.call(PostLayoutPlan { body }).await
    }
}

/// Whether `layout apply --wait` exits with 0.
fn is_done(left: &LayoutPlan) -> bool {
    left.replicas == 0 && left.replicas_without_room == 0
}
