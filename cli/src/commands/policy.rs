//! `ringfort policy`: managed policies, and who may do what with a bucket, and why.

use crate::commands::admin_args::AdminArgs;
use crate::commands::identity::{AccountArgs, NameArgs, change, read_document};
use crate::commands::output::{moment, print_json, print_table, printable};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::identity::{Holder, IdentityChange};
use ringfort_admin_api::policy::{ExplainRequest, ExplainedStatement, Explanation, PostExplain};
use ringfort_policy::Policy;
use std::path::{Path, PathBuf};

const EXAMPLE: &str = r#"To let the user ann use only the bucket photos, save this as photos.json:
    {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*",
      "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}]}
Then run:
    $ ringfort policy create photos --file photos.json
    $ ringfort policy attach photos --user ann"#;

/// What to do with policies.
#[derive(Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create a managed policy
    #[command(after_help = EXAMPLE)]
    Create(SetArgs),
    /// Create a managed policy, or replace its document
    Set(SetArgs),
    /// List the managed policies of an account
    List(AccountArgs),
    /// Print the document of a managed policy
    Show(NameArgs),
    /// Delete a managed policy; it must not be attached to a user, group or role
    Delete(NameArgs),
    /// Attach a managed policy to a user or a group
    Attach(HolderArgs),
    /// Detach a managed policy from a user or a group
    Detach(HolderArgs),
    /// Show whether a request is allowed, and which statement decides
    Explain(ExplainArgs),
}

/// A policy and its document.
#[derive(Args)]
pub(crate) struct SetArgs {
    /// Its name
    name: String,
    /// A file with the policy (JSON, as on AWS)
    #[arg(long)]
    file: PathBuf,
    #[command(flatten)]
    account: AccountArgs,
}

/// A policy, and who has it.
#[derive(Args)]
pub(crate) struct HolderArgs {
    /// The name of a managed policy of the account or of AWS, such as AmazonS3ReadOnlyAccess
    name: String,
    /// The user
    #[arg(long, required_unless_present = "group", conflicts_with = "group")]
    user: Option<String>,
    /// The group
    #[arg(long)]
    group: Option<String>,
    #[command(flatten)]
    account: AccountArgs,
}

impl HolderArgs {
    fn holder(&self) -> Holder {
        match (&self.user, &self.group) {
            (Some(user), _) => Holder::User(user.clone()),
            (None, group) => Holder::Group(group.clone().unwrap_or_default()),
        }
    }
}

/// The request to explain.
#[derive(Args)]
pub(crate) struct ExplainArgs {
    /// The bucket, or an object in it: BUCKET or BUCKET/KEY
    target: String,
    /// The action, as in policies: s3:GetObject, s3:ListBucket, …
    #[arg(long)]
    action: String,
    /// The access key that signs the request [default: none; the request is anonymous]
    #[arg(long)]
    access_key: Option<String>,
    /// In place of --access-key: a user of the bucket's account, such as a person who has no key
    #[arg(long, conflicts_with = "access_key")]
    user: Option<String>,
    /// A condition key of the request and its value, such as aws:SourceIp=10.0.0.1 (repeatable)
    #[arg(long = "condition", value_name = "KEY=VALUE", value_parser = read_condition)]
    conditions: Vec<(String, String)>,
    #[command(flatten)]
    admin: AdminArgs,
}

fn read_condition(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if key.contains(':') => Ok((key.to_owned(), value.to_owned())),
        _ => Err("use KEY=VALUE, such as aws:SourceIp=10.0.0.1".to_owned()),
    }
}

/// Runs the command.
pub(crate) async fn run(command: PolicyCommand) -> Result<(), Failure> {
    match command {
        PolicyCommand::Explain(args) => explain(args).await,
        PolicyCommand::Create(args) => create(args).await,
        PolicyCommand::Set(args) => set(args).await,
        PolicyCommand::List(account) => list(&account).await,
        PolicyCommand::Show(args) => show(&args).await,
        PolicyCommand::Delete(NameArgs { name, account }) => {
            change(&account, &IdentityChange::DeletePolicy { name }).await
        }
        PolicyCommand::Attach(args) => {
            let (policy, to) = (args.name.clone(), args.holder());
            change(&args.account, &IdentityChange::Attach { policy, to }).await
        }
        PolicyCommand::Detach(args) => {
            let (policy, from) = (args.name.clone(), args.holder());
            change(&args.account, &IdentityChange::Detach { policy, from }).await
        }
    }
}

async fn create(args: SetArgs) -> Result<(), Failure> {
    let policies = args.account.list().await?.policies;
    if policies
        .iter()
        .any(|it| it.name.eq_ignore_ascii_case(&args.name))
    {
        return Err(Failure::failed(format!(
            "the policy {} exists: `ringfort policy set` replaces its document",
            printable(&args.name)
        )));
    }
    set(args).await
}

async fn set(args: SetArgs) -> Result<(), Failure> {
    let (name, document) = (args.name, read_identity_policy(&args.file)?);
    change(&args.account, &IdentityChange::SetPolicy { name, document }).await
}

/// Reads the policy of a user, a role or a key from a file, and warns of actions without effect. The gateway reports errors.
pub(crate) fn read_identity_policy(path: &Path) -> Result<String, Failure> {
    let document = read_document(path)?;
    if let Ok(policy) = Policy::parse_of_identity(&document) {
        for warning in policy.diagnostics.warnings {
            errln!("warning: {}: {warning}", path.display());
        }
    }
    Ok(document)
}

async fn list(account: &AccountArgs) -> Result<(), Failure> {
    let listed = account.list().await?;
    if account.admin.json {
        return print_json(&listed.policies);
    }
    let rows = listed.policies.into_iter().map(|policy| {
        let has = |held: &[String]| held.contains(&policy.name);
        let users = listed.users.iter().filter(|user| has(&user.attached));
        let groups = listed.groups.iter().filter(|group| has(&group.attached));
        let names: Vec<&str> = users.chain(groups).map(|it| it.name.as_str()).collect();
        let changed = moment(policy.updated_ms);
        vec![policy.name.clone(), names.join(", "), changed]
    });
    print_table(&["POLICY", "ATTACHED TO", "CHANGED"], rows.collect());
    Ok(())
}

async fn show(args: &NameArgs) -> Result<(), Failure> {
    let listed = args.account.list().await?;
    let found = listed
        .policies
        .into_iter()
        .find(|it| it.name.eq_ignore_ascii_case(&args.name));
    let policy = found
        .ok_or_else(|| Failure::failed(format!("there is no policy {}", printable(&args.name))))?;
    args.account
        .admin
        .print(&policy, |policy| outln!("{}", policy.document))
}

async fn explain(args: ExplainArgs) -> Result<(), Failure> {
    let (bucket, key) = match args.target.split_once('/') {
        Some((bucket, key)) if !key.is_empty() => (bucket, Some(key.to_owned())),
        _ => (args.target.trim_end_matches('/'), None),
    };
    let body = ExplainRequest {
        user: args.user,
        access_key: args.access_key,
        action: args.action,
        key,
        conditions: args.conditions,
    };
    let name = bucket.to_owned();
    let explained = args.admin.call(PostExplain { name, body }).await?;
    args.admin.print(explained, print_explanation)
}

fn print_explanation(explained: Explanation) {
    let outcome = if explained.is_allowed {
        "allowed"
    } else {
        "denied"
    };
    let reason = printable(&explained.reason);
    if explained.depends_on.is_empty() {
        outln!("{outcome}: {reason}");
    } else {
        let keys = explained.depends_on.join(", ");
        outln!(
            "depends on {}: give the request's values with --condition. Without them, it is {outcome}: {reason}",
            printable(&keys)
        );
    }
    if !explained.statements.is_empty() {
        let rows = explained.statements.into_iter().map(row);
        let header = ["POLICY", "STATEMENT", "LINE", "EFFECT", "APPLIES"];
        print_table(&header, rows.collect());
    }
}

fn row(statement: ExplainedStatement) -> Vec<String> {
    let name = match statement.sid {
        Some(sid) => format!("{} {sid}", statement.number),
        None => statement.number.to_string(),
    };
    let applies = match statement.mismatch {
        _ if !statement.depends_on.is_empty() => {
            format!("depends on {}", statement.depends_on.join(", "))
        }
        None => "yes".to_owned(),
        Some(mismatch) => format!("no: {mismatch}"),
    };
    let policy = statement.policy;
    vec![
        policy.unwrap_or_else(|| "the bucket's policy".to_owned()),
        name,
        statement.line.to_string(),
        statement.effect,
        applies,
    ]
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_a_key_and_a_value() {
        let read = read_condition("aws:Referer=https://a/?b=c").unwrap();
        assert_eq!(
            read,
            ("aws:Referer".to_owned(), "https://a/?b=c".to_owned())
        );
        for wrong in ["aws:SourceIp", "ip=1", "=", ""] {
            assert!(read_condition(wrong).is_err(), "{wrong}");
        }
    }
}
