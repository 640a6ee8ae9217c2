//! `ringfort audit`: the latest changes in one process's audit log.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{moment, print_table};
use crate::failure::Failure;
use clap::Subcommand;
use ringfort_admin_api::audit::GetAudit;
use std::process::ExitCode;

/// What to do with the audit log.
#[derive(Subcommand)]
pub(crate) enum AuditCommand {
    /// List the latest changes that went through the process at the admin endpoint, newest first. --json adds their values
    List(AdminArgs),
}

/// Runs the command.
pub(crate) async fn run(AuditCommand::List(admin): AuditCommand) -> Result<ExitCode, Failure> {
    let list = admin.call(GetAudit {}).await?;
    admin.print(list, |list| {
        let rows = list.entries.into_iter().map(|it| {
            vec![
                moment(it.at_ms),
                it.by,
                it.account,
                it.action,
                it.what,
                it.code,
            ]
        });
        print_table(
            &["TIME", "BY", "ACCOUNT", "ACTION", "WHAT", "ERROR"],
            rows.collect(),
        );
        anstream::println!(
            "These are this process's changes since {}. The processes' logs have all others.",
            moment(list.since_ms)
        );
    })?;
    Ok(ExitCode::SUCCESS)
}
