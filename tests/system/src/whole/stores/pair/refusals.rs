//! The obedient operator of a pair. It follows the typed steps of a refused switch, and does nothing else.
//!
//! Commands run in the real code of `ringfort`, at the site that their step names. If the same refusal comes again and again, the next
//! fallback follows.

use super::ends::End;
use super::manual_steps;
use crate::whole::cluster::Cluster;
use crate::whole::obedient::terminal::{Output, run_at_site};
use crate::whole::tally;
use ringfort_admin_api::failover::Handover;
use ringfort_admin_api::step::{Step, StepSite};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// How long the steps get to take effect.
const PAUSE: Duration = Duration::from_secs(2);

/// The operator, during one switch.
#[derive(Default)]
pub(super) struct Remedies {
    /// How often each refusal has come.
    seen: BTreeMap<String, usize>,
}

pub(super) enum Followed {
    /// The operator has taken these steps, and may try again.
    Steps(Vec<Step>),
    /// Nothing has helped. This command would waive the differences.
    OnlyForceLeft(String),
}

impl Remedies {
    /// `sites`: the leader and the follower.
    #[boxed(?Send)]
    pub(super) async fn follow(
        &mut self,
        cluster: &Cluster,
        sites: [&End; 2],
        refusal: &Handover,
    ) -> Result<Followed, String> {
        let why = refusal.why.as_deref().unwrap_or_default();
        let seen = self.seen.entry(why.to_owned()).or_default();
        // The first remedy gets two tries, because it may only start something.
        let place = seen.saturating_sub(1);
        *seen += 1;
        let mut alternatives = refusal.steps.chunk_by(|_, next| !next.is_fallback);
        let steps = alternatives
            .nth(place)
            .ok_or_else(|| format!("no step is left: {why}"))?;
        for step in steps {
            let end = sites[usize::from(step.site == Some(StepSite::Follower))];
            match &step.command {
                Some(command) if command.contains(" --force") => {
                    return Ok(Followed::OnlyForceLeft(command.clone()));
                }
                Some(command) => {
                    tally::note_step(&Vec::from_iter(command.split(' ').skip(1).take(2)).join(" "));
                    type_in(cluster, end, command).await?;
                }
                None => {
                    tally::note_step("Manual");
                    cluster
                        .world
                        .trace
                        .note("operator", &[], || step.text.clone());
                    manual_steps::carry_out(cluster, sites, &step.text, why).await?;
                }
            }
        }
        sleep(PAUSE).await;
        Ok(Followed::Steps(steps.to_vec()))
    }
}

/// Whether a step may change what clients read at the leader. Sending must not.
pub(super) fn changes_leader(step: &Step) -> bool {
    let only_sends = ["ringfort replication", "ringfort site sync"]
        .iter()
        .any(|it| step.text.contains(it));
    step.site != Some(StepSite::Follower) && (step.command.is_none() || !only_sends)
}

/// Runs a command, which may fail.
#[boxed(?Send)]
pub(super) async fn type_in(cluster: &Cluster, end: &End, command: &str) -> Result<Output, String> {
    let trace = &cluster.world.trace;
    trace.note("operator", &[], || format!("at {}: {command}", end.side));
    let output = run_at_site(cluster, end.admins.next_client().clone(), command).await?;
    let failure = output.failure.as_ref().map(|it| it.message.as_str());
    for line in output.printed.lines().chain(failure) {
        trace.note("operator", &[], || format!("> {line}"));
    }
    Ok(output)
}
