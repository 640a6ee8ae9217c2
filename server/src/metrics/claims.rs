//! The health report as gauges. Labels are kinds, states and codes only: the endpoint is anonymous, and subjects name buckets.

use metrics::{describe_gauge, gauge};
use ringfort_admin_api::claim::{Claim, ClaimKind, ClaimState};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Diagnosis, HealthState};
use std::collections::BTreeSet;

const STATE: &str = "ringfort_health_state";
const CLAIMS: &str = "ringfort_health_claims";
const PROBLEMS: &str = "ringfort_health_problems";
const FAILURES_SURVIVED: &str = "ringfort_health_failures_survived";
const DELETIONS_HELD: &str = "ringfort_deletions_held";

pub(super) fn describe() {
    describe_gauge!(
        DELETIONS_HELD,
        "1 while the health report says that background jobs delete nothing, for example after a restore."
    );
    describe_gauge!(
        FAILURES_SURVIVED,
        "How many more failures every object survives; 0 also if that is unknown. Labels: `of` (`disk`, `node`, `zone`)."
    );
    describe_gauge!(
        STATE,
        "1 for the report's state; `unknown`: there is no recent report. Labels: `state` (`healthy`, `degraded`, `critical`, \
         `unknown`)."
    );
    describe_gauge!(
        CLAIMS,
        "Claims. Labels: `kind`, `state` (`confirmed`, `unknown`, `broken`)."
    );
    describe_gauge!(
        PROBLEMS,
        "Problems that `ringfort doctor` lists, without their consequences. Labels: `code`."
    );
}

/// Remembers the codes that have a series, so that a problem that has ended reads 0.
pub(super) struct HealthGauges {
    codes: BTreeSet<String>,
}

impl HealthGauges {
    /// One code has a series from the start, so that a healthy store shows 0 problems instead of no data.
    pub(super) fn new() -> Self {
        Self {
            codes: BTreeSet::from(["node-silent".to_owned()]),
        }
    }

    /// Without a report, the state is unknown, and nothing is confirmed.
    pub(super) fn set(&mut self, report: Option<&Diagnosis>) {
        let none = Diagnosis::default();
        let report = report.unwrap_or(&none);
        for state in HealthState::ALL {
            gauge!(STATE, "state" => state.name()).set(u8::from(state == report.state));
        }
        for &kind in ClaimKind::ALL {
            for state in ClaimState::ALL {
                let is_so = |claim: &&Claim| (claim.kind, claim.state) == (kind, state);
                gauge!(CLAIMS, "kind" => kind.name(), "state" => state.name())
                    .set(count(report.claims.iter().filter(is_so)));
            }
        }
        let can_fail = report.can_fail.unwrap_or_default();
        for (of, failures) in [
            ("disk", can_fail.disks),
            ("node", can_fail.nodes),
            ("zone", can_fail.zones),
        ] {
            gauge!(FAILURES_SURVIVED, "of" => of).set(super::float(failures));
        }
        let held = FindingCode::DeletionsHeld.name();
        gauge!(DELETIONS_HELD).set(count(report.findings.iter().filter(|it| it.code == held)));
        let problems = || report.causes().filter(|finding| finding.is_problem);
        self.codes.extend(problems().map(|it| it.code.clone()));
        for code in &self.codes {
            gauge!(PROBLEMS, "code" => code.clone())
                .set(count(problems().filter(|it| it.code == *code)));
        }
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics_exporter_prometheus::PrometheusBuilder;
    use ringfort_admin_api::health::Finding;
    use ringfort_doctor::conclude;

    #[test]
    fn gauges_name_no_subject_and_forget_an_old_report() {
        let (recorder, mut gauges) = (
            PrometheusBuilder::new().build_recorder(),
            HealthGauges::new(),
        );
        let mut show = |report| {
            metrics::with_local_recorder(&recorder, || gauges.set(report));
            recorder.handle().render()
        };
        let report = conclude(Diagnosis {
            findings: vec![Finding {
                code: "replication-failing".to_owned(),
                about: "acme-merger to dr".to_owned(),
                is_problem: true,
                claim: Some(ClaimKind::RemoteCopy),
                ..Finding::default()
            }],
            ..Diagnosis::default()
        });
        let shown = show(Some(&report));
        assert!(!shown.contains("acme"));
        assert!(shown.contains(r#"problems{code="replication-failing"} 1"#));
        assert!(shown.contains(r#"claims{kind="remote_copy",state="broken"} 1"#));
        assert!(shown.contains(r#"state{state="degraded"} 1"#));
        let shown = show(None);
        assert!(shown.contains(r#"problems{code="replication-failing"} 0"#));
        assert!(shown.contains(r#"state{state="unknown"} 1"#));
    }
}
