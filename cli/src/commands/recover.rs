//! `ringfort unsafe-recover`: permanently gives up what is lost, when no majority is left to continue.
//!
//! It says first what may be lost, and does nothing without a typed phrase or the cluster's id.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{can_prompt, moment, printable, prompt};
use crate::commands::preview::{print_bound_command, print_effect};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::recovery::{
    GetRecoveries, PostRecovery, PostRecoveryPlan, RecoveryDone, RecoveryHistory, RecoveryPlan,
    RecoveryRequest, RestoreReport,
};

/// What is given up; nothing, where everybody is there and the control set still cannot decide. Ask a storage node that is
/// left (--admin-endpoint is its --admin-listen).
#[derive(Args)]
pub(crate) struct RecoverArgs {
    /// A node with its disks, or a disk, that is lost for good (repeatable); none if disks are only damaged, or the control set or a storage class is stuck
    #[arg(long, value_name = "NODE|DISK")]
    give_up: Vec<String>,
    /// The new control set, if the old one has lost its majority: 1, 3 or 5 nodes, separated by commas [default: as many
    /// as before, if enough are left]
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    control: Vec<String>,
    /// Replace a recovery that was started and can no longer be finished
    #[arg(long)]
    abandon: bool,
    /// Merge the copies that `cluster restore` has prepared. Afterwards, list what was perhaps deleted
    #[arg(long, conflicts_with = "history")]
    restored: bool,
    /// Has no effect: a restore always raises a store from below feature level 6
    #[arg(long, requires = "restored")]
    raise_level: bool,
    /// Make an unconfirmed access key or role usable again, by its name in that list (repeatable)
    #[arg(long, value_name = "NAME", requires_all = ["restored", "confirm"], conflicts_with = "dry_run")]
    keep: Vec<String>,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Confirm with the cluster's id instead of answering the prompt
    #[arg(long, value_name = "CLUSTER_ID")]
    confirm: Option<String>,
    /// Stop if the loss has grown since the preview that printed this id
    #[arg(long, value_name = "ID", requires = "confirm")]
    preview: Option<String>,
    /// List earlier recoveries, and do nothing else
    #[arg(long, conflicts_with_all = ["give_up", "confirm", "dry_run"])]
    history: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: RecoverArgs) -> Result<(), Failure> {
    if args.history {
        let history = args.admin.call(GetRecoveries {}).await?;
        return args.admin.print(&history, print_history);
    }
    let mut wanted = RecoveryRequest {
        give_up: args.give_up.clone(),
        control: args.control.clone(),
        abandon: args.abandon,
        restored: args.restored,
        raise_level: args.raise_level,
        keep: args.keep.clone(),
        confirm: args.confirm.clone(),
        preview: args.preview.clone(),
    };
    if args.confirm.is_none() || args.dry_run {
        let body = wanted.clone();
        let plan = args.admin.call(PostRecoveryPlan { body }).await?;
        args.admin.print(&plan, print_plan)?;
        if let Some(effect) = plan
            .effect
            .as_ref()
            .filter(|_| !plan.is_done && !args.admin.json)
        {
            print_effect(effect);
            if let count @ 1.. = plan.at_risk.len() {
                outln!(
                    "at risk     {count} partitions may LOSE data, even if they become readable"
                );
            }
            if plan.obstacles.is_empty() && (args.dry_run || !can_prompt()) {
                print_bound_command(&format!("--confirm {}", plan.cluster_id), &effect.preview);
            }
        }
        if args.dry_run || plan.is_done {
            return Ok(());
        }
        if !plan.obstacles.is_empty() {
            return Err(Failure::failed(
                "nothing was done: solve the problems above first",
            ));
        }
        if args.admin.json || !can_prompt() {
            return Err(Failure::usage(
                "nothing was done, because this run cannot prompt: read the above, then confirm with --confirm and the \
                 cluster's id",
            ));
        }
        let phrase = phrase(&plan);
        if prompt(&format!("To continue, type `{phrase}`:"))? != phrase {
            outln!("nothing was done");
            return Ok(());
        }
        wanted.preview = plan.effect.map(|it| it.preview);
        wanted.confirm = Some(plan.cluster_id);
    }
    let done = args.admin.call(PostRecovery { body: wanted }).await?;
    args.admin.print(&done, |done| match args.keep.is_empty() {
        true => print_done(done),
        false => outln!("usable again: {}", args.keep.join(", ")),
    })
}

fn phrase(plan: &RecoveryPlan) -> String {
    match plan.given_up.is_empty() {
        true => "begin a new era".to_owned(),
        false => format!("give up {}", plan.given_up.join(" ")),
    }
}

fn print_plan(plan: &RecoveryPlan) {
    if let Some(report) = &plan.restore {
        return print_restore(plan, report);
    }
    if plan.is_done {
        outln!(
            "{} already given up: nothing is left to do",
            plan.given_up.join(", ")
        );
        return;
    }
    for line in warnings(plan) {
        outln!("{line}");
    }
}

fn print_restore(plan: &RecoveryPlan, report: &RestoreReport) {
    let say = |line: String| outln!("{}", printable(&line));
    let (id, deleted) = (&plan.cluster_id, &report.perhaps_deleted);
    if plan.is_done {
        say(format!("Restored, but perhaps deleted: {}", deleted.len()));
        deleted.iter().for_each(|name| say(format!("  {name}")));
        if report.is_partial {
            say("There may be more: a disk is silent or still merging, or only its node's log names them all.".into());
        }
        for name in report.unconfirmed.iter().map(|it| quoted(it)) {
            let keep = format!("ringfort unsafe-recover --restored --keep {name} --confirm {id}");
            say(format!("Perhaps deleted, so unusable. To keep it: {keep}"));
        }
        return;
    }
    say(format!("Cluster {id} begins era {} from:", plan.era));
    for (disk, at_ms) in &report.copies {
        say(match *at_ms {
            0 => format!("  {disk}  no write is known"),
            at_ms => format!("  {disk}  last written {}", moment(at_ms)),
        });
    }
    say("Original disks keep all that they hold. If these are copies, later writes are LOST, later deletions and revocations are undone, and the original nodes must stay stopped.".into());
    (report.warnings.iter()).for_each(|it| say(format!("Warning: {it}.")));
    (plan.given_up.iter()).for_each(|it| say(format!("Given up for good: {it}")));
    disk_lines(plan).into_iter().for_each(say);
    for class in &plan.codes_retired {
        say(format!(
            "New objects of {class} get replicas: its erasure code does not fit without the nodes and disks that are out now. \
             Stored objects keep the code. `ringfort doctor` later says how to set it again."
        ));
    }
    (plan.obstacles.iter()).for_each(|it| say(format!("Problem: {it}")));
}

/// What an operator has to know first, line by line.
fn warnings(plan: &RecoveryPlan) -> Vec<String> {
    let given_up = match plan.given_up.is_empty() {
        true if plan.disks_given_up.is_empty() => "nothing".to_owned(),
        true => "the disks below".to_owned(),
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
    lines.extend(disk_lines(plan));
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
    lines.extend(salvage_lines(plan));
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
    if plan.too_few_fragments > 0 {
        lines.push(format!(
            "{} erasure-coded partitions have too few fragments left: their data is LOST, except where a whole copy remains. \
             `ringfort verify --objects` names the objects.",
            plan.too_few_fragments
        ));
    }
    for class in &plan.codes_retired {
        lines.push(format!(
            "The erasure code of {class} no longer fits, and is turned off for new objects. Set it again after adding disks."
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
        let effects = [
            "acknowledged writes that the remaining replicas missed are LOST;",
            "so are retentions and legal holds that they missed; those that they know stay in force;",
            "a write that was answered with 5xx may turn out differently from what a client has already seen;",
            "deleted objects, removed buckets and access keys may come back;",
            "some objects may have lost a part of their data: reading them fails.",
        ];
        lines.extend(effects.map(|it| format!("  - {it}")));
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

fn disk_lines(plan: &RecoveryPlan) -> Vec<String> {
    let given_up = plan.disks_given_up.iter();
    let given_up = given_up.map(|it| format!("Disk {it} is given up for good."));
    let back = plan.disks_taken_back.iter();
    let back = back.map(|it| format!("Disk {it} is out but works, so it is taken back in."));
    given_up.chain(back).collect()
}

fn salvage_lines(plan: &RecoveryPlan) -> Vec<String> {
    let mut lines = Vec::new();
    if plan.salvaged > 0 {
        lines.push(format!(
            "{} partitions have too few intact replicas, and are merged from all copies, damaged ones too:",
            plan.salvaged
        ));
    }
    lines.extend(plan.salvage_warnings.iter().map(|it| format!("  - {it}")));
    lines.extend(key_lines(&plan.access_keys));
    lines
}

fn key_lines(access_keys: &[String]) -> Vec<String> {
    let mut lines = Vec::new();
    if !access_keys.is_empty() {
        lines.push(
            "These access keys may work afterwards. Delete any that you had revoked:".to_owned(),
        );
    }
    lines.extend(access_keys.iter().map(|it| format!("  {}", printable(it))));
    lines
}

fn print_done(done: &RecoveryDone) {
    outln!(
        "era {} has begun with layout version {}: {}",
        done.account.era,
        done.account.version,
        done.account.what
    );
    for line in key_lines(&done.access_keys) {
        outln!("{line}");
    }
    outln!("informed: {}", done.told.join(", "));
    if !done.untold.is_empty() {
        outln!(
            "not informed yet, because they do not answer: {}",
            done.untold.join(", ")
        );
    }
    outln!(
        "missing replicas are being rebuilt, and deletions may wait for you: see `ringfort doctor`"
    );
}

fn print_history(history: &RecoveryHistory) {
    if history.recoveries.is_empty() {
        outln!("this node knows of no recovery");
    }
    for entry in &history.recoveries {
        outln!(
            "{}  era {}  version {}  {}",
            moment(entry.at_ms),
            entry.era,
            entry.version,
            entry.what
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::recovery::SurvivorCount;

    #[test]
    fn the_preview_names_disks_warnings_and_access_keys() {
        let plan = RecoveryPlan {
            disks_given_up: vec!["n1/dead".to_owned()],
            disks_taken_back: vec!["n1/loose".to_owned()],
            salvaged: 3,
            salvage_warnings: vec!["locks may roll back".to_owned()],
            access_keys: vec!["AKOLD".to_owned()],
            ..RecoveryPlan::default()
        };
        let said = warnings(&plan).join("\n");
        for words in ["n1/dead is given up", "n1/loose is out", "locks", "AKOLD"] {
            assert!(said.contains(words), "{words}: {said}");
        }
        assert!(!said.contains("for good: nothing"), "{said}");
    }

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
