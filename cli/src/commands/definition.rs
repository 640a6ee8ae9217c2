//! What the commands for targets, remotes and tiers share.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::printable;
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::client::AdminError;
use ringfort_catalog::ROOT_ACCOUNT;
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
    pub(super) fn for_request(&self, may_replace: bool) -> Option<Option<Vec<String>>> {
        match &self.account[..] {
            _ if self.all_accounts => Some(None),
            [] if may_replace => None,
            // Release 0.3.0 has no default for this field.
            [] => Some(Some(vec![ROOT_ACCOUNT.to_owned()])),
            named => Some(Some(named.to_vec())),
        }
    }
}

/// Whether release 0.3.0 has refused a request without `accounts`. Such a request must name the accounts that it keeps.
pub(super) fn needs_accounts<T>(response: &Result<T, AdminError>) -> bool {
    matches!(response, Err(AdminError::Refused { problem, .. }) if problem.message.contains("missing field `accounts`"))
}

/// The `accounts` that keep those of a listed remote or tier. A new one gets `root`.
pub(super) fn kept_accounts(listed: Option<Option<Vec<String>>>) -> Option<Option<Vec<String>>> {
    listed.or_else(|| Some(Some(vec![ROOT_ACCOUNT.to_owned()])))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replacement_leaves_the_accounts_to_the_server() {
        let none = AccountArgs {
            account: Vec::new(),
            all_accounts: false,
        };
        assert_eq!(none.for_request(true), None);
        assert_eq!(none.for_request(false), Some(Some(vec!["root".to_owned()])));
    }
}
