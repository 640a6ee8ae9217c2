//! Names the cause of a difference between the two sites, from what has happened to them. Pure.

use super::super::view::{Aspect, Difference, Question, VersionName, View};
use super::actions::FAR_YEAR;
use crate::whole::exemption::Exemption;
use crate::whole::feature::{Feature, Features};
use crate::whole::objects::{BRIEF, COLD, THINNED, TIER};
use std::collections::BTreeSet;

/// Lifecycle rules remove versions only below these.
const EXPIRING: [&str; 2] = [BRIEF, THINNED];

/// What has happened that can make the sites differ.
#[derive(Default)]
pub(super) struct Causes {
    pub(super) features: Features,
    /// Versions whose deletion for good was not owed to the other site.
    pub(super) kept: BTreeSet<VersionName>,
    /// Objects that an accident has made current at the follower, when the leader had nothing left to send above them.
    pub(super) revived: BTreeSet<VersionName>,
    /// What a deposed site never sent, and still has. The next planned switch sends it.
    pub(super) unsent: BTreeSet<Question>,
    /// What the leader has written since it took over. The follower's rules must spare these while the leader has them.
    pub(super) of_this_term: BTreeSet<VersionName>,
    /// What both sites were seen to have since the leader took over. The follower's rules must spare these too.
    pub(super) shared: BTreeSet<VersionName>,
    /// While neither site has lifecycle rules: what clients have written since the rules went.
    pub(super) unruled: Option<BTreeSet<VersionName>>,
}

impl Causes {
    pub(super) fn begin_term(&mut self) {
        self.of_this_term.clear();
        self.shared.clear();
    }

    /// Until a rolled-back site is paired again, its own rules spare nothing, and the link does not resend what they remove.
    pub(super) fn note_unpaired(&mut self) {
        self.shared.clear();
        let written = std::mem::take(&mut self.of_this_term).into_iter();
        self.of_this_term = written.filter(|it| !self.may_expire(&it.0)).collect();
    }

    /// Notes versions that both sites have. No earlier erasure or expiry explains it if one of them goes missing.
    pub(super) fn note_shared(&mut self, names: BTreeSet<VersionName>) {
        self.kept.retain(|it| !names.contains(it));
        self.shared.extend(names);
    }

    /// Whether the follower must have this version for as long as the leader does.
    pub(super) fn is_owed(&self, name: &VersionName) -> bool {
        self.of_this_term.contains(name) || self.shared.contains(name)
    }

    fn has_met_rules(&self, name: &VersionName) -> bool {
        self.unruled.as_ref().is_none_or(|it| !it.contains(name))
    }

    pub(super) fn may_expire(&self, key: &str) -> bool {
        self.features.contains(&Feature::Lifecycle) && EXPIRING.iter().any(|it| key.starts_with(it))
    }

    pub(super) fn may_expire_current(&self, key: &str) -> bool {
        self.may_expire(key) && key.starts_with(BRIEF)
    }

    fn may_move(&self, key: &str) -> bool {
        self.may_expire(key)
            || (self.features.contains(&Feature::Lifecycle) && key.starts_with(COLD))
    }

    /// `None`: nothing explains it.
    pub(super) fn explain(&self, difference: &Difference, views: [&View; 2]) -> Option<Exemption> {
        let Difference { question, answers } = difference;
        let mentions = |text: &str| answers.iter().any(|it| it.contains(text));
        let (name, aspect) = match question {
            Question::Version(name, aspect) => (name, aspect),
            Question::Current(key) => return self.explain_current(key, views),
            Question::Setting(_)
            | Question::Identities
            | Question::Key(_)
            | Question::Access(_)
            | Question::Order(_) => {
                return None;
            }
        };
        // The view that alone has an answer.
        let only = answers
            .iter()
            .position(String::is_empty)
            .map(|at| views[1 - at]);
        match aspect {
            // Without rules, the new leader cannot have removed it since the switch.
            Aspect::Listed if self.is_owed(name) && !views[1].has(name) && !has_rules(views) => {
                None
            }
            Aspect::Listed => {
                let view = only?;
                let cause = self.explain_absence(name)?;
                (cause != Exemption::RulesRunApart || self.may_be_due(name, view)).then_some(cause)
            }
            Aspect::Content | Aspect::Encryption => None,
            Aspect::Tags | Aspect::Hold | Aspect::Retention | Aspect::Acl => {
                self.explain_unsent(question)
            }
            // An upload's class travels with it, even if its bytes move later.
            Aspect::Place => {
                let is_cold = answers.iter().all(|it| it.contains(TIER));
                (is_cold || (mentions(TIER) && self.may_move(&name.0) && self.has_met_rules(name)))
                    .then_some(Exemption::RulesRunApart)
            }
            // The header follows from the rules, and from whether the version is current.
            Aspect::Expiry => only
                .filter(|view| view.newest(&name.0).as_ref() == Some(name))
                .filter(|_| self.may_expire_current(&name.0) && has_rules(views))
                .map(|_| Exemption::RulesRunApart),
        }
    }

    /// Whether a rule could remove a version that `view` shows. No rule takes a locked one, or a current object that it does not cover.
    fn may_be_due(&self, name: &VersionName, view: &View) -> bool {
        let hold = view.answer(&Question::Version(name.clone(), Aspect::Hold));
        // An earlier leader may have removed it before it was locked here.
        let is_locked = self.of_this_term.contains(name)
            && (hold.ends_with("ON")
                || view
                    .retentions
                    .get(name)
                    .is_some_and(|it| it.until.starts_with(FAR_YEAR)));
        let is_current = view.answer(&Question::Current(name.0.clone())) == name.1;
        !is_locked && (!is_current || self.may_expire_current(&name.0))
    }

    /// Rules can only hide a current object, only while they are set, and not behind a kept copy.
    fn may_have_expired(&self, key: &str, views: [&View; 2]) -> bool {
        let current = Question::Current(key.to_owned());
        let newest = views[1].history(key).last();
        let newest = newest.map(|id| (key.to_owned(), id.clone()));
        self.may_expire_current(key)
            && has_rules(views)
            && views[1].answer(&current).is_empty()
            && newest.is_none_or(|it| views[0].has(&it) || !self.kept.contains(&it))
    }

    /// A key shows something else only if one site lacks the other's newest version, and each such version needs its cause.
    fn explain_current(&self, key: &str, views: [&View; 2]) -> Option<Exemption> {
        let mut cause = self
            .may_have_expired(key, views)
            .then_some(Exemption::RulesRunApart);
        for id in views.iter().filter_map(|it| it.history(key).last()) {
            let name = (key.to_owned(), id.clone());
            if views.iter().all(|it| it.has(&name)) {
                continue;
            }
            cause = match self.explain_absence(&name)? {
                // A rule for older versions has removed it only if something else lies above it.
                Exemption::RulesRunApart | Exemption::OlderCopyKept => cause,
                other => Some(other),
            };
        }
        cause
    }

    /// Why only one site has a version.
    pub(super) fn explain_absence(&self, name: &VersionName) -> Option<Exemption> {
        let has_met_rules = self.may_expire(&name.0) && self.has_met_rules(name);
        let kept = self.kept.contains(name).then_some(Exemption::OlderCopyKept);
        kept.or(self.explain_unsent(&Question::Version(name.clone(), Aspect::Listed)))
            .or(self
                .revived
                .contains(name)
                .then_some(Exemption::OlderCopyKept))
            .or(has_met_rules.then_some(Exemption::RulesRunApart))
    }

    /// Whether an erasure or an unsent write has left this version at one site.
    pub(super) fn is_left_behind(&self, name: &VersionName) -> bool {
        self.kept.contains(name)
            || self
                .unsent
                .contains(&Question::Version(name.clone(), Aspect::Listed))
    }

    fn explain_unsent(&self, question: &Question) -> Option<Exemption> {
        self.unsent
            .contains(question)
            .then_some(Exemption::UnsentKept)
    }
}

fn has_rules(views: [&View; 2]) -> bool {
    let rules = Question::Setting("lifecycle");
    views.iter().any(|it| it.answer(&rules).contains(BRIEF))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Exemption::OlderCopyKept;

    #[test]
    fn rules_explain_only_an_object_that_they_may_have_hidden() {
        let causes = Causes {
            features: [Feature::Lifecycle].into(),
            ..Causes::default()
        };
        let is_explained = |rules: &str, before: &[&str], after: &[&str]| {
            let mut before = View::of_key(BRIEF, before);
            before.add(Question::Setting("lifecycle"), rules);
            let after = View::of_key(BRIEF, after);
            causes.explain_current(BRIEF, [&before, &after]).is_some()
        };
        assert!(is_explained(BRIEF, &["a"], &[]));
        assert!(!is_explained("404", &["a"], &[]));
        assert!(!is_explained(BRIEF, &[], &["a"]));
        assert!(!is_explained(BRIEF, &["a", "b"], &["a"]));
    }

    #[test]
    fn rules_explain_no_version_that_the_follower_had_to_spare() {
        let mut causes = Causes {
            features: [Feature::Lifecycle].into(),
            ..Causes::default()
        };
        let (before, after) = (
            View::of_key(BRIEF, &["a", "b"]),
            View::of_key(BRIEF, &["b"]),
        );
        let lost = before.diff(&after).remove(0);
        assert!(causes.explain(&lost, [&before, &after]).is_some());
        causes
            .of_this_term
            .insert((BRIEF.to_owned(), "a".to_owned()));
        assert_eq!(causes.explain(&lost, [&before, &after]), None);
    }

    #[test]
    fn rules_explain_no_version_that_they_have_never_met() {
        let name = |id: &str| (BRIEF.to_owned(), id.to_owned());
        let causes = Causes {
            features: [Feature::Lifecycle].into(),
            unruled: Some([name("late")].into()),
            ..Causes::default()
        };
        assert!(causes.explain_absence(&name("early")).is_some());
        assert_eq!(causes.explain_absence(&name("late")), None);
    }

    #[test]
    fn nothing_earlier_explains_the_loss_of_what_both_sites_had() {
        let name = (BRIEF.to_owned(), "a".to_owned());
        let mut causes = Causes {
            features: [Feature::Lifecycle].into(),
            kept: [name.clone()].into(),
            ..Causes::default()
        };
        let before = View::of_key(BRIEF, &["a", "b"]);
        let after = View::of_key(BRIEF, &["b"]);
        let lost = before.diff(&after).remove(0);
        assert!(causes.explain(&lost, [&before, &after]).is_some());
        causes.note_shared([name].into());
        assert_eq!(causes.explain(&lost, [&before, &after]), None);
        assert!(causes.kept.is_empty());
    }

    #[test]
    fn a_kept_copy_explains_only_itself() {
        let causes = Causes {
            kept: [("key".to_owned(), "kept".to_owned())].into(),
            ..Causes::default()
        };
        let before = View::of_key("key", &["a", "b"]);
        let explain = |ids: &[&str]| -> Vec<_> {
            let after = View::of_key("key", ids);
            let differences = before.diff(&after);
            differences
                .iter()
                .map(|it| causes.explain(it, [&before, &after]))
                .collect()
        };
        assert!(explain(&["a", "b"]).is_empty());
        assert_eq!(explain(&["a", "kept", "b"]), [Some(OlderCopyKept)]);
        assert_eq!(explain(&["a", "b", "kept"]), [Some(OlderCopyKept), None]);
        assert_eq!(explain(&["a", "kept"]), [None, Some(OlderCopyKept), None]);
        assert_eq!(explain(&["b", "a"]), [None, None]);
    }
}
