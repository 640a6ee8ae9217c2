//! `ringfort user` and `ringfort group`: the users of an account.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{moment, print_json, print_table, printable};
use crate::failure::Failure;
use crate::input::text;
use clap::{Args, Subcommand};
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, IdentityInfo, IdentityList, PostIdentityChange,
};
use std::path::Path;
use std::process::ExitCode;

/// Whose users, groups, roles and policies.
#[derive(Args)]
pub(crate) struct AccountArgs {
    /// The account
    #[arg(long, alias = "owner", default_value = "root")]
    pub(crate) account: String,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// What to do with users.
#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user without rights or keys. `ringfort policy attach` and `ringfort key create --user` add them
    Create(NameArgs),
    /// List the users of an account
    List(AccountArgs),
    /// Delete a user and its access keys; when the command returns, no gateway accepts them
    Delete(NameArgs),
}

/// What to do with groups.
#[derive(Subcommand)]
pub(crate) enum GroupCommand {
    /// Create a group. Its policies apply to its users
    Create(NameArgs),
    /// List the groups of an account
    List(AccountArgs),
    /// Delete a group, but not its users
    Delete(NameArgs),
    /// Add a user to a group
    Add(MemberArgs),
    /// Remove a user from a group
    Remove(MemberArgs),
}

/// A user, a group, a role or a policy.
#[derive(Args)]
pub(crate) struct NameArgs {
    /// Its name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) account: AccountArgs,
}

/// A group and a user.
#[derive(Args)]
pub(crate) struct MemberArgs {
    /// The group
    group: String,
    /// The user
    user: String,
    #[command(flatten)]
    account: AccountArgs,
}

impl AccountArgs {
    /// The users, groups and managed policies of the account.
    pub(crate) async fn list(&self) -> Result<IdentityList, Failure> {
        let account = self.account.clone();
        let listed = self.admin.client()?.call(GetIdentities { account }).await;
        listed.map_err(Failure::failed)
    }
}

/// Runs `ringfort user`.
pub(crate) async fn run_user(command: UserCommand) -> Result<ExitCode, Failure> {
    match command {
        UserCommand::Create(NameArgs { name, account }) => {
            change(&account, &IdentityChange::CreateUser { name }).await
        }
        UserCommand::Delete(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DeleteUser { name }).await
        }
        UserCommand::List(account) => {
            let users = account.list().await?.users;
            if account.admin.json {
                print_json(&users)?;
                return Ok(ExitCode::SUCCESS);
            }
            let rows = users.into_iter().map(|user| {
                let (groups, policies) = (user.groups.join(", "), policies(&user));
                let keys = user.access_keys.join(", ");
                vec![user.name, groups, policies, keys, moment(user.created_ms)]
            });
            let header = ["USER", "GROUPS", "POLICIES", "ACCESS KEYS", "CREATED"];
            print_table(&header, rows.collect());
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Runs `ringfort group`.
pub(crate) async fn run_group(command: GroupCommand) -> Result<ExitCode, Failure> {
    match command {
        GroupCommand::Create(NameArgs { name, account }) => {
            change(&account, &IdentityChange::CreateGroup { name }).await
        }
        GroupCommand::Delete(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DeleteGroup { name }).await
        }
        GroupCommand::Add(MemberArgs {
            group,
            user,
            account,
        }) => change(&account, &IdentityChange::AddToGroup { user, group }).await,
        GroupCommand::Remove(MemberArgs {
            group,
            user,
            account,
        }) => change(&account, &IdentityChange::RemoveFromGroup { user, group }).await,
        GroupCommand::List(account) => {
            let IdentityList { users, groups, .. } = account.list().await?;
            if account.admin.json {
                print_json(&groups)?;
                return Ok(ExitCode::SUCCESS);
            }
            let rows = groups.into_iter().map(|group| {
                let members = users
                    .iter()
                    .filter(|user| user.groups.contains(&group.name));
                let members: Vec<&str> = members.map(|user| user.name.as_str()).collect();
                let (members, policies) = (members.join(", "), policies(&group));
                vec![group.name, members, policies, moment(group.created_ms)]
            });
            print_table(&["GROUP", "USERS", "POLICIES", "CREATED"], rows.collect());
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// The names of all policies that a user or a group has.
fn policies(identity: &IdentityInfo) -> String {
    let inline = identity.inline.iter().map(|policy| policy.name.as_str());
    let attached = identity.attached.iter().map(String::as_str);
    attached.chain(inline).collect::<Vec<_>>().join(", ")
}

/// Makes a change and says so.
pub(crate) async fn change(
    account: &AccountArgs,
    change: &IdentityChange,
) -> Result<ExitCode, Failure> {
    let client = account.admin.client()?;
    let body = change.clone();
    let changed = client
        .call(PostIdentityChange {
            account: account.account.clone(),
            body,
        })
        .await;
    let changed = changed.map_err(Failure::failed)?;
    match account.admin.json {
        true => print_json(&changed)?,
        false => anstream::println!("{}", printable(&changed.done)),
    }
    Ok(ExitCode::SUCCESS)
}

/// A policy from a file.
pub(crate) fn read_document(path: &Path) -> Result<String, Failure> {
    let document = text::read("policy", path)?;
    match text::json_mistake(&document) {
        // The same exit code and error code as for the mistakes that the server finds.
        Some(mistake) => Err(Failure::failed(format!(
            "{}: {mistake} (MalformedPolicy)",
            path.display()
        ))),
        None => Ok(document.trim_start().to_owned()),
    }
}
