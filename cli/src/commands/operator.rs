//! `ringfort operator`: the people who run the cluster. They are users of the operators' account.

use crate::commands::admin_args::AdminArgs;
use crate::commands::identity::{self, AccountArgs};
use crate::commands::output::{missing, print_json, print_record, printable};
use crate::failure::Failure;
use clap::{ArgGroup, Args, Subcommand};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, IdentityInfo, InlinePolicy, PostIdentityChange,
};
use ringfort_admin_api::message::{CreateKey, CreatedKey, GetKeys, KeyRole, PostKey};
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_catalog::identity_rules::DISABLED_POLICY;
use serde_json::json;

/// The inline policy that holds an operator's rights.
const POLICY_NAME: &str = "operator";
const ALL_RIGHTS: &str = "admin:*";
const HEADER: [&str; 4] = ["OPERATOR", "RIGHTS", "ACCESS KEYS", "STATUS"];

/// What to do with operators.
#[derive(Subcommand)]
pub(crate) enum OperatorCommand {
    /// Create an operator and print its access key. If it exists, --read-only or --right replaces its rights
    Create(AddArgs),
    /// List operators
    List(AdminArgs),
    /// Show an operator's rights and access keys
    Show(NameArgs),
    /// Replace an operator's rights
    #[command(group = ArgGroup::new("rights").args(["read_only", "right"]).required(true))]
    Set(AddArgs),
    /// Disable an operator; its keys and sessions stop working until it is enabled
    Disable(NameArgs),
    /// Enable a disabled operator
    Enable(NameArgs),
    /// Delete an operator; its keys and sessions stop working
    Delete(NameArgs),
}

#[derive(Args)]
pub(crate) struct NameArgs {
    /// The operator's name
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// An operator and its rights.
#[derive(Args)]
pub(crate) struct AddArgs {
    /// The operator's name
    name: String,
    /// Grant only the rights that change nothing and reveal no secret
    #[arg(long, conflicts_with = "right")]
    read_only: bool,
    /// Grant only this right, such as admin:Maintain, or '*' for all (repeatable) [default for `create`: all rights]
    #[arg(long, value_delimiter = ',', value_parser = parse_right)]
    right: Vec<&'static str>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `ringfort operator`.
pub(crate) async fn run(command: OperatorCommand) -> Result<(), Failure> {
    let (admin, change) = match command {
        OperatorCommand::Create(args) => return add(args).await,
        OperatorCommand::List(admin) => return list(&admin).await,
        OperatorCommand::Show(NameArgs { name, admin }) => {
            let operator = find(&admin, &name).await?;
            return print_record(admin.json, &operator, &HEADER, &row(&operator));
        }
        OperatorCommand::Set(args) => {
            let user = find(&args.admin, &args.name).await?.name;
            (args.admin.clone(), set_rights(user, &args.rights()))
        }
        OperatorCommand::Disable(NameArgs { name, admin }) => {
            (admin, IdentityChange::DisableUser { name })
        }
        OperatorCommand::Enable(NameArgs { name, admin }) => {
            (admin, IdentityChange::EnableUser { name })
        }
        OperatorCommand::Delete(NameArgs { name, admin }) => {
            (admin, IdentityChange::DeleteUser { name })
        }
    };
    identity::change(&operators(&admin), &change).await
}

fn operators(admin: &AdminArgs) -> AccountArgs {
    AccountArgs {
        account: OPERATORS_ACCOUNT.to_owned(),
        admin: admin.clone(),
    }
}

async fn list(admin: &AdminArgs) -> Result<(), Failure> {
    let users = operators(admin).list().await?.users;
    identity::print_all(admin, &users, &HEADER, row)?;
    if !admin.json {
        let keys = admin.call(GetKeys {}).await?.keys;
        for key in keys.iter().filter(|it| it.is_operator) {
            let id = printable(&key.access_key);
            outln!("The key {id} also has every right.");
        }
    }
    Ok(())
}

async fn find(admin: &AdminArgs, name: &str) -> Result<IdentityInfo, Failure> {
    let users = operators(admin).list().await?.users;
    identity::find(&users, name)
        .cloned()
        .ok_or_else(|| missing("operator", name))
}

impl AddArgs {
    fn rights(&self) -> Vec<&'static str> {
        match self.right[..] {
            [] if self.read_only => vec!["admin:Read*"],
            [] => vec![ALL_RIGHTS],
            _ => self.right.clone(),
        }
    }
}

fn set_rights(user: String, rights: &[&str]) -> IdentityChange {
    let statement = json!({ "Effect": "Allow", "Action": rights, "Resource": "*" });
    IdentityChange::SetUserPolicy {
        user,
        name: POLICY_NAME.to_owned(),
        document: json!({ "Version": "2012-10-17", "Statement": statement }).to_string(),
    }
}

async fn add(args: AddArgs) -> Result<(), Failure> {
    if !args.read_only && args.right.is_empty() {
        let users = operators(&args.admin).list().await?.users;
        if identity::find(&users, &args.name).is_some_and(is_limited) {
            return Err(Failure::failed(format!(
                "the operator {} exists, and would get every right: name its rights with --read-only or --right",
                printable(&args.name)
            )));
        }
    }
    let (rights, name) = (args.rights(), args.name);
    let key = grant(&args.admin.client()?, &name, &rights).await?;
    let (id, secret) = key.map(|key| (key.access_key, key.secret_key)).unzip();
    if args.admin.json {
        return print_json(
            &json!({ "name": name, "rights": rights, "access_key": id, "secret_key": secret }),
        );
    }
    outln!("operator    {name}\nrights      {}", rights.join(", "));
    if let Some((id, secret)) = id.zip(secret) {
        outln!(
            "access key  {id}\nsecret key  {secret}\n\n\
             The secret is shown only now. Sign in to the console with it, or use ACCESS_KEY:SECRET_KEY as the admin token."
        );
    }
    Ok(())
}

/// Whether an operator has been given something other than all rights. An interrupted `create` leaves a user with nothing.
fn is_limited(user: &IdentityInfo) -> bool {
    let lists = [&user.attached, &user.groups, &user.access_keys];
    let is_blank = user.inline.is_empty() && lists.iter().all(|it| it.is_empty());
    let mut granted = user.inline.iter().filter_map(granted_by);
    !is_blank && !granted.any(|it| it == ALL_RIGHTS)
}

/// Returns a new key unless the operator has one. Repeating the call finishes an interrupted one.
async fn grant(
    client: &AdminClient,
    name: &str,
    rights: &[&str],
) -> Result<Option<CreatedKey>, AdminError> {
    let account = OPERATORS_ACCOUNT.to_owned();
    let users = client.call(GetIdentities { account }).await?.users;
    let change = |body| {
        let account = OPERATORS_ACCOUNT.to_owned();
        client.call(PostIdentityChange { account, body })
    };
    let existing = identity::find(&users, name);
    if existing.is_none() {
        let name = name.to_owned();
        change(IdentityChange::CreateUser { name }).await?;
    }
    change(set_rights(name.to_owned(), rights)).await?;
    if existing.is_some_and(|user| !user.access_keys.is_empty()) {
        return Ok(None);
    }
    let key = CreateKey {
        name: String::new(),
        role: KeyRole::ByPolicy,
        buckets: None,
        owner: Some(OPERATORS_ACCOUNT.to_owned()),
        new_account: false,
        own_buckets_only: false,
        access_key: None,
        secret_key: None,
        user: Some(name.to_owned()),
        expires_ms: None,
        policy: None,
    };
    client.call(PostKey { body: key }).await.map(Some)
}

fn row(user: &IdentityInfo) -> Vec<String> {
    let inline = user.inline.iter().filter(|it| it.name != DISABLED_POLICY);
    let mut rights: Vec<String> = inline
        .map(|policy| granted_by(policy).unwrap_or_else(|| format!("policy {}", policy.name)))
        .collect();
    rights.extend(user.attached.iter().map(|name| format!("policy {name}")));
    rights.extend(user.groups.iter().map(|name| format!("group {name}")));
    let keys = user.access_keys.join(", ");
    vec![
        user.name.clone(),
        rights.join(", "),
        keys,
        identity::status(user),
    ]
}

/// The rights in a policy that [`grant`] wrote.
fn granted_by(policy: &InlinePolicy) -> Option<String> {
    let document: serde_json::Value = serde_json::from_str(&policy.document).ok()?;
    let rights: Vec<String> =
        serde_json::from_value(document["Statement"]["Action"].clone()).ok()?;
    (policy.name == POLICY_NAME).then(|| rights.join(", "))
}

fn parse_right(text: &str) -> Result<&'static str, String> {
    let actions = Right::ALL.iter().map(|right| right.action());
    let actions: Vec<_> = actions.chain(["admin:*"]).collect();
    let wanted = format!("admin:{}", text.trim().trim_start_matches("admin:"));
    let found = actions
        .iter()
        .find(|action| action.eq_ignore_ascii_case(&wanted));
    found
        .copied()
        .ok_or_else(|| format!("the rights are {}", actions.join(", ")))
}
