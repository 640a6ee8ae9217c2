//! Puts what stops a planned switch into words and steps. Pure.

use ringfort_admin_api::failover::{Handover, HandoverOutcome, RoleChange};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::step::{Step, StepSite::Leader, advised};
use std::collections::BTreeSet;

const OBSTACLES_SHOWN: usize = 20;

/// Something that stops a switch until an operator acts.
pub struct Obstacle {
    /// The account whose clients would notice it, if `--force-account` may waive it.
    pub account: Option<String>,
    /// What is wrong.
    pub why: String,
    /// The remedy. Each fallback is a single step.
    pub steps: Vec<Step>,
}

/// Refuses a switch. The remedies of all obstacles come before any fallback, and waiving them comes last.
pub fn refusal(request: &RoleChange, obstacles: &[Obstacle]) -> Handover {
    let (mut reasons, mut steps) = (Vec::new(), Vec::new());
    for obstacle in obstacles.iter().take(OBSTACLES_SHOWN) {
        reasons.push(match &obstacle.account {
            Some(account) => format!("{} (account {account})", obstacle.why),
            None => obstacle.why.clone(),
        });
        steps.retain(|it| !obstacle.steps.contains(it));
        steps.extend_from_slice(&obstacle.steps);
    }
    if obstacles.len() > OBSTACLES_SHOWN {
        reasons.push(format!("and {} more", obstacles.len() - OBSTACLES_SHOWN));
    }
    steps.sort_by_key(|it| it.is_fallback);

    let accounts: Option<BTreeSet<_>> = obstacles.iter().map(|it| it.account.as_ref()).collect();
    if let Some(accounts) = accounts {
        let accounts = request.force_accounts.iter().chain(accounts);
        let flags = accounts.map(|it| format!("--force-account={}", quoted(it)));
        let flags = Vec::from_iter(flags).join(" ");
        let buckets = request.bucket.as_deref().unwrap_or("--all");
        let text = format!("Run `ringfort replication failover {buckets} {flags}`.");
        steps.push(Leader.run(text).only_if("those clients may see the change"));
    }
    Handover {
        outcome: HandoverOutcome::Blocked,
        why: Some(advised(&reasons.join("; "), &steps)),
        steps,
        is_refused: true,
        ..Handover::default()
    }
}
