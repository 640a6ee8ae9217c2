//! `ringfort user` and `ringfort group`: the users of an account.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{missing, moment, print_record, print_table, printable};
use crate::commands::sign_in_test::{self, TestArgs};
use crate::failure::Failure;
use crate::input::text;
use clap::{Args, Subcommand};
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, IdentityInfo, IdentityList, PostIdentityChange,
};
use ringfort_admin_api::people::PersonInfo;
use ringfort_catalog::identity_rules::DISABLED_POLICY;
use serde_json::json;
use std::path::Path;
use std::process::ExitCode;

/// The last two columns appear only for people from a provider.
const USER_HEADER: [&str; 8] = [
    "USER",
    "GROUPS",
    "POLICIES",
    "ACCESS KEYS",
    "CREATED",
    "STATUS",
    "PERSON",
    "KEYS PAUSE",
];
/// The last column appears only for groups with links.
const GROUP_HEADER: [&str; 5] = ["GROUP", "USERS", "POLICIES", "CREATED", "LINKS"];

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
    /// Show a person's entry, groups and rights at the provider, without their password. Exits with 1 if they cannot sign in
    Test(TestArgs),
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
    /// Add a user to a group, or with --link all people of a provider's group
    #[command(alias = "add")]
    AddUser(MemberArgs),
    /// Remove a user or a link from a group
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

/// A group, and a user or a link.
#[derive(Args)]
pub(crate) struct MemberArgs {
    /// The group
    group: String,
    /// The user
    #[arg(required_unless_present = "link")]
    user: Option<String>,
    /// A provider's group, in place of a user: ldap:DN, or oidc:VALUE for a value of the groups claim
    #[arg(long, conflicts_with = "user")]
    link: Option<String>,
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
pub(crate) async fn run_user(command: UserCommand) -> Result<ExitCode, Failure> {
    let done = match command {
        UserCommand::Test(args) => return sign_in_test::run(args).await,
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
    };
    done.map(|()| ExitCode::SUCCESS)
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
        GroupCommand::AddUser(args) => change_members(args, true).await,
        GroupCommand::RemoveUser(args) => change_members(args, false).await,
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

async fn change_members(args: MemberArgs, adds: bool) -> Result<(), Failure> {
    let (group, user) = (args.group, args.user.unwrap_or_default());
    let wanted = match (args.link, adds) {
        (None, true) => IdentityChange::AddToGroup { user, group },
        (None, false) => IdentityChange::RemoveFromGroup { user, group },
        (Some(link), true) => IdentityChange::LinkGroup { group, link },
        (Some(link), false) => IdentityChange::UnlinkGroup { group, link },
    };
    change(&args.account, &wanted).await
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
        // Show the optional columns only if some row has them.
        let usual = row(&IdentityInfo::default()).len();
        let rows = Vec::from_iter(all.iter().map(&row));
        let columns = rows.iter().map(Vec::len).fold(usual, usize::max);
        print_table(&header[..columns], rows);
    })
}

fn user_row(user: &IdentityInfo) -> Vec<String> {
    let mut names = policies(user);
    // The status shows this mark.
    names.retain(|name| !user.is_disabled || *name != DISABLED_POLICY);
    let mut groups = user.groups.clone();
    if let Some(person) = &user.person {
        names.extend(person.claimed_policies.iter().map(String::as_str));
        groups.extend(
            person
                .linked_groups
                .iter()
                .map(|it| format!("{it} (linked)")),
        );
        groups.extend(
            person
                .unconfirmed_groups
                .iter()
                .map(|it| format!("{it} (denials only)")),
        );
    }
    let mut row = vec![
        user.name.clone(),
        groups.join(", "),
        names.join(", "),
        user.access_keys.join(", "),
        moment(user.created_ms),
        status(user),
    ];
    if let Some(person) = &user.person {
        row.extend([
            format!("{} at {}", person.login, person.provider),
            keys_pause(person),
        ]);
    }
    row
}

pub(super) fn keys_pause(person: &PersonInfo) -> String {
    match person.is_paused {
        true => "paused now".to_owned(),
        false => moment(person.keys_pause_ms),
    }
}

fn group_row(group: &IdentityInfo, users: &[IdentityInfo]) -> Vec<String> {
    let members = members(group, users).join(", ");
    let mut row = vec![
        group.name.clone(),
        members,
        policies(group).join(", "),
        moment(group.created_ms),
    ];
    row.extend((!group.links.is_empty()).then(|| group.links.join("; ")));
    row
}

fn members<'a>(group: &IdentityInfo, users: &'a [IdentityInfo]) -> Vec<&'a str> {
    let members = users.iter().filter(|user| {
        let linked = user.person.iter().flat_map(|it| &it.linked_groups);
        user.groups.iter().chain(linked).any(|it| *it == group.name)
    });
    members.map(|user| user.name.as_str()).collect()
}

pub(super) fn status(user: &IdentityInfo) -> String {
    match user.person.as_ref().and_then(|it| it.suspension.as_ref()) {
        _ if user.is_disabled => "disabled".to_owned(),
        Some(why) => format!("suspended: {why}"),
        None => "enabled".to_owned(),
    }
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
    let changed = changed.map_err(Failure::failed)?;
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
