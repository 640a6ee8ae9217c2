//! What the commands for targets, remotes and tiers share.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::printable;
use crate::failure::Failure;
use clap::Args;
use serde::Serialize;

#[derive(Args)]
pub(super) struct AccountArgs {
    /// The accounts that may use it [default: unchanged, or root]
    #[arg(long, value_delimiter = ',')]
    pub(super) account: Vec<String>,
    /// Let every account use it
    #[arg(long, conflicts_with = "account")]
    pub(super) all_accounts: bool,
}

impl AccountArgs {
    /// The `accounts` of a request that adds a remote or a tier.
    pub(super) fn for_request(&self) -> Option<Option<Vec<String>>> {
        match &self.account[..] {
            _ if self.all_accounts => Some(None),
            [] => None,
            named => Some(Some(named.to_vec())),
        }
    }
}

/// The accounts of a remote or a tier, in words.
pub(super) fn account_list(accounts: Option<&[String]>) -> String {
    accounts.map_or("all".to_owned(), |names| names.join(", "))
}

/// Prints the answer to a removal.
pub(super) fn print_removed(
    admin: &AdminArgs,
    kind: &str,
    name: &str,
    answer: &impl Serialize,
) -> Result<(), Failure> {
    admin.print(answer, |_| {
        outln!("removed the {kind} {}", printable(name));
    })
}

/// Says below a table why a definition cannot be read.
pub(super) fn print_unreadable(name: &str, definition_error: Option<&str>) {
    if let Some(why) = definition_error {
        outln!("\n{name} is unreadable: {}", printable(why));
    }
}
