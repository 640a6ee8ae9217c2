//! `ringfort operator`: the people who run the cluster. They are users of the operators' account.

use crate::commands::admin_args::AdminArgs;
use crate::commands::identity::{self, AccountArgs};
use crate::commands::output::{print_json, print_table};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, InlinePolicy, PostIdentityChange,
};
use ringfort_admin_api::message::{CreateKey, CreatedKey, KeyRole, PostKey};
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use serde_json::json;
use std::process::ExitCode;

/// The inline policy that holds an operator's rights.
const POLICY_NAME: &str = "operator";

/// What to do with operators.
#[derive(Subcommand)]
pub(crate) enum OperatorCommand {
    /// Create an operator and print its access key, or replace an operator's rights
    Add(AddArgs),
    /// List operators
    List(AdminArgs),
    /// Delete an operator; its keys and sessions stop working
    Remove {
        /// The operator's name
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

/// An operator and its rights.
#[derive(Args)]
pub(crate) struct AddArgs {
    /// The operator's name
    name: String,
    /// Grant only the rights that change nothing and reveal no secret
    #[arg(long, conflicts_with = "right")]
    read_only: bool,
    /// Grant only this right, such as admin:Maintain (repeatable) [default: all rights]
    #[arg(long, value_delimiter = ',', value_parser = parse_right)]
    right: Vec<&'static str>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `ringfort operator`.
pub(crate) async fn run(command: OperatorCommand) -> Result<ExitCode, Failure> {
    let operators = |admin| AccountArgs {
        account: OPERATORS_ACCOUNT.to_owned(),
        admin,
    };
    match command {
        OperatorCommand::Add(args) => add(args).await,
        OperatorCommand::List(admin) => list(&operators(admin)).await,
        OperatorCommand::Remove { name, admin } => {
            identity::change(&operators(admin), &IdentityChange::DeleteUser { name }).await
        }
    }
}

async fn add(args: AddArgs) -> Result<ExitCode, Failure> {
    let (name, mut rights) = (args.name, args.right);
    if rights.is_empty() {
        rights.push(if args.read_only {
            "admin:Read*"
        } else {
            "admin:*"
        });
    }
    let key = grant(&args.admin.client()?, &name, &rights)
        .await
        .map_err(Failure::failed)?;
    let (id, secret) = key.map(|key| (key.access_key, key.secret_key)).unzip();
    if args.admin.json {
        print_json(
            &json!({ "name": name, "rights": rights, "access_key": id, "secret_key": secret }),
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    anstream::println!("operator    {name}\nrights      {}", rights.join(", "));
    if let Some((id, secret)) = id.zip(secret) {
        anstream::println!(
            "access key  {id}\nsecret key  {secret}\n\n\
             The secret is shown only now. Sign in to the console with it, or use ACCESS_KEY:SECRET_KEY as the admin token."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a new key unless the operator has one. Repeating the call finishes an interrupted one.
async fn grant(
    client: &AdminClient,
    name: &str,
    rights: &[&str],
) -> Result<Option<CreatedKey>, AdminError> {
    let users = client
        .call(GetIdentities {
            account: OPERATORS_ACCOUNT.to_owned(),
        })
        .await?
        .users;
    let change = |body| {
        client.call(PostIdentityChange {
            account: OPERATORS_ACCOUNT.to_owned(),
            body,
        })
    };
    let existing = users
        .iter()
        .find(|user| user.name.eq_ignore_ascii_case(name));
    if existing.is_none() {
        let name = name.to_owned();
        change(IdentityChange::CreateUser { name }).await?;
    }
    let statement = json!({ "Effect": "Allow", "Action": rights, "Resource": "*" });
    let policy = IdentityChange::SetUserPolicy {
        user: name.to_owned(),
        name: POLICY_NAME.to_owned(),
        document: json!({ "Version": "2012-10-17", "Statement": statement }).to_string(),
    };
    change(policy).await?;
    if existing.is_some_and(|user| !user.access_keys.is_empty()) {
        return Ok(None);
    }
    let key = CreateKey {
        name: String::new(),
        role: KeyRole::ByPolicy,
        buckets: None,
        owner: Some(OPERATORS_ACCOUNT.to_owned()),
        access_key: None,
        secret_key: None,
        user: Some(name.to_owned()),
        expires_ms: None,
        policy: None,
    };
    client.call(PostKey { body: key }).await.map(Some)
}

async fn list(account: &AccountArgs) -> Result<ExitCode, Failure> {
    let users = account.list().await?.users;
    if account.admin.json {
        print_json(&users)?;
        return Ok(ExitCode::SUCCESS);
    }
    let rows = users.into_iter().map(|user| {
        let mut rights: Vec<String> = user
            .inline
            .iter()
            .map(|policy| granted_by(policy).unwrap_or_else(|| format!("policy {}", policy.name)))
            .collect();
        rights.extend(user.attached.iter().map(|name| format!("policy {name}")));
        rights.extend(user.groups.iter().map(|name| format!("group {name}")));
        vec![user.name, rights.join(", "), user.access_keys.join(", ")]
    });
    print_table(&["OPERATOR", "RIGHTS", "ACCESS KEYS"], rows.collect());
    Ok(ExitCode::SUCCESS)
}

/// The rights in a policy that [`grant`] wrote.
fn granted_by(policy: &InlinePolicy) -> Option<String> {
    let document: serde_json::Value = serde_json::from_str(&policy.document).ok()?;
    let rights: Vec<String> =
        serde_json::from_value(document["Statement"]["Action"].clone()).ok()?;
    (policy.name == POLICY_NAME).then(|| rights.join(", "))
}

fn parse_right(text: &str) -> Result<&'static str, String> {
    let actions: Vec<_> = Right::ALL.iter().map(|right| right.action()).collect();
    let wanted = format!("admin:{}", text.trim().trim_start_matches("admin:"));
    let found = actions
        .iter()
        .find(|action| action.eq_ignore_ascii_case(&wanted));
    found
        .copied()
        .ok_or_else(|| format!("the rights are {}", actions.join(", ")))
}
