//! `ringfort profile`: saved admin endpoints and tokens.

use crate::commands::admin_args::ConnectionArgs;
use crate::commands::output::{missing, print_json, print_record, print_table};
use crate::failure::Failure;
use crate::profiles::{DEFAULT_NAME, Profiles};
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::message::{Deleted, GetStatus};
use ringfort_wire::task::boxed;
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;

const HEADER: [&str; 4] = ["PROFILE", "ADMIN ENDPOINT", "TRUSTS", "FILE"];

/// What to do with profiles.
#[derive(Subcommand)]
pub(crate) enum ProfileCommand {
    /// Test an admin endpoint and a token, and save them in a file that only you can read
    Create(CreateArgs),
    /// List your profiles
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show a profile, without its token
    Show(NameArgs),
    /// Delete a profile. Its token stays valid
    Delete {
        /// The profile's name
        name: String,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

#[derive(Args)]
pub(crate) struct NameArgs {
    /// The profile's name. Commands that name no store use the one called `default`
    #[arg(default_value = DEFAULT_NAME)]
    name: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    saved: NameArgs,
    /// Replace the whole profile of this name
    #[arg(long)]
    replace: bool,
    /// Save it without trying it
    #[arg(long)]
    skip_test: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// A profile without its token.
#[derive(Serialize)]
struct ProfileInfo {
    name: String,
    admin_endpoint: String,
    has_own_ca: bool,
    file: String,
}

/// Runs the command.
#[boxed]
pub(crate) async fn run(command: ProfileCommand) -> Result<ExitCode, Failure> {
    let profiles = Profiles::of_user()?;
    match command {
        ProfileCommand::Create(args) => create(&profiles, &args).await?,
        ProfileCommand::List { json } => return list(&profiles, json),
        ProfileCommand::Show(NameArgs { name, json }) => {
            let info = describe(&profiles, &name)?;
            print_record(json, &info, &HEADER, &row(&info))?;
        }
        ProfileCommand::Delete { name, json } => match (profiles.delete(&name)?, json) {
            (false, _) => return Err(missing("profile", &name)),
            (true, true) => print_json(&Deleted { deleted: name })?,
            (true, false) => outln!("deleted the profile {name}"),
        },
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(profiles: &Profiles, args: &CreateArgs) -> Result<(), Failure> {
    let name = &args.saved.name;
    if profiles.path(name)?.exists() && !args.replace {
        return Err(Failure::usage(format!(
            "the profile {name} exists: add --replace"
        )));
    }
    let profile = args.connection.to_profile()?;
    let client = profile.client()?;
    if !args.skip_test {
        match client.call(GetStatus {}).await {
            // Only a valid key can lack a right.
            Ok(_) | Err(AdminError::Refused { status: 403, .. }) => {}
            Err(error) => return Err(Failure::failed(format!("nothing was saved: {error}"))),
        }
    }
    profiles.write(name, &profile)?;
    if args.saved.json {
        return print_json(&describe(profiles, name)?);
    }
    let usage = match name.as_str() {
        DEFAULT_NAME => "commands that name no store use it".to_owned(),
        name => format!("use it with --profile {name}, or set RINGFORT_PROFILE={name}"),
    };
    outln!(
        "saved the profile {name} for {}: {usage}",
        profile.endpoint()
    );
    Ok(())
}

/// A damaged profile does not hide the others.
fn list(profiles: &Profiles, is_json: bool) -> Result<ExitCode, Failure> {
    let (mut infos, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for name in profiles.names()? {
        match describe(profiles, &name) {
            Ok(info) => infos.push(info),
            Err(failure) => {
                errln!("ringfort: {failure}");
                code = ExitCode::FAILURE;
            }
        }
    }
    match is_json {
        true => print_json(&json!({ "profiles": infos }))?,
        false => print_table(&HEADER, infos.iter().map(row).collect()),
    }
    Ok(code)
}

fn describe(profiles: &Profiles, name: &str) -> Result<ProfileInfo, Failure> {
    let profile = profiles
        .read(name)?
        .ok_or_else(|| missing("profile", name))?;
    Ok(ProfileInfo {
        name: name.to_owned(),
        admin_endpoint: profile.endpoint().to_owned(),
        has_own_ca: profile.has_own_ca(),
        file: profiles.path(name)?.display().to_string(),
    })
}

fn row(info: &ProfileInfo) -> Vec<String> {
    let trusts = match (info.has_own_ca, info.admin_endpoint.starts_with("https:")) {
        (true, _) => "its own authorities",
        (false, true) => "the machine's authorities",
        (false, false) => "no TLS",
    };
    let cells = [info.name.as_str(), &info.admin_endpoint, trusts, &info.file];
    cells.map(str::to_owned).into()
}
