//! Compares two sites, and names the documented cause of each difference. Pure.

use super::super::view::{Aspect, Difference, Question, Retention, VersionName, View};
use super::site_view::SiteView;
use crate::whole::exemption::Exemption;
use std::collections::{BTreeMap, BTreeSet};

/// The answers to these questions also depend on other identities.
const ABOUT_OTHERS: [&str; 5] = [
    "Action=GetGroup&",
    "Action=GetPolicy&",
    "Action=ListAccessKeys&",
    "Action=ListEntitiesForPolicy&",
    "access ",
];

/// How a pair is set up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Setup {
    /// With the default options.
    #[default]
    Plain,
    /// With `--version-deletes` and a schedule.
    Deletes,
    /// With the consent of `site mirror` too.
    Mirror,
}

/// When the second of two views was read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    /// At a follower that has caught up.
    Following,
    /// At the new leader, after a planned switch.
    Switched { has_warned: bool },
}

/// A difference in words. `cause` is `None` if nothing explains it.
#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) cause: Option<Exemption>,
    pub(super) what: String,
}

/// What clients and operators have done.
#[derive(Default)]
pub(super) struct Past {
    pub(super) setup: Setup,
    pub(super) buckets: BTreeMap<String, BucketPast>,
    /// Whether the follower has taken changes that the leader never got, since the last planned switch.
    pub(super) has_diverged: bool,
    /// Whether the sites have had different default encryptions since the last planned switch. Each shows and applies its own.
    pub(super) has_other_defaults: bool,
    has_switched: bool,
}

/// The same for all buckets that have had one name.
#[derive(Default)]
pub(super) struct BucketPast {
    /// Each version that a client has written, with every retention that it had right after a client's request.
    pub(super) written: BTreeMap<VersionName, BTreeSet<Retention>>,
    /// The side at which each version was written.
    pub(super) writers: BTreeMap<VersionName, usize>,
    pub(super) erased: BTreeSet<VersionName>,
    /// The erased versions whose erasure was not owed to the other site.
    pub(super) kept: BTreeSet<VersionName>,
    /// What a deposed site has reported as unsent, and kept.
    pub(super) unsent: BTreeSet<Question>,
    /// Whether the follower has created the bucket, and never sent it.
    pub(super) is_unsent: bool,
    /// Whether one site alone may have encrypted a version.
    pub(super) was_rewritten: bool,
    /// The retentions that the follower was last seen to have.
    pub(super) guarded: BTreeMap<VersionName, Retention>,
}

impl Past {
    pub(super) fn of(&mut self, bucket: &str) -> &mut BucketPast {
        self.buckets.entry(bucket.to_owned()).or_default()
    }

    /// After a planned switch, the new leader owes the other site all that it has.
    pub(super) fn begin_term(&mut self) {
        self.has_switched = true;
        self.has_diverged = false;
        let had_other_defaults = std::mem::take(&mut self.has_other_defaults);
        for past in self.buckets.values_mut() {
            // The other site encrypts what it gets only now, even if it was written without a default.
            let is_owing = past.is_unsent || !past.unsent.is_empty() || !past.kept.is_empty();
            past.was_rewritten |= had_other_defaults && is_owing;
            past.is_unsent = false;
            past.unsent.clear();
            past.guarded.clear();
        }
    }

    /// A kept copy that has been sent back is an ordinary version again.
    pub(super) fn note_shared(&mut self, sites: [&SiteView; 2]) {
        for (bucket, past) in &mut self.buckets {
            if let [Some(here), Some(there)] = sites.map(|it| it.buckets.get(bucket)) {
                past.kept.retain(|it| !(here.has(it) && there.has(it)));
            }
        }
    }

    /// A promoted site keeps the versions whose erasure it has refused.
    pub(super) fn promote(&mut self) {
        self.has_switched = true;
        for past in self.buckets.values_mut() {
            let locked = std::mem::take(&mut past.guarded).into_keys();
            past.kept
                .extend(locked.filter(|it| past.erased.contains(it)));
        }
    }

    pub(super) fn compare(
        &self,
        leader: &SiteView,
        other: &SiteView,
        moment: Moment,
    ) -> Vec<Verdict> {
        let mut verdicts = self.compare_identities(leader, other);
        let unknown = BucketPast::default();
        for name in BTreeSet::from_iter(leader.buckets.keys().chain(other.buckets.keys())) {
            let past = self.buckets.get(name).unwrap_or(&unknown);
            match (leader.buckets.get(name), other.buckets.get(name)) {
                (Some(here), Some(there)) => verdicts.extend(here.diff(there).iter().map(|it| {
                    Verdict {
                        cause: (past.explain(it, [here, there], self.setup, moment))
                            .or(self.explain_encryption(it, moment)),
                        what: format!("{name}: {it:?}"),
                    }
                })),
                (here, _) => verdicts.push(Verdict {
                    cause: (here.is_none() && past.is_unsent).then_some(Exemption::UnsentKept),
                    what: format!("only one site has {name}; the leader: {}", here.is_some()),
                }),
            }
        }
        verdicts
    }

    fn explain_encryption(&self, difference: &Difference, moment: Moment) -> Option<Exemption> {
        let is_by_default = match difference.question {
            Question::Setting("encryption") => true,
            Question::Version(_, Aspect::Encryption) => difference.answers[0].is_empty(),
            _ => false,
        };
        (is_by_default && self.has_other_defaults && moment == Moment::Following)
            .then_some(Exemption::RewriteStaysLocal)
    }

    /// An identity that only the follower has appears with the first switch. One that both sites have must be the same.
    fn compare_identities(&self, leader: &SiteView, other: &SiteView) -> Vec<Verdict> {
        let [here, there] = [&leader.identities, &other.identities];
        let has_own = self.has_diverged
            && !self.has_switched
            && there.keys().any(|it| !here.contains_key(it));
        let mut questions = BTreeSet::from_iter(here.keys().chain(there.keys()));
        questions.retain(|it| here.get(*it) != there.get(*it));
        let has_own_bucket = self.buckets.values().any(|it| it.is_unsent);
        let judge = |question: &String| {
            let may_differ = !here.contains_key(question)
                || ABOUT_OTHERS.iter().any(|it| question.starts_with(it));
            let is_explained =
                (has_own && may_differ) || (has_own_bucket && question.starts_with("access "));
            Verdict {
                cause: is_explained.then_some(Exemption::UnsentKept),
                what: format!(
                    "{question}: {:?}",
                    [here.get(question), there.get(question)]
                ),
            }
        };
        questions.into_iter().map(judge).collect()
    }
}

impl BucketPast {
    /// Whether the leader, at `side`, has kept a version that it wrote itself, and that a client erased at the other site.
    pub(super) fn has_own_kept_copy(&self, side: usize, here: &View, there: &View) -> bool {
        let mut kept = self.kept.iter();
        kept.any(|it| self.writers.get(it) == Some(&side) && here.has(it) && !there.has(it))
    }

    /// The retentions that no request has set.
    pub(super) fn invented(&self, view: &View) -> Vec<String> {
        let shown = view.retentions.iter();
        shown
            .filter(|it| self.written.get(it.0).is_none_or(|set| !set.contains(it.1)))
            .map(|it| format!("{it:?} is not among {:?}", self.written.get(it.0)))
            .collect()
    }

    /// The retentions that a follower had to keep, but has not.
    pub(super) fn unlocked(&self, view: &View, setup: Setup) -> Vec<String> {
        let guarded = self.guarded.iter();
        guarded
            .filter(|it| it.1.is_compliance || setup != Setup::Mirror)
            .filter(|it| it.1.exceeds(view.retentions.get(it.0)))
            .map(|it| {
                format!(
                    "the follower had {it:?}, and has {:?}",
                    view.retentions.get(it.0)
                )
            })
            .collect()
    }

    fn explain(
        &self,
        difference: &Difference,
        views: [&View; 2],
        setup: Setup,
        moment: Moment,
    ) -> Option<Exemption> {
        let question = &difference.question;
        let is_following = moment == Moment::Following;
        let by_retention = |name: &VersionName| {
            let is_stronger = views[1]
                .retentions
                .get(name)?
                .exceeds(views[0].retentions.get(name));
            (is_stronger && is_following && setup != Setup::Mirror)
                .then_some(Exemption::RetentionKept)
        };
        let explain_absence = |name: &VersionName| {
            if self
                .unsent
                .contains(&Question::Version(name.clone(), Aspect::Listed))
                && views[1].has(name)
            {
                Some(Exemption::UnsentKept)
            } else if self.kept.contains(name) {
                let is_silent =
                    views[1].has(name) && moment == Moment::Switched { has_warned: false };
                (!is_silent).then_some(Exemption::OlderCopyKept)
            } else {
                by_retention(name).filter(|_| self.erased.contains(name))
            }
        };
        let is_at_one_site = |name: &VersionName| views[0].has(name) != views[1].has(name);
        let explain_newest = |key: &str| {
            let newest = views.iter().filter_map(|it| it.newest(key));
            let mut causes = newest
                .filter(is_at_one_site)
                .filter_map(|it| explain_absence(&it));
            causes.find(|it| is_following || *it == Exemption::UnsentKept)
        };
        match question {
            Question::Version(name, Aspect::Listed) if is_at_one_site(name) => {
                explain_absence(name)
            }
            // The header follows from the rules, the tags, and from whether the version is current.
            Question::Version(name, Aspect::Expiry)
                if self
                    .unsent
                    .contains(&Question::Version(name.clone(), Aspect::Tags)) =>
            {
                Some(Exemption::UnsentKept)
            }
            Question::Current(key) | Question::Version((key, _), Aspect::Expiry) => {
                explain_newest(key)
            }
            _ if self.unsent.contains(question) => Some(Exemption::UnsentKept),
            Question::Version(name, Aspect::Retention) => by_retention(name),
            Question::Version(_, Aspect::Encryption) => {
                (is_following && self.was_rewritten).then_some(Exemption::RewriteStaysLocal)
            }
            _ => None,
        }
    }
}
