//! `ringfort damage`: the versions that cannot be read. `list` and `check` exit with 1 while any record is open.

mod accept;

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{moment, printable, success_if};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::damage::{
    DamageCause, DamagePage, DamageQuery, DamagedVersion, PostDamageCheck, PostDamageList,
};
use ringfort_admin_api::endpoint::Endpoint;
use std::process::ExitCode;

/// What to do.
#[derive(Subcommand)]
pub(crate) enum DamageCommand {
    /// List the damaged versions, and what would bring each back. Fails if there are any
    List {
        /// List the accepted losses instead
        #[arg(long)]
        accepted: bool,
        #[command(flatten)]
        selection: Selection,
    },
    /// Read the damaged versions again now, and end the records of those that are repaired or deleted. Fails if any remain
    Check {
        /// Check the accepted losses instead
        #[arg(long)]
        accepted: bool,
        #[command(flatten)]
        selection: Selection,
    },
    /// Accept losses, so that they are no longer a problem. Deletes no version, and reads of them still fail. Deletes a lost
    /// catalog record if you name it with `--bucket .catalog --key`
    Accept {
        /// Accept every loss that is known now
        #[arg(long, required_unless_present = "bucket", conflicts_with = "bucket")]
        all: bool,
        #[command(flatten)]
        consent: accept::Consent,
        #[command(flatten)]
        selection: Selection,
    },
}

#[derive(Args)]
pub(crate) struct Selection {
    /// Only in this bucket
    #[arg(long)]
    bucket: Option<String>,
    /// Only the versions of this key
    #[arg(long, requires = "bucket")]
    key: Option<String>,
    /// Only this version
    #[arg(long, requires = "key")]
    version_id: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(command: DamageCommand) -> Result<ExitCode, Failure> {
    let (DamageCommand::List { selection, .. }
    | DamageCommand::Check { selection, .. }
    | DamageCommand::Accept { selection, .. }) = &command;
    let (all, summary, is_open) = match command {
        DamageCommand::List { accepted, .. } => {
            let all = pages(selection, accepted, |body| PostDamageList { body }).await?;
            let kind = if accepted { "accepted" } else { "damaged" };
            let summary = format!("{kind} versions: {}", all.count);
            (all, summary, !accepted)
        }
        DamageCommand::Check { accepted, .. } => {
            let all = pages(selection, accepted, |body| PostDamageCheck { body }).await?;
            let summary = format!("repaired or gone: {}; left: {}", all.page.ended, all.count);
            (all, summary, !accepted)
        }
        DamageCommand::Accept { ref consent, .. } => {
            let Some(all) = accept::run(selection, consent).await? else {
                return Ok(ExitCode::SUCCESS);
            };
            let summary = format!("accepted as lost: {}", all.count);
            (all, summary, false)
        }
    };
    selection.admin.print(&all.page, |_| outln!("{summary}"))?;
    Ok(success_if(!is_open || all.count == 0))
}

/// All pages as one. Only JSON keeps the versions; text prints them as they arrive.
#[derive(Default)]
struct AllPages {
    page: DamagePage,
    count: usize,
}

impl AllPages {
    fn add(&mut self, page: DamagePage, is_json: bool) {
        self.count += page.versions.len();
        self.page.ended += page.ended;
        self.page.is_durable = page.is_durable;
        if is_json {
            self.page.versions.extend(page.versions);
        } else {
            page.versions.iter().for_each(print_version);
        }
    }
}

impl Selection {
    fn query(&self, is_accepted: bool) -> DamageQuery {
        DamageQuery {
            bucket: self.bucket.clone(),
            key: self.key.clone(),
            version_id: self.version_id.clone(),
            is_accepted,
            ..DamageQuery::default()
        }
    }
}

async fn pages<E: Endpoint<Response = DamagePage>>(
    selection: &Selection,
    is_accepted: bool,
    request: impl Fn(DamageQuery) -> E,
) -> Result<AllPages, Failure> {
    let mut all = AllPages::default();
    let mut query = selection.query(is_accepted);
    loop {
        let mut page = selection.admin.call(request(query.clone())).await?;
        query.cursor = page.next.take();
        all.add(page, selection.admin.json);
        if query.cursor.is_none() {
            return Ok(all);
        }
    }
}

fn print_version(it: &DamagedVersion) {
    let cause = match it.cause {
        DamageCause::BodyLost => "lost",
        DamageCause::TieredBodyLost => "lost in its tier",
        DamageCause::KeyMissing => "its key is missing",
        DamageCause::WrongParity => "its parity is wrong",
        DamageCause::Suspected => "may be damaged",
    };
    let name = match it.version_id.as_str() {
        "" => format!("the key {}", it.key),
        id => format!("s3://{}/{} (version {id})", it.bucket, it.key),
    };
    let (finder, since) = (&it.found_by, moment(it.since_ms));
    for line in [
        format!("{name}: {cause}"),
        format!("  found by {finder} at {since}: {}", it.reason),
        format!("  {}", it.remedy),
    ] {
        outln!("{}", printable(&line));
    }
}
