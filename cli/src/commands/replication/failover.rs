//! The commands that switch buckets between two sites.

use super::PATIENCE;
use crate::commands::admin_args::{AdminArgs, strict};
use crate::commands::output::printable;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::{FAILED, Failure};
use clap::Args;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::failover::{
    BucketRoleInfo, BucketRoleList, GetBucketRoles, Handover, HandoverOutcome, PostHandover,
    PostPromotion, PostRoleRemoval, PostStandby, RoleChange,
};
use ringfort_admin_api::site::{GetSite, SiteRole};
use std::process::ExitCode;

const NONE_APPLIES: &str = "this applies to no bucket: see `ringfort replication show`";

#[derive(Args)]
#[group(required = true, multiple = false)]
pub(super) struct Buckets {
    /// The bucket
    pub(super) bucket: Option<String>,
    /// Every bucket to which this applies
    #[arg(long)]
    all: bool,
}

impl Buckets {
    fn with_peer(self, peer: Option<String>) -> RoleChange {
        let Self { bucket, all } = self;
        RoleChange {
            bucket,
            all,
            peer,
            ..RoleChange::default()
        }
    }
}

#[derive(Args)]
pub(crate) struct StandbyArgs {
    #[command(flatten)]
    buckets: Buckets,
    /// The leader: REMOTE/BUCKET, or REMOTE for a bucket of the same name
    #[arg(long)]
    of: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct SwitchArgs {
    #[command(flatten)]
    buckets: Buckets,
    /// The other site, to which changes are or will be replicated: REMOTE or REMOTE/BUCKET [default: the known one]
    #[arg(long)]
    to: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct FailoverArgs {
    /// Switch even if clients could tell the paired sites apart
    #[arg(long)]
    force: bool,
    /// Switch even if this account's clients could. All its writes must still arrive. Repeat it for more
    #[arg(long = "force-account", value_name = "NAME")]
    force_accounts: Vec<String>,
    #[command(flatten)]
    args: SwitchArgs,
}

#[derive(Args)]
pub(crate) struct RoleArgs {
    /// Only this bucket
    #[arg(group = "buckets")]
    bucket: Option<String>,
    /// With --clear: every bucket
    #[arg(long, group = "buckets")]
    all: bool,
    /// Remove the role, so that the bucket accepts both writes and replicas. Do so at the leader first
    #[arg(long, requires = "buckets")]
    clear: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn stand_by(args: StandbyArgs) -> Result<ExitCode, Failure> {
    let body = args.buckets.with_peer(Some(args.of));
    let list = args.admin.call_strict(PostStandby { body }).await?;
    show_changed(&args.admin, &list)
}

pub(super) async fn promote(args: SwitchArgs) -> Result<ExitCode, Failure> {
    let body = args.buckets.with_peer(args.to);
    let bucket = body.bucket.clone();
    let is_of_site = body.is_of_site();
    let list = args.admin.call_strict(PostPromotion { body }).await?;
    let status = args.admin.client()?.call(GetSite {}).await;
    let site = status.as_ref().ok().and_then(|it| it.site.as_ref());
    let leads = is_of_site && site.is_some_and(|it| it.role == SiteRole::Leading);
    let obstacle = match status {
        Ok(status) => {
            // A name without a slash concerns the whole site.
            let is_meant = |item: &str| {
                let named = item.rsplit_once('/').zip(bucket.as_deref());
                named.is_none_or(|((_, name), bucket)| name == bucket)
            };
            let mut all = status.site.iter().flat_map(|it| &it.differences);
            let found = all.find(|it| it.kind.is_problem() && is_meant(&it.name));
            found.map(|it| {
                format!(
                    "{} differs at this site: see `ringfort site show`. {}",
                    it.name, it.detail
                )
            })
        }
        Err(why) => Some(format!("cannot check whether settings are missing: {why}")),
    };
    if let Some(why) = obstacle {
        errln!("warning: {}", printable(&why));
    }
    // The old leader may have deleted every bucket.
    if leads && list.roles.is_empty() {
        args.admin.print(&list, |_| {
            outln!("this site leads; it has no bucket to promote")
        })?;
        return Ok(ExitCode::SUCCESS);
    }
    show_changed(&args.admin, &list)
}

pub(super) async fn fail_over(
    FailoverArgs {
        force,
        force_accounts,
        args,
    }: FailoverArgs,
) -> Result<ExitCode, Failure> {
    let (client, body) = (args.admin.client()?, args.buckets.with_peer(args.to));
    let body = RoleChange {
        force,
        force_accounts,
        ..body
    };
    let request = || client.call(PostHandover { body: body.clone() });
    let last = async {
        let first = request().await.map_err(strict)?;
        wait::until(args.admin.json, Some(first), request, assess).await
    };
    let handover = match last.await {
        // A program needs the steps of this refusal too.
        Err(failure) if !failure.steps.is_empty() => {
            let refusal = Handover {
                outcome: HandoverOutcome::Blocked,
                why: Some(failure.message.clone()),
                steps: failure.steps.clone(),
                is_refused: true,
                ..Handover::default()
            };
            args.admin.print(&refusal, |_| {})?;
            return Err(failure);
        }
        last => last?,
    };
    args.admin.print(&handover, |handover| {
        match handover.outcome == HandoverOutcome::Done {
            true => print_switch(handover),
            false => print_roles(&handover.roles),
        }
    })?;
    for warning in &handover.warnings {
        errln!("warning: {}", printable(warning));
    }
    match &handover.why {
        Some(why) => Err(Failure {
            steps: handover.steps.clone(),
            ..Failure::failed(printable(why))
        }),
        None if handover.roles.is_empty() => {
            if !body.is_of_site() || !follows_without_buckets(&client).await? {
                return Err(Failure::failed(NONE_APPLIES));
            }
            if !args.admin.json {
                outln!("the other site leads; there was no bucket to switch");
            }
            Ok(ExitCode::SUCCESS)
        }
        None => Ok(ExitCode::SUCCESS),
    }
}

async fn follows_without_buckets(client: &AdminClient) -> Result<bool, AdminError> {
    let site = client.call(GetSite {}).await?.site;
    Ok(site.is_some_and(|it| it.role == SiteRole::Following)
        && client.call(GetBucketRoles {}).await?.roles.is_empty())
}

fn print_switch(handover: &Handover) {
    for role in &handover.roles {
        let peer = printable(role.peer.as_deref().unwrap_or_default());
        outln!(
            "{}: read-only here; point its clients at {peer}",
            role.bucket
        );
    }
    for bucket in &handover.staying {
        outln!("{bucket}: NOT SWITCHED, because it is not replicated there");
    }
    if let Some(ms) = handover.paused_ms {
        outln!(
            "writes were stopped for {}.{} s",
            ms / 1_000,
            ms % 1_000 / 100
        );
    }
}

fn assess(handover: Handover) -> Verdict<Handover> {
    let progress = Progress::new(printable(handover.why.as_deref().unwrap_or_default()));
    match handover.outcome {
        HandoverOutcome::Waiting => Verdict::Waiting(progress),
        // Retry only if the writers have not been paused yet: another attempt could pause them again.
        HandoverOutcome::Blocked if handover.paused_ms.is_none() && !handover.is_refused => {
            Verdict::Blocked {
                progress,
                patience: PATIENCE,
                outcome: Ok(handover),
            }
        }
        HandoverOutcome::Blocked | HandoverOutcome::Done => Verdict::Done(handover),
    }
}

pub(super) async fn role(args: RoleArgs) -> Result<ExitCode, Failure> {
    let (client, RoleArgs { bucket, all, .. }) = (args.admin.client()?, &args);
    let mut list = if args.clear {
        let body = RoleChange {
            bucket: bucket.clone(),
            all: *all,
            ..RoleChange::default()
        };
        client.call(PostRoleRemoval { body }).await
    } else {
        client.call(GetBucketRoles {}).await
    }
    .map_err(strict)?;
    list.roles
        .retain(|it| bucket.as_ref().is_none_or(|name| *name == it.bucket));
    args.admin
        .print(&list, |list| match list.roles.is_empty() {
            true => outln!("no role: writes and replicas are both accepted"),
            false => print_roles(&list.roles),
        })?;
    Ok(ExitCode::from(if needs_operator(&list.roles) {
        FAILED
    } else {
        0
    }))
}

/// The roles of one bucket, or of all.
pub(super) async fn roles(
    client: &AdminClient,
    bucket: Option<&str>,
) -> Result<Vec<BucketRoleInfo>, Failure> {
    let mut roles = client.call(GetBucketRoles {}).await.map_err(strict)?.roles;
    roles.retain(|it| bucket.is_none_or(|name| name == it.bucket));
    Ok(roles)
}

pub(super) fn needs_operator(roles: &[BucketRoleInfo]) -> bool {
    roles
        .iter()
        .any(|it| it.is_contested || it.unsent.is_some())
}

pub(super) fn print_roles(roles: &[BucketRoleInfo]) {
    for role in roles {
        outln!("{}", printable(&role.sentence()));
    }
}

fn show_changed(admin: &AdminArgs, list: &BucketRoleList) -> Result<ExitCode, Failure> {
    if list.roles.is_empty() {
        return Err(Failure::failed(NONE_APPLIES));
    }
    admin.print(list, |list| print_roles(&list.roles))?;
    Ok(ExitCode::SUCCESS)
}
