//! `ringfort doctor`: prints the health report. Exit code 1 if it has a problem.

use crate::advice::to_do;
use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{print_table, printable, span};
use crate::failure::{FAILED, Failure};
use clap::Args;
use ringfort_admin_api::claim::{Claim, ClaimState};
use ringfort_admin_api::health::{Diagnosis, Finding, GetDiagnosis};
use ringfort_admin_api::step::{Step, in_words};
use ringfort_doctor::advice::manual;
use ringfort_doctor::{SECOND_LOOK, confirmed, with_own_clock};
use ringfort_wire::environment::Environment;
use std::process::ExitCode;

/// A healthy store's report has at most so many lines, unless it is verbose.
const HEALTHY_LINES_MAX: usize = 5;

/// Whom to ask.
#[derive(Args)]
pub(crate) struct DoctorArgs {
    /// Also list every consequence, every note, and every claim with its evidence and age
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: DoctorArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let began = tokio::time::Instant::now();
    let mut report = client.call(GetDiagnosis {}).await?;
    if report.findings.iter().any(|finding| finding.may_pass) {
        tokio::time::sleep_until(began + SECOND_LOOK).await;
        report = confirmed(&report, client.call(GetDiagnosis {}).await?);
    }
    let now_ms =
        crate::embedded::host().map_or_else(|| Environment::os().now_ms(), |it| it.now_ms());
    let report = with_own_clock(report, now_ms);
    args.admin.print(&report, |report| match args.verbose {
        true => print_verbose(report),
        false => print_lines(&brief(report)),
    })?;
    Ok(match report.has_problems() {
        false => ExitCode::SUCCESS,
        true => ExitCode::from(FAILED),
    })
}

/// Prints lines that may hold clients' names.
pub(crate) fn print_lines(lines: &[String]) {
    for line in lines {
        outln!("{}", printable(line));
    }
}

fn brief(report: &Diagnosis) -> Vec<String> {
    let mut lines = match report.has_problems() {
        true => problems(report, false),
        false => vec![report.headline.clone(), checked(report)],
    };
    let mut notes = Vec::from_iter(report.causes().filter(|it| !it.is_problem));
    // The list may be cut short, so put held deletions first, then the notes about lag, which clients notice.
    notes.sort_by_key(|it| (it.code != "deletions-held", !it.code.ends_with("-lagging")));
    lines.extend(notes.into_iter().map(|it| {
        format!(
            "{} To do: {}",
            headline(it),
            in_words(&unprinted_steps(report, it))
        )
    }));
    let features = &report.features;
    if features.level < features.newest && features.obstacles.is_empty() {
        lines.push(format!("note  Feature level {}.", features.sentence()));
    }
    lines.extend(shared_hardware(report));
    if report.has_problems() {
        lines.push(count_of_problems(report));
    } else if lines.len() > HEALTHY_LINES_MAX {
        let more = lines.split_off(HEALTHY_LINES_MAX - 1).len();
        lines.push(format!(
            "{more} more notes: `ringfort doctor --verbose` shows them."
        ));
    }
    lines
}

/// The note about shared hardware. It is no finding, because a store on one machine may be just what its operator wants.
fn shared_hardware(report: &Diagnosis) -> Option<String> {
    let (shared, can_fail) = report.shared_hardware.as_ref().zip(report.can_fail)?;
    Some(format!("note  {shared} {can_fail}."))
}

/// What a healthy report rests on.
fn checked(report: &Diagnosis) -> String {
    let named = |label: &str, state| {
        let claims = report.claims.iter().filter(|claim| claim.state == state);
        let mut kinds: Vec<_> = claims.map(|claim| claim.kind).collect();
        kinds.dedup();
        let is_open = |kind| {
            let mut claims = report.claims.iter();
            claims.any(|it| it.kind == kind && it.state > state)
        };
        kinds.retain(|kind| !is_open(*kind));
        let names: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
        (!names.is_empty()).then(|| format!("{label}: {}.", names.join(", ").replace('_', " ")))
    };
    let parts = [
        named("Confirmed", ClaimState::Confirmed),
        named("Not confirmed yet", ClaimState::Unknown),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    match parts.is_empty() {
        true => report.replication.sentence.clone(),
        false => parts.join(" "),
    }
}

/// A paragraph for each cause that is a problem, worst first.
pub(crate) fn problems(report: &Diagnosis, is_verbose: bool) -> Vec<String> {
    let causes = report.causes().filter(|it| it.is_problem);
    causes
        .flat_map(|cause| paragraph(report, cause, is_verbose))
        .collect()
}

/// A finding and its remedy.
pub(crate) fn one_line(finding: &Finding) -> String {
    format!("{} To do: {}", headline(finding), finding.remedy)
}

fn headline(finding: &Finding) -> String {
    let label = if finding.is_problem {
        "PROBLEM"
    } else {
        "note"
    };
    format!("{label}  {}", finding.what)
}

fn paragraph(report: &Diagnosis, cause: &Finding, is_verbose: bool) -> Vec<String> {
    let mut lines = vec![headline(cause)];
    let is_named = |it: &Finding| {
        let mut words = cause.first_clause().split([' ', ',']);
        it.code.starts_with("node-") && words.any(|word| word == it.about)
    };
    for it in report.consequences(cause) {
        if is_verbose {
            let remedy = if it.remedy == cause.remedy {
                ""
            } else {
                &it.remedy
            };
            let parts = [it.what.as_str(), &it.risk, remedy];
            let parts: Vec<_> = parts.into_iter().filter(|it| !it.is_empty()).collect();
            lines.push(format!("   Also: {}", parts.join(" ")));
        } else if it.is_problem && !is_named(it) {
            lines.push(format!("   Also: {}.", it.first_clause()));
        }
    }
    if !cause.risk.is_empty() {
        lines.push(format!("   At risk: {}", cause.risk));
    }
    let own = unprinted_steps(report, cause);
    let problems = report.causes().filter(|it| it.is_problem);
    let sharing = problems
        .filter(|it| *it != cause && plan_start(it, cause).is_some())
        .count();
    if sharing > 0 && own == cause.steps {
        lines.push(format!("   One plan covers this problem and {sharing} more, so a step may be about another node or disk."));
    }
    lines.extend(to_do(&own));
    lines.push(String::new());
    lines
}

/// The steps of a finding, with a reference in the place of a plan that an earlier problem shows.
fn unprinted_steps(report: &Diagnosis, cause: &Finding) -> Vec<Step> {
    let mut steps = cause.steps.clone();
    let earlier = report.causes().take_while(|it| *it != cause);
    let mut problems = earlier.filter(|it| it.is_problem);
    if let Some((first, at)) = problems.find_map(|it| Some((it, plan_start(cause, it)?))) {
        let follow = manual(format!(
            "Follow the steps under \"{}\".",
            first.first_clause()
        ));
        steps.truncate(at);
        steps.push(match at {
            0 => follow,
            _ => follow.only_if("that does not help"),
        });
    }
    steps
}

/// Where the steps of `finding` go on with all those of `other`. It may have put a condition before the first of them.
fn plan_start(finding: &Finding, other: &Finding) -> Option<usize> {
    let (first, rest) = other.steps.split_first()?;
    let (own, before) = finding.steps.strip_suffix(rest)?.split_last()?;
    (!rest.is_empty() && own.text.ends_with(first.text.get(1..)?)).then_some(before.len())
}

fn count_of_problems(report: &Diagnosis) -> String {
    match report.causes().filter(|it| it.is_problem).count() {
        0 => report.headline.clone(),
        1 => "1 problem.".to_owned(),
        count => format!("{count} problems."),
    }
}

fn print_verbose(report: &Diagnosis) {
    print_lines(&[
        report.replication.sentence.clone(),
        format!("Feature level {}.", report.features.sentence()),
        String::new(),
    ]);
    if !report.claims.is_empty() {
        let rows = report.claims.iter().map(|it| claim_row(it, report.at_ms));
        print_table(&["CLAIM", "OF", "STATE", "AGE", "EVIDENCE"], rows.collect());
        outln!("");
    }
    for cause in report.causes() {
        print_lines(&paragraph(report, cause, true));
    }
    print_lines(shared_hardware(report).as_slice());
    print_lines(&[count_of_problems(report)]);
}

fn claim_row(claim: &Claim, now_ms: u64) -> Vec<String> {
    let state = match (claim.is_overdue, claim.needs_action()) {
        (true, _) => "OVERDUE".to_owned(),
        (false, true) => claim.state.name().to_uppercase(),
        (false, false) => claim.state.name().to_owned(),
    };
    let age = claim.at_ms.map(|at_ms| now_ms.saturating_sub(at_ms));
    vec![
        claim.kind.name().replace('_', " "),
        match claim.subject.as_str() {
            "" => "-".to_owned(),
            subject => subject.to_owned(),
        },
        state,
        age.map_or("-".to_owned(), |age_ms| span(age_ms / 1_000)),
        claim.evidence.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::claim::ClaimKind;
    use ringfort_doctor::conclude;

    fn finding(code: &str, is_problem: bool, what: &str) -> Finding {
        Finding {
            code: code.to_owned(),
            is_problem,
            what: what.to_owned(),
            steps: vec![manual("Act.")],
            ..Finding::default()
        }
    }

    #[test]
    fn a_healthy_store_fits_in_five_lines_and_says_what_is_not_confirmed() {
        let report = conclude(Diagnosis {
            findings: vec![finding("a", false, "A note."); 7],
            claims: vec![
                Claim::confirmed(ClaimKind::Serving, "", String::new(), 0),
                Claim::confirmed(ClaimKind::Tier, "A", String::new(), 0),
                Claim::unknown(ClaimKind::Tier, "B", String::new(), None, false),
            ],
            ..Diagnosis::default()
        });
        assert_eq!(
            brief(&report),
            [
                "No problems.",
                "Confirmed: serving. Not confirmed yet: tier.",
                "note  A note. To do: Act.",
                "note  A note. To do: Act.",
                "5 more notes: `ringfort doctor --verbose` shows them."
            ]
        );
    }

    #[test]
    fn held_deletions_are_never_cut_off() {
        let mut findings = vec![finding("a-lagging", false, "A note."); 7];
        findings.push(finding("deletions-held", false, "Held."));
        let report = conclude(Diagnosis {
            findings,
            ..Diagnosis::default()
        });
        assert_eq!(brief(&report)[2], "note  Held. To do: Act.");
    }

    #[test]
    fn a_plan_is_printed_once_and_says_that_it_is_shared() {
        let plan = vec![manual("Start n3."), manual("Wait.")];
        let longer = vec![
            manual("Free space."),
            manual("Start n3.").only_if("that does not help"),
            manual("Wait."),
        ];
        let report = conclude(Diagnosis {
            findings: vec![
                finding("a", true, "Down.").with_steps(plan.clone()),
                finding("b", true, "Closed.").with_steps(plan.clone()),
                finding("c", true, "Full.").with_steps(longer),
                finding("d", false, "Gone.").with_steps(plan),
            ],
            ..Diagnosis::default()
        });
        let text = brief(&report).join("\n");
        for once in ["n3", "Free space", "One plan", "this problem and 2 more"] {
            assert_eq!(text.matches(once).count(), 1, "{text}");
        }
        assert_eq!(
            text.matches("the steps under \"Down\"").count(),
            3,
            "{text}"
        );
    }

    #[test]
    fn a_cause_is_printed_once_with_its_consequences_and_its_worst_risk() {
        let short = finding("partitions-short", true, "Partitions lack a replica. More.");
        let down = finding("node-silent", true, "Node n3 is down.");
        let report = conclude(Diagnosis {
            findings: vec![
                short.of(ClaimKind::Redundant).risking("Much."),
                down.of(ClaimKind::Cluster).risking("Little."),
            ],
            ..Diagnosis::default()
        });
        assert_eq!(
            brief(&report),
            [
                "PROBLEM  Node n3 is down.",
                "   Also: Partitions lack a replica.",
                "   At risk: Much.",
                "   To do: Act.",
                "",
                "1 problem."
            ]
        );
    }
}
