//! `ringfort account`: tenants. An account exists for as long as it has a key, an identity or a bucket.

use crate::commands::admin_args::AdminArgs;
use crate::commands::key;
use crate::commands::output::{missing, print_record, print_table};
use crate::commands::quota::{self, QuotaArgs, usage_in_words};
use crate::commands::rate_limit::{self, RateLimitArgs};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::message::{CreateKey, KeyRole};
use ringfort_admin_api::quota::{AccountInfo, GetAccounts};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;

const HEADER: [&str; 6] = ["ACCOUNT", "BUCKETS", "OBJECTS", "SIZE", "QUOTA", "LIMIT"];

/// What to do with accounts.
#[derive(Subcommand)]
pub(crate) enum AccountCommand {
    /// Create an account, and print its first admin key. To end it, delete its buckets, identities and keys
    Create(NameArgs),
    /// List the accounts, with the usage of their buckets and their quotas
    List(AdminArgs),
    /// Show an account's usage and quota
    Show(NameArgs),
    /// Show or set the quota for all buckets of an account together
    Quota(QuotaArgs),
    /// Show or set the rate limit that all keys and sessions of an account share
    Limit(RateLimitArgs),
}

#[derive(Args)]
pub(crate) struct NameArgs {
    /// The account's name
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(command: AccountCommand) -> Result<(), Failure> {
    match command {
        AccountCommand::Create(args) => create(args).await?,
        AccountCommand::List(admin) => {
            let list = admin.call(GetAccounts {}).await?;
            admin.print(&list, |list| print_list(&list.accounts))?;
        }
        AccountCommand::Show(NameArgs { name, admin }) => {
            let list = admin.call(GetAccounts {}).await?;
            let account = list.accounts.iter().find(|it| it.name == name);
            let account = account.ok_or_else(|| missing("account", &name))?;
            print_record(admin.json, account, &HEADER, &row(account))?;
        }
        AccountCommand::Limit(args) => rate_limit::run_of_account(&args).await?,
        AccountCommand::Quota(args) => quota::run_of_account(&args).await?,
    }
    Ok(())
}

async fn create(NameArgs { name, admin }: NameArgs) -> Result<(), Failure> {
    if name == OPERATORS_ACCOUNT {
        return Err(Failure::usage(format!(
            "{OPERATORS_ACCOUNT} has every right over the cluster: choose another name, or use `ringfort operator create`"
        )));
    }
    let first = CreateKey {
        name: String::new(),
        role: KeyRole::Admin,
        buckets: None,
        owner: Some(name),
        new_account: true,
        own_buckets_only: false,
        access_key: None,
        secret_key: None,
        user: None,
        expires_ms: None,
        policy: None,
    };
    key::create_and_print(&admin, first).await
}

pub(super) fn print_list(accounts: &[AccountInfo]) {
    print_table(&HEADER, accounts.iter().map(row).collect());
}

fn row(account: &AccountInfo) -> Vec<String> {
    let [objects, size] = usage_in_words(account.usage);
    let (buckets, quota) = (account.buckets.to_string(), quota::in_words(&account.quota));
    let limit = rate_limit::in_words(&account.rate_limit);
    vec![account.name.clone(), buckets, objects, size, quota, limit]
}
