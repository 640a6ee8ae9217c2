//! Builds findings, and reads a report.

use super::{Cause, Diagnosis, Finding};
use crate::claim::ClaimKind;
use crate::finding::FindingCode;
use crate::step::{Step, in_words};
use ringfort_wire::cause::FailureCause;

impl Diagnosis {
    /// Whether an operator has to act.
    pub fn has_problems(&self) -> bool {
        self.findings.iter().any(|finding| finding.is_problem)
    }

    /// Whether a problem may be gone after [`SECOND_LOOK`].
    pub fn needs_second_look(&self) -> bool {
        self.findings.iter().any(|it| it.is_problem && it.may_pass)
    }

    /// The findings that follow from no other, worst first.
    pub fn causes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.caused_by.is_none())
    }

    /// The findings that follow from `cause`.
    pub fn consequences<'a>(&'a self, cause: &'a Finding) -> impl Iterator<Item = &'a Finding> {
        self.findings.iter().filter(|finding| {
            let named = finding.caused_by.as_ref();
            named.is_some_and(|it| (&it.code, &it.about) == (&cause.code, &cause.about))
        })
    }
}

impl Finding {
    /// What is wrong, up to the first full stop or colon, and without a parenthesis that this would cut.
    pub fn first_clause(&self) -> &str {
        let ends = [". ", ": "].into_iter().filter_map(|it| self.what.find(it));
        let first = ends.min().and_then(|end| self.what.get(..end));
        let first = first.unwrap_or(&self.what).trim_end_matches('.');
        match first.rsplit_once(" (") {
            Some((before, aside)) if !aside.contains(')') => before,
            _ => first,
        }
    }

    /// Replaces its steps, and the remedy that they generate.
    #[must_use]
    pub fn with_steps(mut self, steps: Vec<Step>) -> Self {
        self.remedy = in_words(&steps);
        self.steps = steps;
        self
    }

    /// Marks a finding that may pass within seconds.
    #[must_use]
    pub fn passing(mut self) -> Self {
        self.may_pass = true;
        self
    }

    /// Makes it a consequence of a lost quorum or a full disk, if that is why its job has failed.
    #[must_use]
    pub fn failing_with(self, cause: Option<FailureCause>) -> Self {
        match cause {
            Some(FailureCause::NoQuorum) => {
                self.caused_by(FindingCode::PartitionsWithoutQuorum, "")
            }
            Some(FailureCause::DisksFull) => self.caused_by(FindingCode::DiskFull, ""),
            _ => self,
        }
    }

    /// Names the kind of claim that it speaks against.
    #[must_use]
    pub fn of(mut self, claim: ClaimKind) -> Self {
        self.claim = Some(claim);
        self
    }

    /// Says what is at risk.
    #[must_use]
    pub fn risking(mut self, risk: impl Into<String>) -> Self {
        self.risk = risk.into();
        self
    }

    /// Makes it a consequence of the problem with this code, if the report has one. An empty `about` matches any subject.
    #[must_use]
    pub fn caused_by(mut self, code: FindingCode, about: &str) -> Self {
        let (code, about) = (code.name().to_owned(), about.to_owned());
        self.caused_by = Some(Cause { code, about });
        self
    }
}
