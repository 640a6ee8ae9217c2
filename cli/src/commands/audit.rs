//! `ringfort audit`: who has changed or deleted something.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, moment, print_columns, printable};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::audit::{AuditEntry, AuditQuery, GetAudit};

/// What to do with the audit log.
#[derive(Subcommand)]
pub(crate) enum AuditCommand {
    /// List the latest changes that went through any process, newest first. --json adds their values
    List(ListArgs),
}

/// What to list.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// List who deleted this object instead, or any object whose key begins so
    #[arg(long, value_name = "BUCKET/KEY")]
    deleted: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(AuditCommand::List(args): AuditCommand) -> Result<(), Failure> {
    let ListArgs { deleted, admin } = args;
    let is_search = deleted.is_some();
    let outcome: Column<AuditEntry> = match is_search {
        true => ("EFFECT", |it| it.value.clone()),
        false => ("ERROR", |it| it.code.clone()),
    };
    let query = AuditQuery { deleted };
    let list = admin.call(GetAudit { query }).await?;
    // Release 0.6.0 ignores the query.
    if is_search && list.coverage.is_empty() {
        return Err(Failure::failed("that process is too old for --deleted"));
    }
    admin.print(list, |list| {
        let columns: &[Column<AuditEntry>] = &[
            ("TIME", |it| moment(it.at_ms)),
            ("USER", |it| it.user.clone()),
            ("BY", |it| it.by.clone()),
            ("ACCOUNT", |it| it.account.clone()),
            ("ACTION", |it| it.action.clone()),
            ("WHAT", |it| it.what.clone()),
            outcome,
        ];
        print_columns(columns, &list.entries);
        outln!("{}", printable(&list.coverage));
    })
}
