//! An operator who sees only what Ringfort prints, does all of it, and always consents.
//!
//! Advice is a list of alternatives, each of which begins at a fallback. The operator carries out the first that is possible, and
//! runs `doctor` again. If that prints the same alternative for long, it has not helped, and the next one follows.

mod hardware;
pub(super) mod terminal;

use super::cluster::Cluster;
use super::promise::Promise;
use super::tally;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_admin_api::recovery::RecoveryPlan;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::time::Duration;
use terminal::Output;
use tokio::time::{Instant, sleep};

/// In the error about a wait that outlasts its stated time.
pub(super) const OVERDUE: &str = "a wait is overdue";

/// Between two runs of `doctor`, and after the start of a process.
const PAUSE: Duration = Duration::from_secs(2);
/// How long an alternative gets to help, unless it states a time.
const PATIENCE: Duration = Duration::from_secs(8);
const HEALS_WITHIN: Duration = Duration::from_secs(300);
/// The cluster may change between a report and its command, but not again and again.
const REFUSALS_MAX: usize = 4;
/// Other claims concern key files and other stores, which have their own checkers.
const CLAIMS: [ClaimKind; 5] = [
    ClaimKind::Serving,
    ClaimKind::Readable,
    ClaimKind::Redundant,
    ClaimKind::Jobs,
    ClaimKind::Cluster,
];

/// The operator. Every error says in words how the advice has failed.
pub struct Obedient<'a> {
    /// The steps that it has carried out, apart from waits and inspections.
    pub done: Vec<Step>,
    /// The previews of the recoveries that it has confirmed.
    pub previews: Vec<RecoveryPlan>,
    /// What `damage accept` has printed.
    pub accepted: String,
    cluster: &'a Cluster,
    /// The alternatives that it has tried, each with the time by which it should have helped.
    tried: BTreeMap<String, Instant>,
    /// The stated end of each wait that is still printed.
    waits: BTreeMap<String, Instant>,
    /// The last alternative, if it ran a command and then stated a wait, and the end of that wait.
    wait_after_command: Option<(String, Instant)>,
    refused: Vec<String>,
}

/// What has come of an alternative, or of a step.
enum Attempt {
    Done,
    /// It cannot be done. A node that does not start may have printed these steps.
    Impossible(Vec<Step>),
    /// A command has failed, and has printed these steps.
    Refused(Vec<Step>),
}

impl<'a> Obedient<'a> {
    /// Does nothing yet.
    #[must_use]
    pub fn new(cluster: &'a Cluster) -> Self {
        Self {
            done: Vec::new(),
            previews: Vec::new(),
            accepted: String::new(),
            cluster,
            tried: BTreeMap::new(),
            waits: BTreeMap::new(),
            wait_after_command: None,
            refused: Vec::new(),
        }
    }

    /// Runs a command that needs only the admin API, and returns what it has printed.
    #[boxed(?Send)]
    pub async fn run(&mut self, command: &str) -> Result<String, String> {
        let output = self.execute(command).await?;
        match output.failure {
            None => Ok(output.printed),
            Some(failure) => Err(format!("`{command}`: {failure}\n{}", output.printed)),
        }
    }

    /// Runs `doctor`.
    #[boxed(?Send)]
    pub async fn doctor(&self) -> Result<Diagnosis, String> {
        let output = terminal::run(self.cluster, "ringfort doctor --json", 0).await?;
        let report = serde_json::from_str(&output.printed);
        report.map_err(|why| format!("`doctor` prints no report ({why}): {:?}", output.failure))
    }

    /// Follows `doctor` until it finds no problem with the cluster or its objects.
    pub async fn heal(&mut self) -> Result<(), String> {
        self.solve(&[]).await
    }

    /// The same for only these problems, if any are named.
    #[boxed(?Send)]
    pub async fn solve(&mut self, codes: &[FindingCode]) -> Result<(), String> {
        let deadline = Instant::now() + HEALS_WITHIN;
        while let Some(left) = self.obey(codes).await? {
            if Instant::now() > deadline {
                return Err(format!(
                    "the advice does not end {}: {} {}",
                    left.code, left.what, left.remedy
                ));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Runs `doctor` once, and acts on the first problem that asks for more than patience. Returns the worst problem.
    #[boxed(?Send)]
    pub(super) async fn obey(&mut self, codes: &[FindingCode]) -> Result<Option<Finding>, String> {
        let asked_at = Instant::now();
        let mut problems = self.doctor().await?.findings;
        problems.retain(|it| it.is_problem && is_among(it, codes));
        self.check_waits(&problems, asked_at)?;
        for problem in &problems {
            self.note(&format!("reads {}: {}", problem.code, problem.what));
            if self.follow(&problem.steps).await? {
                break;
            }
        }
        Ok(problems.into_iter().next())
    }

    fn check_waits(&mut self, problems: &[Finding], asked_at: Instant) -> Result<(), String> {
        let earlier = std::mem::take(&mut self.waits);
        for problem in problems {
            let first = problem
                .steps
                .iter()
                .find(|it| it.action != StepAction::Inspect);
            let Some(within) = first.and_then(stated_time) else {
                continue;
            };
            Promise::WaitsEnd.checked();
            let name = format!("{} {}, {within:?}", problem.code, problem.about);
            let end = earlier
                .get(&name)
                .copied()
                .unwrap_or(Instant::now() + within);
            if asked_at > end {
                return Err(format!(
                    "{OVERDUE} ({name}): {} {}",
                    problem.what, problem.remedy
                ));
            }
            self.waits.insert(name, end);
        }

        // The wait after a command is over once `doctor` no longer asks for that command.
        if let Some((name, end)) = self.wait_after_command.take() {
            Promise::WaitsEnd.checked();
            let asks_again = |it: &&Finding| alternatives(&it.steps).any(|it| name_of(it) == name);
            if let Some(problem) = problems.iter().find(asks_again) {
                if asked_at > end {
                    return Err(format!("{OVERDUE} (after {name}): {}", problem.remedy));
                }
                self.wait_after_command = Some((name, end));
            }
        }
        Ok(())
    }

    /// Returns whether it has done anything.
    #[boxed(?Send)]
    async fn follow(&mut self, steps: &[Step]) -> Result<bool, String> {
        for alternative in alternatives(steps) {
            if is_wait(&alternative[0]) {
                self.note(&alternative[0].text);
                tally::note_step("Wait");
                return Ok(false);
            }
            let name = name_of(alternative);
            match self.tried.get(&name) {
                Some(helps_by) if Instant::now() < *helps_by => return Ok(false),
                Some(_) => continue,
                None => {}
            }
            match self.carry_out(alternative).await? {
                Attempt::Done => {
                    let patience = alternative.iter().find_map(stated_time).unwrap_or(PATIENCE);
                    self.wait_after_command = stated_time_after_command(alternative)
                        .map(|within| (name.clone(), Instant::now() + within));
                    self.tried.insert(name, Instant::now() + patience);
                    return Ok(true);
                }
                Attempt::Impossible(advice) => {
                    self.tried.insert(name, Instant::now());
                    tally::note_step("(impossible)");
                    if self.follow(&advice).await? {
                        return Ok(true);
                    }
                }
                Attempt::Refused(advice) => {
                    tally::note_step("(refused)");
                    sleep(PAUSE).await;
                    return self.follow(&advice).await.map(|_| true);
                }
            }
        }
        // Nothing has helped, so the next look begins again.
        for alternative in alternatives(steps) {
            self.tried.remove(&name_of(alternative));
        }
        Ok(false)
    }

    /// Takes the steps up to the first wait.
    async fn carry_out(&mut self, steps: &[Step]) -> Result<Attempt, String> {
        for (at, step) in steps.iter().enumerate().take_while(|(_, it)| !is_wait(it)) {
            self.note(&step.text);
            let attempt = match (
                hardware::carry_out(self.cluster, step, steps.get(at + 1)),
                &step.command,
            ) {
                (Some(Ok(())), _) => {
                    sleep(PAUSE).await;
                    Attempt::Done
                }
                (Some(Err(why)), _) => {
                    self.note(&format!("cannot: {why}"));
                    Attempt::Impossible(hardware::take_start_advice(self.cluster, step))
                }
                (None, Some(command)) => self.type_in(command, &step.action).await?,
                (None, None) => Attempt::Impossible(Vec::new()),
            };
            if !matches!(attempt, Attempt::Done) {
                return Ok(attempt);
            }
            tally::note_step(
                format!("{:?}", step.action)
                    .split(' ')
                    .next()
                    .unwrap_or_default(),
            );
            if step.action != StepAction::Inspect {
                self.waits.clear();
                self.done.push(step.clone());
            }
        }
        Ok(Attempt::Done)
    }

    async fn type_in(&mut self, command: &str, action: &StepAction) -> Result<Attempt, String> {
        terminal::parse(command)?;
        if !terminal::can_run(command) {
            return Ok(match action {
                StepAction::Inspect => Attempt::Done,
                _ => Attempt::Impossible(Vec::new()),
            });
        }
        let output = self.execute(command).await?;
        let Some(failure) = output.failure else {
            return Ok(Attempt::Done);
        };
        self.refused.push(command.to_owned());
        if self.refused.iter().filter(|it| *it == command).count() > REFUSALS_MAX {
            return Err(format!(
                "`{command}` is printed, but keeps failing: {failure}\n{}",
                output.printed
            ));
        }
        Ok(Attempt::Refused(failure.steps))
    }

    async fn execute(&mut self, command: &str) -> Result<Output, String> {
        let mut output = terminal::run(self.cluster, command, self.refused.len()).await?;
        let failure = output.failure.as_ref().map(|it| it.message.as_str());
        for line in output.printed.lines().chain(failure) {
            self.note(&format!("> {line}"));
        }
        self.previews.extend(output.confirmed.take());
        if command.starts_with("ringfort damage accept") && output.failure.is_none() {
            self.accepted += &output.printed;
        }
        Ok(output)
    }

    fn note(&self, what: &str) {
        self.cluster
            .world
            .trace
            .note("operator", &[], || what.to_owned());
    }
}

/// Without `codes`, only causes count, because `doctor` prints no steps for their consequences. A key without an export does
/// not count either: any store has one as soon as it encrypts an object, and the health checker follows that advice.
fn is_among(finding: &Finding, codes: &[FindingCode]) -> bool {
    match codes {
        [] if finding.code == FindingCode::KmsKeyNotExported => false,
        [] => finding.caused_by.is_none() && finding.claim.is_none_or(|it| CLAIMS.contains(&it)),
        _ => codes.iter().any(|it| finding.code == *it),
    }
}

fn alternatives(steps: &[Step]) -> impl Iterator<Item = &[Step]> {
    steps.chunk_by(|_, next| !next.is_fallback)
}

/// A restart may not help, but an accepted change or recovery must show its effect in time.
fn stated_time_after_command(steps: &[Step]) -> Option<Duration> {
    let at = steps.iter().position(is_wait)?;
    let is_command = |it: &Step| matches!(it.action, StepAction::Change | StepAction::Recover);
    stated_time(&steps[at]).filter(|_| steps[..at].iter().any(is_command))
}

fn is_wait(step: &Step) -> bool {
    matches!(step.action, StepAction::Wait { .. })
}

fn stated_time(step: &Step) -> Option<Duration> {
    match step.action {
        StepAction::Wait { within_s } => within_s.map(Duration::from_secs),
        _ => None,
    }
}

/// Identifies an alternative, although its text may differ from report to report.
fn name_of(steps: &[Step]) -> String {
    let steps = steps.iter().take_while(|it| !is_wait(it));
    format!(
        "{:?}",
        Vec::from_iter(steps.map(|it| (&it.action, &it.command, hardware::offers_larger_disk(it))))
    )
}
