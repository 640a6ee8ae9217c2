//! `ringfort doctor`: what is wrong with the cluster and what to do, in sentences. Exit code 1 if something is.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::print_json;
use crate::failure::{FAILED, Failure};
use clap::Args;
use ringfort_admin_api::doctor::confirmed;
use ringfort_admin_api::health::{Diagnosis, Finding, GetDiagnosis};
use std::process::ExitCode;
use std::time::Duration;

/// The pause between two checks, to rule out brief problems: a missed answer, a layout on its way.
const SECOND_LOOK: Duration = Duration::from_secs(3);

/// Whom to ask.
#[derive(Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: DoctorArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let mut diagnosis = client
        .call(GetDiagnosis {})
        .await
        .map_err(Failure::failed)?;
    if diagnosis.findings.iter().any(|finding| finding.may_pass) {
        tokio::time::sleep(SECOND_LOOK).await;
        let second = client
            .call(GetDiagnosis {})
            .await
            .map_err(Failure::failed)?;
        diagnosis = Diagnosis {
            findings: confirmed(&diagnosis.findings, second.findings.clone()),
            ..second
        };
    }
    let is_ill = diagnosis.findings.iter().any(|finding| finding.is_problem);
    if args.admin.json {
        print_json(&diagnosis)?;
    } else {
        print(&diagnosis);
    }
    Ok(match is_ill {
        false => ExitCode::SUCCESS,
        true => ExitCode::from(FAILED),
    })
}

fn print(diagnosis: &Diagnosis) {
    anstream::println!("{}", diagnosis.replication.sentence);
    anstream::println!("Feature level {}.", diagnosis.features.sentence());
    let (problems, notes): (Vec<_>, Vec<_>) = diagnosis
        .findings
        .iter()
        .partition(|finding| finding.is_problem);
    for finding in &problems {
        print_finding("PROBLEM", finding);
    }
    for finding in &notes {
        print_finding("note", finding);
    }
    match problems.len() {
        0 => anstream::println!("\nNo problems."),
        1 => anstream::println!("\n1 problem."),
        count => anstream::println!("\n{count} problems."),
    }
}

fn print_finding(kind: &str, finding: &Finding) {
    anstream::println!("\n{kind}  {}\n   To do: {}", finding.what, finding.remedy);
}
