//! `ringfort user` and `ringfort group`: the users of an account.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{missing, moment, print_record, print_table, printable};
use crate::failure::{Failure, OLDER_RELEASE};
use crate::input::text;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, IdentityInfo, IdentityList, PostIdentityChange,
};
use ringfort_catalog::identity_rules::DISABLED_POLICY;
use serde_json::json;
use std::path::Path;

const USER_HEADER: [&str; 6] = [
    "USER",
    "GROUPS",
    "POLICIES",
    "ACCESS KEYS",
    "CREATED",
    "STATUS",
];
const GROUP_HEADER: [&str; 4] = ["GROUP", "USERS", "POLICIES", "CREATED"];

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
    /// Show a user with its groups, policies and access keys
    Show(NameArgs),
    /// Disable a user; when the command returns, no gateway accepts its keys or sessions
    Disable(NameArgs),
    /// Enable a disabled user. Keys that were disabled themselves stay so
    Enable(NameArgs),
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
    /// Show a group with its users and policies
    Show(NameArgs),
    /// Delete a group, but not its users
    Delete(NameArgs),
    /// Add a user to a group
    #[command(alias = "add")]
    AddUser(MemberArgs),
    /// Remove a user from a group
    #[command(alias = "remove")]
    RemoveUser(MemberArgs),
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
        self.admin.call(GetIdentities { account }).await
    }
}

/// Runs `ringfort user`.
pub(crate) async fn run_user(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(NameArgs { name, account }) => {
            change(&account, &IdentityChange::CreateUser { name }).await
        }
        UserCommand::Delete(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DeleteUser { name }).await
        }
        UserCommand::Disable(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DisableUser { name }).await
        }
        UserCommand::Enable(NameArgs { name, account }) => {
            change(&account, &IdentityChange::EnableUser { name }).await
        }
        UserCommand::List(account) => print_all(
            &account.admin,
            &account.list().await?.users,
            &USER_HEADER,
            user_row,
        ),
        UserCommand::Show(NameArgs { name, account }) => {
            let users = account.list().await?.users;
            let user = find(&users, &name).ok_or_else(|| missing("user", &name))?;
            print_record(account.admin.json, user, &USER_HEADER, &user_row(user))
        }
    }
}

/// Runs `ringfort group`.
pub(crate) async fn run_group(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::Create(NameArgs { name, account }) => {
            change(&account, &IdentityChange::CreateGroup { name }).await
        }
        GroupCommand::Delete(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DeleteGroup { name }).await
        }
        GroupCommand::AddUser(MemberArgs {
            group,
            user,
            account,
        }) => change(&account, &IdentityChange::AddToGroup { user, group }).await,
        GroupCommand::RemoveUser(MemberArgs {
            group,
            user,
            account,
        }) => change(&account, &IdentityChange::RemoveFromGroup { user, group }).await,
        GroupCommand::List(account) => {
            let IdentityList { users, groups, .. } = account.list().await?;
            print_all(&account.admin, &groups, &GROUP_HEADER, |it| {
                group_row(it, &users)
            })
        }
        GroupCommand::Show(NameArgs { name, account }) => {
            let IdentityList { users, groups, .. } = account.list().await?;
            let group = find(&groups, &name).ok_or_else(|| missing("group", &name))?;
            let mut shown = json!(group);
            shown["users"] = json!(members(group, &users));
            print_record(
                account.admin.json,
                &shown,
                &GROUP_HEADER,
                &group_row(group, &users),
            )
        }
    }
}

/// As in IAM, the case of a name does not count.
pub(super) fn find<'a>(all: &'a [IdentityInfo], name: &str) -> Option<&'a IdentityInfo> {
    all.iter().find(|it| it.name.eq_ignore_ascii_case(name))
}

pub(super) fn print_all(
    admin: &AdminArgs,
    all: &[IdentityInfo],
    header: &[&str],
    row: impl Fn(&IdentityInfo) -> Vec<String>,
) -> Result<(), Failure> {
    admin.print(all, |all| {
        print_table(header, all.iter().map(row).collect());
    })
}

fn user_row(user: &IdentityInfo) -> Vec<String> {
    let mut names = policies(user);
    // The status shows this mark.
    names.retain(|name| !user.is_disabled || *name != DISABLED_POLICY);
    vec![
        user.name.clone(),
        user.groups.join(", "),
        names.join(", "),
        user.access_keys.join(", "),
        moment(user.created_ms),
        status(user),
    ]
}

fn group_row(group: &IdentityInfo, users: &[IdentityInfo]) -> Vec<String> {
    let members = members(group, users).join(", ");
    vec![
        group.name.clone(),
        members,
        policies(group).join(", "),
        moment(group.created_ms),
    ]
}

fn members<'a>(group: &IdentityInfo, users: &'a [IdentityInfo]) -> Vec<&'a str> {
    let members = users
        .iter()
        .filter(|user| user.groups.contains(&group.name));
    members.map(|user| user.name.as_str()).collect()
}

pub(super) fn status(user: &IdentityInfo) -> String {
    if user.is_disabled {
        "disabled"
    } else {
        "enabled"
    }
    .to_owned()
}

/// The names of all policies that a user or a group has.
fn policies(identity: &IdentityInfo) -> Vec<&str> {
    let inline = identity.inline.iter().map(|policy| policy.name.as_str());
    let attached = identity.attached.iter().map(String::as_str);
    attached.chain(inline).collect()
}

/// Makes a change and says so.
pub(crate) async fn change(account: &AccountArgs, change: &IdentityChange) -> Result<(), Failure> {
    let client = account.admin.client()?;
    let body = change.clone();
    let changed = client
        .call(PostIdentityChange {
            account: account.account.clone(),
            body,
        })
        .await;
    // Release 0.3.0 cannot read these changes.
    let is_new = matches!(
        change,
        IdentityChange::DisableUser { .. } | IdentityChange::EnableUser { .. }
    );
    let changed = changed.map_err(|error| match error {
        AdminError::Refused { problem, .. } if is_new && problem.code == "Malformed" => {
            Failure::failed(OLDER_RELEASE)
        }
        error => Failure::failed(error),
    })?;
    account.admin.print(&changed, |changed| {
        outln!("{}", printable(&changed.done));
    })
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
