//! `ringfort unsafe-recover`: permanently gives up what is lost, when no majority is left to continue.
//!
//! It says first what may be lost, and does nothing without a typed phrase or the cluster's id.

use crate::failure::Failure;
use crate::remote::{AdminArgs, moment, print_json};
use clap::Args;
use ringfort_admin::recovery::{
    RecoveryDone, RecoveryEntry, RecoveryHistory, RecoveryPlan, RecoveryRequest, SurvivorCount,
};
use ringfort_admin_server::Recover;
use ringfort_catalog::Catalog;
use ringfort_control::recover::{Outlook, Recoverer, Wanted};
use ringfort_control::recovery::RecoveryStore;
use ringfort_ring::id::{NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::recover::Fate;
use ringfort_wire::blocking::wait_in_place;
use ringfort_wire::message::RecoveryAccount;
use ringfort_wire::transport::BoxFuture;
use std::collections::BTreeMap;
use std::io::{BufRead, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// What is given up; nothing, where everybody is there and the control set still cannot decide. Ask a storage node that is
/// left (--admin-endpoint is its --admin-listen).
#[derive(Args)]
pub(crate) struct RecoverArgs {
    /// A node with its disks, or a disk, that is lost for good (repeatable); none if only the control set or a storage class is stuck
    #[arg(long, value_name = "NODE|DISK")]
    give_up: Vec<String>,
    /// The new control set, if the old one has lost its majority: 1, 3 or 5 nodes, separated by commas [default: as many
    /// as before, if enough are left]
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    control: Vec<String>,
    /// Replace a recovery that was started and can no longer be finished
    #[arg(long)]
    abandon: bool,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Confirm with the cluster's id instead of answering the prompt
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    /// List earlier recoveries, and do nothing else
    #[arg(long, conflicts_with_all = ["give_up", "confirm", "dry_run"])]
    history: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: RecoverArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    if args.history {
        let history = client.recoveries().await.map_err(Failure::failed)?;
        match args.admin.json {
            true => print_json(&history)?,
            false => print_history(&history),
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut wanted = RecoveryRequest {
        give_up: args.give_up.clone(),
        control: args.control.clone(),
        abandon: args.abandon,
        confirm: args.confirm.clone(),
    };
    if args.confirm.is_none() || args.dry_run {
        let plan = client
            .plan_recovery(&wanted)
            .await
            .map_err(Failure::failed)?;
        match args.admin.json {
            true => print_json(&plan)?,
            false => print_plan(&plan),
        }
        if args.dry_run || plan.is_done {
            return Ok(ExitCode::SUCCESS);
        }
        if !plan.obstacles.is_empty() {
            return Err(Failure::failed(
                "nothing was done: solve the problems above first",
            ));
        }
        if args.admin.json || !std::io::stdin().is_terminal() {
            return Err(Failure::usage(
                "nothing was done, because this run cannot prompt: read the above, then confirm with --confirm and the \
                 cluster's id",
            ));
        }
        if !is_agreed(&plan)? {
            anstream::println!("nothing was done");
            return Ok(ExitCode::SUCCESS);
        }
        wanted.confirm = Some(plan.cluster_id);
    }
    let done = client.recover(&wanted).await.map_err(Failure::failed)?;
    match args.admin.json {
        true => print_json(&done)?,
        false => print_done(&done),
    }
    Ok(ExitCode::SUCCESS)
}

fn phrase(plan: &RecoveryPlan) -> String {
    match plan.given_up.is_empty() {
        true => "begin a new era".to_owned(),
        false => format!("give up {}", plan.given_up.join(" ")),
    }
}

fn is_agreed(plan: &RecoveryPlan) -> Result<bool, Failure> {
    let phrase = phrase(plan);
    anstream::print!("\nTo continue, type `{phrase}`: ");
    std::io::stdout().flush().map_err(Failure::failed)?;
    let mut answer = String::new();
    let mut input = std::io::stdin().lock();
    input.read_line(&mut answer).map_err(Failure::failed)?;
    Ok(answer.trim() == phrase)
}

fn print_plan(plan: &RecoveryPlan) {
    if plan.is_done {
        anstream::println!(
            "{} already given up: nothing is left to do",
            plan.given_up.join(", ")
        );
        return;
    }
    for line in warnings(plan) {
        anstream::println!("{line}");
    }
}

/// What an operator has to know first, line by line.
fn warnings(plan: &RecoveryPlan) -> Vec<String> {
    let given_up = match plan.given_up.is_empty() {
        true => "nothing".to_owned(),
        false => plan.given_up.join(", "),
    };
    let mut lines = vec![
        format!(
            "Cluster {}: to be given up for good: {given_up}",
            plan.cluster_id
        ),
        format!(
            "Era {} begins with layout version {}.",
            plan.era, plan.version
        ),
    ];
    lines.push(match plan.is_by_control {
        true => "The control set has a majority and decides.".to_owned(),
        false => format!(
            "The control set can no longer decide. It is replaced by {}",
            plan.control.join(", ")
        ),
    });
    if plan.resumes {
        lines.push("This finishes a recovery that was started before.".to_owned());
    }
    lines.push(format!(
        "Of {} partitions, {} have a majority left and lose nothing{}.",
        plan.partitions,
        plan.untouched + plan.turned_back,
        if plan.turned_back > 0 {
            " (some moves are undone)"
        } else {
            ""
        }
    ));
    for count in &plan.survivors {
        lines.push(format!(
            "{} partitions have {} of {} replicas left, and continue with what these have.",
            count.partitions, count.left, count.of
        ));
    }
    if plan.newcomers > 0 {
        lines.push(format!(
            "{} partitions were moving, and only replicas that were still copying are left: what they had not copied yet is \
             LOST, possibly everything.",
            plan.newcomers
        ));
    }
    if !plan.empty.is_empty() {
        let first: Vec<String> = plan.empty.iter().take(20).map(u32::to_string).collect();
        let more = if plan.empty.len() > 20 { ", …" } else { "" };
        lines.push(format!(
            "{} partitions have no replica left and start EMPTY: {}{more}",
            plan.empty.len(),
            first.join(", ")
        ));
    }
    lines.push(format!("Buckets and access keys: {}.", plan.system));
    for class in &plan.classes {
        lines.push(format!(
            "Objects of the class {class} whose data is LOST stay listed, but can never be read: overwrite or delete them."
        ));
    }
    let loses = !plan.survivors.is_empty() || plan.newcomers > 0 || !plan.empty.is_empty();
    if loses && !plan.are_keys_kept {
        lines.push("In the partitions without a majority:".to_owned());
        lines.push(
            "  - acknowledged writes that the remaining replicas missed are LOST;".to_owned(),
        );
        lines.push(
            "  - so are retentions and legal holds that they missed; those that they know stay in force;"
                .to_owned(),
        );
        lines.push(
            "  - a write that was answered with 5xx may turn out differently from what a client has already seen;"
                .to_owned(),
        );
        lines
            .push("  - deleted objects, removed buckets and access keys may come back;".to_owned());
        lines.push(
            "  - some objects may have lost a part of their data: reading them fails.".to_owned(),
        );
    }
    lines.push(
        "Nodes and disks that are given up never vote again, even if they come back. Gateways that are cut off together \
         with them may still answer clients: stop these gateways."
            .to_owned(),
    );
    if !plan.silent.is_empty() {
        lines.push(format!(
            "Remaining nodes that do not answer: {}",
            plan.silent.join(", ")
        ));
    }
    for obstacle in &plan.obstacles {
        lines.push(format!("Problem: {obstacle}"));
    }
    lines
}

fn print_done(done: &RecoveryDone) {
    anstream::println!(
        "era {} has begun with layout version {}: {}",
        done.account.era,
        done.account.version,
        done.account.what
    );
    anstream::println!("informed: {}", done.told.join(", "));
    if !done.untold.is_empty() {
        anstream::println!(
            "not informed yet, because they do not answer: {}",
            done.untold.join(", ")
        );
    }
    anstream::println!("missing replicas are being rebuilt: see `ringfort status`");
}

fn print_history(history: &RecoveryHistory) {
    if history.recoveries.is_empty() {
        anstream::println!("this node knows of no recovery");
    }
    for entry in &history.recoveries {
        anstream::println!(
            "{}  era {}  version {}  {}",
            moment(entry.at_ms),
            entry.era,
            entry.version,
            entry.what
        );
    }
}

/// Carries out recoveries for a storage node's admin API.
pub(crate) struct AtNode {
    pub(crate) recoverer: Arc<Recoverer>,
    pub(crate) catalog: Catalog,
    pub(crate) store: Arc<RecoveryStore>,
}

impl Recover for AtNode {
    fn plan(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>> {
        let recoverer = Arc::clone(&self.recoverer);
        Box::pin(async move {
            let resolved = resolve(&recoverer, &wanted)?;
            let outlook = recoverer.look(&resolved).await?;
            Ok(plan_of(&outlook, &wanted))
        })
    }

    fn carry_out(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>> {
        let (recoverer, catalog) = (Arc::clone(&self.recoverer), self.catalog.clone());
        Box::pin(async move {
            let resolved = resolve(&recoverer, &wanted)?;
            let done = recoverer.carry_out(&resolved).await?;
            tokio::spawn(overtake_generations(catalog));
            let layout = recoverer
                .layouts
                .current()
                .ok_or("the cluster has no layout yet")?;
            let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(&layout, *node)).collect();
            Ok(RecoveryDone {
                account: entry(&done.account),
                told: names(&done.told),
                untold: names(&done.untold),
            })
        })
    }

    fn history(&self) -> RecoveryHistory {
        RecoveryHistory {
            recoveries: wait_in_place(|| self.store.accounts())
                .iter()
                .map(entry)
                .collect(),
        }
    }

    fn cluster_id(&self) -> String {
        self.recoverer.layouts.cluster().to_string()
    }
}

/// Moves every bucket's rules past what nodes may hold of them, once there is a quorum of everything. The same command again
/// does it again, should this process end before.
async fn overtake_generations(catalog: Catalog) {
    const AGAIN_AFTER: Duration = Duration::from_secs(2);
    const TRIES_MAX: u32 = 300;
    for _ in 0..TRIES_MAX {
        match catalog.overtake_generations().await {
            Ok(buckets) => {
                tracing::info!(
                    buckets,
                    "raised the generations of all buckets after the recovery"
                );
                return;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot raise the generations of all buckets yet")
            }
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
    tracing::error!(
        "cannot raise the generations of all buckets after the recovery: run the same `ringfort unsafe-recover` again, or \
         requests may get 503"
    );
}

fn resolve(recoverer: &Recoverer, wanted: &RecoveryRequest) -> Result<Wanted, String> {
    let layout = recoverer
        .layouts
        .current()
        .ok_or("the cluster has no layout yet: there is nothing to give up")?;
    let (nodes, disks, control) = wanted.resolve(&layout)?;
    Ok(Wanted {
        nodes: nodes.into_iter().collect(),
        disks: disks.into_iter().collect(),
        control,
        abandons: wanted.abandon,
    })
}

fn entry(account: &RecoveryAccount) -> RecoveryEntry {
    RecoveryEntry {
        era: account.era,
        version: account.version,
        at_ms: account.at_ms,
        what: account.what.clone(),
    }
}

fn name(layout: &Layout, node: NodeId) -> String {
    let entry = layout.node(node);
    entry.map_or_else(|| node.to_string(), |(_, entry)| entry.name.clone())
}

fn plan_of(outlook: &Outlook, wanted: &RecoveryRequest) -> RecoveryPlan {
    let (base, next) = (&outlook.base, &outlook.recovery.layout);
    let fates = &outlook.recovery.fates;
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(base, *node)).collect();
    let count = |wanted: Fate| fates.iter().filter(|fate| **fate == wanted).count() as u64;
    let mut survivors: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    let (mut newcomers, mut empty) = (0, Vec::new());
    for ((number, row), fate) in (0_u32..).zip(&base.rows).zip(fates) {
        match fate {
            Fate::Survivors(left) => {
                *survivors
                    .entry((*left as u64, row.deciders().len() as u64))
                    .or_default() += 1;
            }
            Fate::Newcomers(_) => newcomers += 1,
            Fate::Empty => empty.push(number),
            Fate::Untouched | Fate::TurnedBack => {}
        }
    }
    let short = (0..).map(PartitionId).zip(fates);
    let short = short.filter(|(_, fate)| !matches!(fate, Fate::Untouched | Fate::TurnedBack));
    // `None` stands for the standard partitions.
    let mut pools: Vec<_> = short.map(|(at, _)| Some(base.class_of(at)?.name)).collect();
    pools.dedup();
    RecoveryPlan {
        classes: pools.iter().flatten().map(ToString::to_string).collect(),
        are_keys_kept: !pools.contains(&None),
        cluster_id: base.cluster.to_string(),
        era: next.era.0,
        version: next.version,
        given_up: wanted.give_up.clone(),
        is_by_control: outlook.is_by_control,
        control: names(&next.control_ids().0),
        partitions: base.rows.len() as u64,
        untouched: count(Fate::Untouched),
        turned_back: count(Fate::TurnedBack),
        survivors: survivors
            .into_iter()
            .map(|((left, of), partitions)| SurvivorCount {
                left,
                of,
                partitions,
            })
            .collect(),
        newcomers,
        empty,
        system: system_fate(base, fates),
        silent: names(&outlook.silent),
        obstacles: outlook.obstacles.clone(),
        resumes: outlook.resumes,
        is_done: outlook.is_done,
    }
}

/// What becomes of the system bucket: without it there are no buckets and no keys.
fn system_fate(base: &Layout, fates: &[Fate]) -> String {
    let PartitionId(number) = partition_of_shard(
        [0; 16],
        ringfort_ring::id::Shard(0),
        base.standard_partitions(),
    );
    let fate = usize::try_from(number).ok().and_then(|at| fates.get(at));
    match fate {
        Some(Fate::Untouched | Fate::TurnedBack) => "all are kept".to_owned(),
        Some(Fate::Survivors(_)) => {
            "kept as the remaining replicas have them; the newest changes may be lost".to_owned()
        }
        Some(Fate::Newcomers(_)) => {
            "only what had been copied is left, and much may be LOST: check them, and restore them from a backup (`ringfort \
             backup restore`)"
                .to_owned()
        }
        Some(Fate::Empty) | None => {
            "ALL LOST: restore them from a backup (`ringfort backup restore`) afterwards".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_lost_is_said_only_where_something_may_be() {
        let mut plan = RecoveryPlan {
            given_up: vec!["n1".to_owned(), "n2".to_owned()],
            partitions: 9,
            untouched: 9,
            is_by_control: true,
            ..RecoveryPlan::default()
        };
        let text = |plan: &RecoveryPlan| warnings(plan).join("\n");
        assert!(!text(&plan).contains("LOST"));
        plan.untouched = 6;
        plan.survivors.push(SurvivorCount {
            left: 1,
            of: 3,
            partitions: 2,
        });
        plan.empty.push(7);
        let said = text(&plan);
        for word in [
            "LOST",
            "1 of 3 replicas",
            "EMPTY: 7",
            "come back",
            "differently",
        ] {
            assert!(said.contains(word), "{word}: {said}");
        }
        assert_eq!(phrase(&plan), "give up n1 n2");
    }
}
