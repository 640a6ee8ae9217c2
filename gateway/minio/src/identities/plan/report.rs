//! The lines of a plan's report.

use super::Planner;
use crate::Omission;

impl Planner<'_> {
    pub(super) fn report(&mut self, kind: &str, name: &str, added: Result<(), String>) {
        if let Err(why) = added {
            self.skip(kind, name, &format!("not imported: {why}"));
        }
    }

    pub(super) fn skip(&mut self, kind: &str, name: &str, reason: &str) {
        let omission = Omission::skipped(&format!("{kind} {name}"), reason);
        self.plan.report.omissions.push(omission);
    }

    pub(super) fn note_name(&mut self, kind: &str, source: &str, name: &str) {
        if source != name {
            self.note(
                kind,
                source,
                &format!("named {name} here, because its own name is taken or invalid"),
            );
        }
    }

    pub(super) fn note(&mut self, kind: &str, name: &str, reason: &str) {
        self.plan
            .report
            .omissions
            .push(Omission::note(&format!("{kind} {name}"), reason));
    }
}
