//! `ringfort role`: roles that users and programs assume for temporary credentials.

use crate::commands::identity::{AccountArgs, NameArgs, read_document};
use crate::commands::output::{moment, print_table, printable, span};
use crate::commands::policy::read_identity_policy;
use crate::failure::Failure;
use crate::settings::DurationArg;
use clap::{Args, Subcommand};
use ringfort_admin_api::role::{DeleteRole, GetRole, GetRoles, PostRole, RoleInfo, RolePolicy};
use std::path::PathBuf;

/// What to do with roles.
#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// Create a role
    Create(CreateArgs),
    /// List the roles of an account
    List(AccountArgs),
    /// Show a role with its policies
    Show(NameArgs),
    /// Delete a role and its policies, and end its sessions
    Delete(NameArgs),
}

/// The role to create.
#[derive(Args)]
pub(crate) struct CreateArgs {
    /// Its name
    name: String,
    /// A file with the trust policy, which defines who can assume the role
    #[arg(long, value_name = "FILE")]
    trust: PathBuf,
    /// A file with a policy that defines what sessions can do; the file's name becomes the policy's name (repeatable)
    #[arg(long = "policy", value_name = "FILE")]
    policies: Vec<PathBuf>,
    /// The longest duration of a session, 1h to 12h
    #[arg(long, default_value = "1h")]
    max_session: DurationArg,
    /// A description
    #[arg(long, default_value = "")]
    description: String,
    #[command(flatten)]
    account: AccountArgs,
}

/// Runs the command.
pub(crate) async fn run(command: RoleCommand) -> Result<(), Failure> {
    match command {
        RoleCommand::Create(args) => create(args).await?,
        RoleCommand::List(args) => list(&args).await?,
        RoleCommand::Show(NameArgs { name, account }) => {
            let AccountArgs { account, admin } = account;
            let found = admin.call(GetRole { account, name }).await?;
            admin.print(&found, print_role)?;
        }
        RoleCommand::Delete(NameArgs { name, account }) => {
            let AccountArgs { account, admin } = account;
            let deleted = admin.call(DeleteRole { account, name }).await?;
            admin.print(&deleted, |deleted| {
                outln!("deleted {}", printable(&deleted.deleted));
            })?;
        }
    }
    Ok(())
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let AccountArgs { account, admin } = args.account;
    let policies = args.policies.iter().map(|path| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        Ok(RolePolicy {
            name: name.into_owned(),
            document: read_identity_policy(path)?,
        })
    });
    let body = RoleInfo {
        arn: String::new(),
        account,
        name: args.name,
        description: args.description,
        session_max_s: u32::try_from(args.max_session.0.as_secs()).unwrap_or(u32::MAX),
        created_ms: 0,
        trust: read_document(&args.trust)?,
        policies: policies.collect::<Result<_, Failure>>()?,
        attached: Vec::new(),
    };
    let account = body.account.clone();
    let created = admin.call(PostRole { account, body }).await?;
    admin.print(&created, print_role)
}

async fn list(args: &AccountArgs) -> Result<(), Failure> {
    let account = args.account.clone();
    let list = args.admin.call(GetRoles { account }).await?;
    args.admin.print(list, |list| {
        let rows = list.roles.into_iter().map(|role| {
            vec![
                role.name,
                (role.policies.len() + role.attached.len()).to_string(),
                span(u64::from(role.session_max_s)),
                moment(role.created_ms),
                role.description,
            ]
        });
        let header = ["ROLE", "POLICIES", "MAX SESSION", "CREATED", "DESCRIPTION"];
        print_table(&header, rows.collect());
    })
}

fn print_role(role: &RoleInfo) {
    outln!("role         {}", printable(&role.name));
    outln!("arn          {}", printable(&role.arn));
    outln!("max session  {}", span(u64::from(role.session_max_s)));
    outln!("created      {}", moment(role.created_ms));
    if !role.description.is_empty() {
        outln!("description  {}", printable(&role.description));
    }
    if !role.attached.is_empty() {
        let attached = role.attached.join(", ");
        outln!("managed      {}", printable(&attached));
    }
    outln!("\ntrust policy:\n{}", shown(&role.trust));
    for policy in &role.policies {
        let (name, document) = (printable(&policy.name), shown(&policy.document));
        outln!("\npolicy {name}:\n{document}");
    }
}

/// A document with its line breaks, and without what else could steer a terminal.
fn shown(document: &str) -> String {
    let lines = document.lines().map(printable);
    lines.collect::<Vec<_>>().join("\n")
}
