//! `ringfort layout`: which disks hold which partitions, what a change would move, and changes.
//!
//! `plan` and `apply` take the same flags: what was previewed is what is done.

pub(super) mod moves;
mod paper;
pub(super) mod table;
mod values;

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{can_prompt, print_json, prompt};
use crate::commands::preview::print_bound_command;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use moves::until_moved;
use ringfort_admin_api::change::{
    CHECK_PENDING, ChangeRequest, PostLayoutChange, PostLayoutPlan, WantedChange,
};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::effect::LAST_COPIES;
use ringfort_admin_api::layout::{Changed, GetLayout, LayoutPlan};
use ringfort_doctor::moves::MoveGoal;
use table::{print_layout, print_plan};
use values::{Class, Size, Weight, Zone};

/// What to do with the layout.
#[derive(Subcommand)]
pub(crate) enum LayoutCommand {
    /// Show nodes, disks, weights and shares
    Show(AdminArgs),
    /// Show what a change would move, and change nothing. Without a change, show what is left of current moves
    Plan(Box<PlanArgs>),
    /// Show what a change would move, ask for confirmation, and make the change
    Apply(Box<ApplyArgs>),
    /// Stop moves that only balance or empty a node; repairs continue
    Pause(AdminArgs),
    /// Continue paused moves
    Resume(AdminArgs),
    /// Undo current moves and the last change of weights, then pause; repairs continue
    Abort(AdminArgs),
}

/// The changes.
#[derive(Args)]
#[command(next_help_heading = "Changes")]
struct ChangeArgs {
    /// Use a node or disk: its size becomes its weight, and it gets data. A disk that is out is checked, and comes back in
    /// (repeatable)
    #[arg(long = "use", value_name = "NODE|DISK")]
    used: Vec<String>,
    /// Set the weight of a disk: the data is distributed by weight, and 0 empties the disk (repeatable)
    #[arg(long, value_name = "DISK=SIZE")]
    weight: Vec<Weight>,
    /// Empty a node or disk (repeatable)
    #[arg(long, value_name = "NODE|DISK")]
    drain: Vec<String>,
    /// Move a node to another zone (repeatable)
    #[arg(long, value_name = "NODE=ZONE")]
    zone: Vec<Zone>,
    /// Keep the data of a node in place, however long the node is down (repeatable)
    #[arg(long, value_name = "NODE")]
    maintenance: Vec<String>,
    /// End the maintenance of a node, or take it back in (repeatable)
    #[arg(long = "in", value_name = "NODE")]
    back: Vec<String>,
    /// Give up a lost node or disk, and rebuild its replicas elsewhere; a disk comes back only with --use (repeatable)
    #[arg(long, value_name = "NODE|DISK")]
    out: Vec<String>,
    /// Set the number of replicas: 1, 3 or 5
    #[arg(long, value_name = "N")]
    replicas: Option<u8>,
    /// Choose the control set, the nodes that decide the layout: 1, 3 or 5, separated by commas
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    control: Vec<String>,
    /// Raise the feature level: allow stored formats that older releases cannot read. This cannot be undone
    #[arg(long, value_name = "N")]
    level: Option<u8>,
    /// Define a storage class: STANDARD:code=4+2, REDUCED_REDUNDANCY:replicas=1 or ONEZONE_IA:zone=a,zone=b. Undo it with
    /// STANDARD:code=none or GLACIER:standard (repeatable)
    #[arg(long, value_name = "CLASS:RULE")]
    class: Vec<Class>,
    /// Remove an empty node or disk from the layout; a node's certificate stops working (repeatable)
    #[arg(long, value_name = "NODE|DISK")]
    remove: Vec<String>,
}

/// A plan.
#[derive(Args)]
pub(crate) struct PlanArgs {
    /// The speed that the estimated duration assumes, in bytes per second into each node [default: 64MiB]
    #[arg(long, value_name = "SIZE")]
    rate: Option<Size>,
    /// Plan an imaginary cluster instead of the running one: nodes=300,disks=4,zones=5,partitions=65536,code=8+3,add=1
    #[arg(long, value_name = "NAME=NUMBER,…")]
    paper: Option<paper::PaperCluster>,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    changes: ChangeArgs,
}

/// A change to make.
#[derive(Args)]
pub(crate) struct ApplyArgs {
    /// The speed that the estimated duration assumes, in bytes per second into each node [default: 64MiB]
    #[arg(long, value_name = "SIZE")]
    rate: Option<Size>,
    /// Do not ask for confirmation. A change that can cost data also needs --preview
    #[arg(long, short)]
    yes: bool,
    /// Stop if the loss has grown since the preview that printed this id
    #[arg(long, value_name = "ID", requires = "yes")]
    preview: Option<String>,
    /// Return when everything has moved, and fail if it cannot. Without a change, wait until every partition is complete
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    changes: ChangeArgs,
}

impl ChangeArgs {
    /// What is asked. Disks are given weights before others are drained, and what leaves does so last.
    fn request(&self, rate: Option<Size>) -> ChangeRequest {
        let what = |names: &[String], make: fn(String) -> WantedChange| -> Vec<WantedChange> {
            names.iter().cloned().map(make).collect()
        };
        let used = self.used.iter().map(|name| without_all(name).to_owned());
        let used: Vec<String> = used.collect();
        let weights = self
            .weight
            .iter()
            .map(|Weight(disk, size)| WantedChange::Weight {
                disk: disk.clone(),
                bytes: size.0,
            });
        let zones = self.zone.iter().map(|Zone(node, zone)| WantedChange::Zone {
            node: node.clone(),
            zone: zone.clone(),
        });
        let control = (!self.control.is_empty()).then(|| WantedChange::Control {
            nodes: self.control.clone(),
        });
        let changes = what(&used, |what| WantedChange::Use { what })
            .into_iter()
            .chain(weights)
            .chain(what(&self.drain, |what| WantedChange::Drain { what }))
            .chain(zones)
            .chain(what(&self.maintenance, |node| WantedChange::Maintenance {
                node,
            }))
            .chain(what(&self.back, |node| WantedChange::In { node }))
            .chain(what(&self.out, |what| WantedChange::Out { what }))
            .chain(self.replicas.map(|count| WantedChange::Replicas { count }))
            .chain(control)
            .chain(self.level.map(|to| WantedChange::Level { to }))
            .chain(self.class.iter().map(|class| class.0.clone()))
            .chain(what(&self.remove, |what| WantedChange::Remove { what }))
            .collect();
        ChangeRequest {
            changes,
            node_bytes_per_s: rate.map(|rate| rate.0),
            preview: None,
        }
    }
}

/// `n4=all` means the same as `n4`.
fn without_all(name: &str) -> &str {
    name.strip_suffix("=all").unwrap_or(name)
}

/// Runs the command.
pub(crate) async fn run(command: LayoutCommand) -> Result<(), Failure> {
    match command {
        LayoutCommand::Show(admin) => show(&admin).await?,
        LayoutCommand::Plan(args) => plan(&args).await?,
        LayoutCommand::Apply(args) => apply(&args).await?,
        LayoutCommand::Pause(admin) => {
            let said = "balancing is paused; repairs continue";
            change(&admin, &only(WantedChange::Pause), said).await?;
        }
        LayoutCommand::Resume(admin) => {
            change(&admin, &only(WantedChange::Resume), "balancing continues").await?;
        }
        LayoutCommand::Abort(admin) => {
            let said = "current moves and the last change of weights are undone, and balancing is paused; repairs \
                        continue. `ringfort layout resume` moves back what had already moved";
            change(&admin, &only(WantedChange::Abort), said).await?;
        }
    }
    Ok(())
}

fn only(change: WantedChange) -> ChangeRequest {
    ChangeRequest {
        changes: vec![change],
        ..ChangeRequest::default()
    }
}

async fn show(admin: &AdminArgs) -> Result<(), Failure> {
    let layout = admin.call(GetLayout {}).await?;
    admin.print(&layout, print_layout)
}

async fn plan(args: &PlanArgs) -> Result<(), Failure> {
    let request = args.changes.request(args.rate);
    if let Some(paper) = &args.paper {
        if !request.changes.is_empty() {
            return Err(Failure::usage(
                "--paper plans an imaginary cluster: give its changes there, as add=1 or drain=1",
            ));
        }
        return paper::plan(paper, args.rate, args.admin.json);
    }
    let client = args.admin.client()?;
    let plan = client.call(PostLayoutPlan { body: request }).await?;
    args.admin.print(&plan, |plan| {
        print_plan(plan);
        if let Some(effect) = &plan.effect {
            print_bound_command("--yes", &effect.preview);
        }
    })
}

async fn apply(args: &ApplyArgs) -> Result<(), Failure> {
    let mut request = args.changes.request(args.rate);
    if request.changes.is_empty() && args.wait {
        let goal = MoveGoal::ALL_MOVED;
        let version = until_moved(&args.admin.client()?, goal, args.admin.json).await?;
        if args.admin.json {
            print_json(&Changed {
                version,
                ..Changed::default()
            })?;
        }
        return Ok(());
    }
    if request.changes.is_empty() {
        return Err(Failure::usage(
            "no change given: see `ringfort layout apply --help`",
        ));
    }
    if !args.yes && (args.admin.json || !can_prompt()) {
        return Err(Failure::usage(
            "cannot ask for confirmation: check the change with `ringfort layout plan` and the same flags, then add --yes",
        ));
    }
    let client = args.admin.client()?;
    let body = request.clone();
    let plan = client.call(PostLayoutPlan { body }).await;
    if args.yes {
        request.preview.clone_from(&args.preview);
        // The process that plans may know an older layout, and another process decides the change. So a failed plan stops only a
        // change that gives something up.
        let is_unchecked = args.preview.is_none() && request.changes.iter().any(gives_up);
        let plan = if is_unchecked { Some(plan?) } else { plan.ok() };
        if args.preview.is_none() && plan.as_ref().is_some_and(costs_data) {
            return Err(Failure::usage(
                "this change can make objects unreadable or lose their last copies, so --yes is not enough: run `ringfort \
                 layout plan` with the same flags, and then the command that it prints",
            ));
        }
        for warning in plan.iter().flat_map(|plan| &plan.warnings) {
            errln!("warning: {warning}");
        }
    } else {
        let plan = plan?;
        print_plan(&plan);
        request.preview = plan.effect.map(|it| it.preview);
        if !is_agreed()? {
            outln!("nothing was changed");
            return Ok(());
        }
    }
    let said = "`ringfort layout plan` shows what is left to move";
    let changed = change(&args.admin, &request, said).await?;
    if args.wait {
        let goal = MoveGoal {
            changes: &request.changes,
            version: changed.version,
            nodes_out: &changed.nodes_out,
        };
        until_moved(&client, goal, args.admin.json).await?;
    }
    Ok(())
}

/// Whether a change takes a node or a disk away.
fn gives_up(change: &WantedChange) -> bool {
    matches!(
        change,
        WantedChange::Out { .. } | WantedChange::Remove { .. }
    )
}

/// Whether a change gives up more than redundancy.
fn costs_data(plan: &LayoutPlan) -> bool {
    let effect = plan.effect.as_ref();
    effect.is_some_and(|it| it.readable_after < it.readable_before)
        || plan.given_up.iter().any(|it| it == LAST_COPIES)
}

/// Asks on the terminal. Anything but yes is no.
pub(super) fn is_agreed() -> Result<bool, Failure> {
    let answer = prompt("Make this change? [y/N]")?.to_ascii_lowercase();
    Ok(matches!(answer.as_str(), "y" | "yes"))
}

/// Makes a change, and says so. If the change brings a disk back in, this waits for the disk's check.
async fn change(
    admin: &AdminArgs,
    request: &ChangeRequest,
    said: &str,
) -> Result<Changed, Failure> {
    let client = admin.client()?;
    // Errors bypass the driver's retries, because a change whose outcome is unknown must not be repeated.
    let attempt = || async {
        let body = request.clone();
        Ok(client.call(PostLayoutChange { body }).await)
    };
    let changed = wait::until(admin.json, None, attempt, |answer| match answer {
        Ok(changed) => Verdict::Done(changed),
        Err(AdminError::Refused { problem, .. }) if problem.code == CHECK_PENDING => {
            Verdict::Waiting(Progress::new(problem.message))
        }
        Err(error) => Verdict::Failed(error.into()),
    })
    .await?;
    admin.print(&changed, |changed| {
        outln!("layout version {}: {said}", changed.version);
    })?;
    Ok(changed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        changes: ChangeArgs,
    }

    #[test]
    fn flags_become_changes_in_an_order_that_works() {
        let flags = Flags::parse_from([
            "x",
            "--remove",
            "n0",
            "--drain",
            "n1",
            "--use",
            "n4=all",
            "--weight",
            "1a2b3c4d=1TiB",
            "--zone",
            "n2=z",
            "--control",
            "n1,n2,n3",
            "--replicas",
            "5",
            "--in",
            "n5",
            "--level",
            "1",
        ]);
        let request = flags.changes.request(Some(Size(7)));
        let text = serde_json::to_value(&request).unwrap();
        let expected = serde_json::json!({"node_bytes_per_s": 7, "changes": [
            {"use": {"what": "n4"}},
            {"weight": {"disk": "1a2b3c4d", "bytes": 1_u64 << 40}},
            {"drain": {"what": "n1"}},
            {"zone": {"node": "n2", "zone": "z"}},
            {"in": {"node": "n5"}},
            {"replicas": {"count": 5}},
            {"control": {"nodes": ["n1", "n2", "n3"]}},
            {"level": {"to": 1}},
            {"remove": {"what": "n0"}},
        ]});
        assert_eq!(text, expected);
        assert!(Flags::try_parse_from(["x", "--weight", "1a2b"]).is_err());
    }
}
