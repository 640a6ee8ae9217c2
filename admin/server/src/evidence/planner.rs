//! Runs the planner off the threads that serve requests, one plan at a time. A large layout can take longer than a status may.

use parking_lot::Mutex;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::Step;
use ringfort_doctor::planner::{fingerprint, plan, still_planning};
use ringfort_wire::blocking::spawn_blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// For how long a finished plan can stand in for one that is late.
const AGE_MAX: Duration = Duration::from_secs(120);

/// Plans the steps back to health for one process. Cheap to clone.
#[derive(Clone, Default)]
pub struct Planner {
    /// Locked while a plan runs, even if nobody waits for it any more.
    turn: Arc<tokio::sync::Mutex<()>>,
    last: Arc<Mutex<Option<Finished>>>,
}

struct Finished {
    at: Instant,
    faults: u64,
    steps: Vec<Step>,
}

impl Planner {
    /// Returns a new plan if that is ready in time, or else a recent one for the same faults.
    pub(crate) async fn steps(&self, status: &ClusterStatus, within: Duration) -> Vec<Step> {
        let faults = fingerprint(status);
        let new = timeout(within, self.run(status, faults)).await;
        new.unwrap_or_else(|_| self.recent(faults, AGE_MAX))
            .unwrap_or_else(|| vec![still_planning()])
    }

    async fn run(&self, status: &ClusterStatus, faults: u64) -> Option<Vec<Step>> {
        let asked_at = Instant::now();
        let turn = Arc::clone(&self.turn).lock_owned().await;
        // Requests that overlap share a plan.
        if let Some(steps) = self.recent(faults, asked_at.elapsed()) {
            return Some(steps);
        }

        let status = Box::new(status.clone());
        let last = Arc::clone(&self.last);
        let work = spawn_blocking(move || {
            let steps = plan(&status);
            *last.lock() = Some(Finished {
                at: Instant::now(),
                faults,
                steps: steps.clone(),
            });
            drop(turn);
            steps
        });
        work.await
            .inspect_err(|error| tracing::error!(%error, "cannot plan the steps back to health"))
            .ok()
    }

    fn recent(&self, faults: u64, age: Duration) -> Option<Vec<Step>> {
        let last = self.last.lock();
        let last = last.as_ref()?;
        (last.faults == faults && last.at.elapsed() < age).then(|| last.steps.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::message::NodeState;

    #[tokio::test(start_paused = true)]
    async fn a_slow_plan_leaves_only_recent_steps_for_the_same_faults() {
        let within = Duration::from_secs(1);
        let planner = Planner::default();
        let mut status = ClusterStatus::default();
        status.nodes.push(NodeState::default());
        assert!(planner.steps(&status, within).await.is_empty());

        let slow_plan = planner.turn.lock().await;
        assert!(planner.steps(&status, within).await.is_empty());
        status.nodes[0].is_reachable = true;
        assert_eq!(planner.steps(&status, within).await, [still_planning()]);
        status.nodes[0].is_reachable = false;
        assert_eq!(planner.steps(&status, AGE_MAX).await, [still_planning()]);

        drop(slow_plan);
        assert!(planner.steps(&status, within).await.is_empty());
    }
}
