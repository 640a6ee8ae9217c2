//! `ringfort apply` and `ringfort export`: a store's set-up as a file.

use crate::commands::admin_args::AdminArgs;
use crate::commands::layout::is_agreed;
use crate::commands::output::{print_json, print_warnings, printable};
use crate::failure::Failure;
use crate::secrets;
use clap::Args;
use ringfort_admin_api::setup::{
    ApplySetup, ExportQuery, GetSetup, PostSetup, RiskKind, SetupAction, SetupReport, SetupRisk,
};
use ringfort_control::file::{Secrecy, write_durably};
use ringfort_server::input::setup_file::{LoadedSetup, read_keys};
use ringfort_setup::{Setup, file};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct ApplyArgs {
    /// A YAML or JSON file, or - for the standard input
    file: PathBuf,
    /// Also remove what the file leaves out, except buckets with contents
    #[arg(long)]
    prune: bool,
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation at a terminal
    #[arg(long, short)]
    yes: bool,
    /// The key that opens the file's sealed secrets
    #[arg(long, env = "RINGFORT_SETUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct ExportArgs {
    /// A new file [default: the standard output]
    file: Option<PathBuf>,
    /// Include the secrets, sealed with the key in --key-file
    #[arg(long)]
    secrets: bool,
    /// A file with a key, as from `openssl rand -base64 32`
    #[arg(long, env = "RINGFORT_SETUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn apply(args: ApplyArgs) -> Result<(), Failure> {
    let file = LoadedSetup::read(&args.file, args.key_file.as_deref(), &secrets::environment)?;
    let (client, is_json) = (args.admin.client()?, args.admin.json);
    let doubts = file.doubts();
    let mut body = ApplySetup {
        setup: serde_json::to_value(file.setup()).map_err(Failure::failed)?,
        prune: args.prune,
        dry_run: args.dry_run || !is_json || !doubts.placeholders.is_empty(),
        agreed: None,
    };
    let mut report = client.call(PostSetup { body: body.clone() }).await?;
    let refused = doubts.new_placeholders(&report.changes);
    if refused.is_empty() {
        print_warnings(file.explain(&doubts.warnings).lines());
    } else {
        report = SetupReport {
            mistakes: refused,
            ..SetupReport::default()
        };
    }
    if is_json {
        if body.dry_run && !args.dry_run && report.mistakes.is_empty() {
            body.dry_run = false;
            report = client.call(PostSetup { body }).await?;
        }
        let mut json = serde_json::to_value(&report).map_err(Failure::failed)?;
        json["store"] = client.endpoint().into();
        json["warnings"] = serde_json::json!(doubts.warnings);
        print_json(&json)?;
    } else if report.mistakes.is_empty() {
        let profile = args
            .admin
            .profile_name()?
            .map(|it| format!(" (profile {it})"));
        outln!(
            "plan for the store at {}{}",
            client.endpoint(),
            profile.unwrap_or_default()
        );
        print_plan(&report, &file, args.prune);
        let asks = !args.yes && super::output::can_prompt() && !report.changes.is_empty();
        if args.dry_run {
            return Ok(());
        }
        if asks && !is_agreed()? {
            outln!("nothing was changed");
            return Ok(());
        }
        // After a prompt, or with `--prune`, the server may apply only the plan that was shown. Other runs accept a plan that has
        // changed since.
        (body.dry_run, body.agreed) = (false, (asks || args.prune).then_some(report.changes));
        report = client.call(PostSetup { body }).await?;
    }
    if !report.mistakes.is_empty() {
        let mistakes = file.explain(&report.mistakes);
        return Err(Failure::usage(format!("{mistakes}\nnothing was changed")));
    }
    if !report.failures.is_empty() {
        let failures = file.explain(&report.failures);
        return Err(Failure::failed(format!(
            "{failures}\nall other changes were made: remove the cause, and repeat the command"
        )));
    }
    if !is_json && !report.changes.is_empty() {
        outln!("applied");
    }
    Ok(())
}

fn print_plan(plan: &SetupReport, file: &LoadedSetup, prunes: bool) {
    let mut risks = BTreeMap::<_, Vec<&SetupRisk>>::new();
    for risk in plan.risks.iter().flatten() {
        risks.entry(&risk.path).or_default().push(risk);
    }
    for change in &plan.changes {
        outln!("{} {}", change.action, printable(&change.item));
        for line in change
            .fields
            .iter()
            .flat_map(|it| file::diff(change.action, it))
        {
            outln!("  {}", printable(&line));
        }
        for risk in risks.get(&change.path).into_iter().flatten() {
            outln!("  ! {}", printable(&risk.to_string()));
        }
    }
    for line in file.explain(&plan.undeclared).lines() {
        outln!("stays undeclared: {}", printable(line));
    }
    if !prunes && plan.undeclared.iter().any(|it| !it.path.is_empty()) {
        outln!(
            "note: to end what stays, give a field an empty value or a key `active: false`, or use --prune"
        );
    }
    for note in file.explain(&plan.notes).lines() {
        outln!("note: {}", printable(note));
    }
    let count = |action| plan.changes.iter().filter(|it| it.action == action).count();
    match plan.changes.is_empty() {
        true => outln!("no changes"),
        false => outln!(
            "{} to create, {} to update, {} to remove",
            count(SetupAction::Create),
            count(SetupAction::Update),
            count(SetupAction::Remove)
        ),
    }
    for (kind, what) in [
        (RiskKind::WidensAccess, "widen access"),
        (RiskKind::DeletesObjects, "delete objects"),
    ] {
        let marked = risks
            .values()
            .filter(|all| all.iter().any(|it| it.kind == kind));
        if let count @ 1.. = marked.count() {
            outln!("! {count} of them can {what}");
        }
    }
}

pub(crate) async fn export(args: ExportArgs) -> Result<(), Failure> {
    let key = match (args.secrets, &args.key_file) {
        (false, _) => None,
        (true, Some(path)) => read_keys(path)?.pop(),
        (true, None) => {
            return Err(Failure::usage(
                "secrets are exported only sealed: create a key with `openssl rand -base64 32 > setup.key`, and add --key-file setup.key",
            ));
        }
    };
    let path = args.file.filter(|path| path.as_os_str() != "-");
    // A file that somebody has written has comments and references, which an export lacks.
    if let Some(path) = path.as_ref().filter(|path| path.exists()) {
        let why = format!(
            "{} exists: choose another name, or redirect the output",
            path.display()
        );
        return Err(Failure::usage(why));
    }
    let query = ExportQuery {
        secrets: Some(args.secrets),
        operator: Some(true),
    };
    let exported = args.admin.call(GetSetup { query }).await?;
    // The parser's message might quote a secret.
    let setup: Setup = serde_json::from_value(exported.setup).map_err(|_| {
        Failure::failed(
            "the server has settings that this release does not know: use its own `ringfort`",
        )
    })?;
    let text = match args.admin.json {
        true => format!("{:#}\n", file::to_json(&setup, key.as_ref())),
        false => file::write(&setup, key.as_ref()),
    };
    match path {
        Some(path) => {
            write_durably(&path, text.as_bytes(), Secrecy::Plain).map_err(Failure::failed)?
        }
        None => (std::io::stdout().write_all(text.as_bytes())).map_err(Failure::failed)?,
    }
    print_warnings(&exported.warnings);
    Ok(())
}
