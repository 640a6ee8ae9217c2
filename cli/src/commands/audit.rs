//! `ringfort audit`: the latest changes in one process's audit log.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, moment, print_columns};
use crate::failure::Failure;
use clap::Subcommand;
use ringfort_admin_api::audit::{AuditEntry, GetAudit};

/// What to do with the audit log.
#[derive(Subcommand)]
pub(crate) enum AuditCommand {
    /// List the latest changes that went through the process at the admin endpoint, newest first. --json adds their values
    List(AdminArgs),
}

/// Runs the command.
pub(crate) async fn run(AuditCommand::List(admin): AuditCommand) -> Result<(), Failure> {
    let list = admin.call(GetAudit {}).await?;
    admin.print(list, |list| {
        let columns: &[Column<AuditEntry>] = &[
            ("TIME", |it| moment(it.at_ms)),
            ("BY", |it| it.by.clone()),
            ("ACCOUNT", |it| it.account.clone()),
            ("ACTION", |it| it.action.clone()),
            ("WHAT", |it| it.what.clone()),
            ("ERROR", |it| it.code.clone()),
        ];
        print_columns(columns, &list.entries);
        outln!(
            "These are this process's changes since {}. The processes' logs have all others.",
            moment(list.since_ms)
        );
    })
}
