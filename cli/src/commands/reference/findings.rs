//! The page on findings, from their table.

use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::finding::{CauseRule, FindingCode, FindingDefinition, OUTAGES};

const INTRODUCTION: &str = "# Findings

These are the codes in `ringfort doctor --json` and in the metric `ringfort_health_problems`, by the [claim](../guide/monitor.md#claims)
that they speak against. The finding itself says whether it is a problem or a note, and gives the exact command.

A finding that follows from another problem names that in `caused_by`, and ends with it.";

pub(super) fn page() -> String {
    let outages = names(&OUTAGES.concat());
    let mut page = format!("{INTRODUCTION} An *outage* is any of\n{outages}.\n");
    for &claim in ClaimKind::ALL {
        page += &format!("\n## `{}`\n\n", claim.name());
        page += "| Code | Meaning | What to do | Can follow from |\n|---|---|---|---|\n";
        let rows = FindingCode::ALL.iter().map(|code| code.definition());
        page.extend(rows.filter(|it| it.claim == claim).map(row));
    }
    page
}

fn row(finding: &FindingDefinition) -> String {
    let causes = finding.causes.iter().map(|rule| match rule {
        CauseRule::Any(codes) | CauseRule::SameSubject(codes) | CauseRule::Named(codes) => {
            names(codes)
        }
        CauseRule::Outage => "an outage".to_owned(),
        CauseRule::Failure => names(&[FindingCode::PartitionsWithoutQuorum, FindingCode::DiskFull]),
        CauseRule::Feature => "a problem of its link, site, target, tier or import".to_owned(),
    });
    let causes = Vec::from_iter(causes).join(", ");
    let (name, meaning, remedy) = (finding.name, finding.meaning, finding.remedy);
    format!("| `{name}` | {meaning} | {remedy} | {causes} |\n")
}

fn names(codes: &[FindingCode]) -> String {
    Vec::from_iter(codes.iter().map(|code| format!("`{}`", code.name()))).join(", ")
}
