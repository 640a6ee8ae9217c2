//! A follower's plan for one offer, and how far it has got. Pure.

use crate::inventory::{BUCKET, Inventory, Item, SETTINGS, bucket_of, digest, is_check};
use crate::kept::kept_copies;
use crate::plan::{
    Facts, LAST_REMOVALS, MORE_RIGHTS, Verdict, change_of, is_disabled_here, judge, kind_of,
    may_lose_revocation, replaces_change, stage,
};
use crate::protocol::{Offer, Outcome};
use crate::record::{Pair, Report};
use ringfort_admin_api::site::{ExistingItems, REPLACED, SiteDifference, SiteDifferenceKind};
use ringfort_types::form::{ExtensionTag, level_of};
use std::collections::{BTreeMap, BTreeSet};

/// How many items one offer changes. It must be answered within a minute.
pub(crate) const CHANGES_MAX: usize = 256;
const DIFFERENCES_MAX: usize = 100;

/// An item to copy or to remove.
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub(crate) name: &'a str,
    pub(crate) stage: u8,
    pub(crate) facts: Facts,
    /// What to copy, if the offer contains it.
    pub(crate) item: Option<&'a Item>,
    /// Whether the follower's operator has consented that a bucket of its own becomes the copy of its namesake.
    pub(crate) may_adopt: bool,
}

/// How a change has ended.
pub(crate) enum Written {
    /// It has this digest now.
    Copied(u64),
    /// The same for a bucket that was not the leader's copy before.
    Created(u64),
    Removed,
    /// A bucket that holds objects stays under its name, because it cannot move yet.
    Closed,
    /// The name is free. The next offer can create a bucket under it, and reports the copy that was kept.
    MadeRoom,
    Conflict,
    /// Some settings were refused. It has this digest, unless it is gone.
    Partly(Option<u64>, String),
}

pub(crate) struct Work<'a> {
    pair: &'a Pair,
    offer: &'a Offer,
    /// The next ledger.
    agreed: BTreeMap<u64, u64>,
    /// By stage.
    waiting: Vec<Change<'a>>,
    /// The buckets that have made room.
    vacated: BTreeSet<&'a str>,
    differences: BTreeSet<SiteDifference>,
    /// As [`Report::conflicts`].
    conflicts: BTreeSet<String>,
    /// Of the follower's changes that the leader's replace. Each report hands them on to the next.
    pub(crate) notes: BTreeSet<SiteDifference>,
    /// The users that were disabled only here. They stay so if the leader renames them.
    pub(crate) disabled: Vec<&'a str>,
    outcome: Outcome,
}

impl Change<'_> {
    /// Whether gateways may have cached what it replaces. They find a later check by themselves.
    pub(crate) fn may_revoke_identity(&self) -> bool {
        let is_renewal = is_check(self.name) && self.facts.leader.is_some();
        let is_cached = self.facts.follower.is_some() || self.may_have_links();
        is_cached && bucket_of(self.name).is_none() && !is_renewal
    }

    /// Even a new group with links has members, whose records do not change.
    fn may_have_links(&self) -> bool {
        let links = Some(ExtensionTag::GROUP_LINKS.level());
        let is_new_form = matches!(self.item, Some(Item::Identity(it)) if level_of(it) >= links);
        is_new_form && kind_of(self.name) == "group"
    }

    fn is_ready(&self) -> bool {
        self.item.is_some() || self.facts.leader.is_none()
    }
}

impl<'a> Work<'a> {
    pub(crate) fn plan(
        pair: &'a Pair,
        offer: &'a Offer,
        own: &'a Inventory,
        ledger: &BTreeMap<u64, u64>,
    ) -> Self {
        let mut notes = BTreeSet::from_iter(pair.pairing.report.differences.clone());
        // A possible revocation must be named, which a leader with 0.6.0 cannot do.
        let is_ended = |it: &SiteDifference| match it.kind.is_problem() {
            true => offer.undoes(&it.name) || offer.overwrites,
            false => offer.undoes(REPLACED),
        };
        notes.retain(|it| it.name.starts_with(REPLACED) && !is_ended(it));
        let mut work = Self {
            pair,
            offer,
            agreed: BTreeMap::new(),
            waiting: Vec::new(),
            vacated: BTreeSet::new(),
            differences: BTreeSet::new(),
            conflicts: BTreeSet::new(),
            notes,
            disabled: Vec::new(),
            outcome: Outcome::default(),
        };
        let refused: BTreeSet<&str> = offer.refused.iter().map(|it| it.name.as_str()).collect();
        for difference in offer.refused.iter().chain(&kept_copies(own, "")) {
            work.differs(difference.clone());
        }
        // In this order, a bucket comes before its settings.
        let names: BTreeSet<&'a String> = offer.inventory.keys().chain(own.keys()).collect();
        for name in names {
            let facts = Facts {
                leader: offer.inventory.get(name).copied(),
                follower: own.get(name).copied(),
                agreed: ledger.get(&work.key(name)).copied(),
                is_pending: pair.pairing.pending.contains(name),
                // A check of the follower's own says nothing about the leader's people, so it never stays.
                overwrites: offer.undoes(name) || is_check(name),
                removes_own: pair.pairing.existing == Some(ExistingItems::Remove) || is_check(name),
            };
            if refused.contains(name.as_str()) {
                work.agree(name, facts.agreed);
            } else if !work.is_held_up(name) {
                work.add(name, facts);
            }
        }
        work.waiting.sort_by_key(|it| it.stage);
        work
    }

    fn add(&mut self, name: &'a str, facts: Facts) {
        let is_disabled = kind_of(name) == "user" && is_disabled_here(facts);
        self.disabled.extend(is_disabled.then_some(name));
        let agreed = match judge(name, facts) {
            Verdict::Same(digest) => Some(digest),
            Verdict::Ignore => None,
            Verdict::Differs(kind) => {
                let detail = match kind {
                    SiteDifferenceKind::Refused => "the leading site cannot read it",
                    SiteDifferenceKind::Changed => change_of(facts),
                    _ => "",
                };
                self.differs(difference(kind, name, detail.to_owned()));
                facts.agreed.filter(|_| facts.leader.is_some())
            }
            verdict @ (Verdict::Copy | Verdict::Remove) => {
                // The first comparison has the operator's consent.
                if self.pair.pairing.report.compared_ms.is_some() && replaces_change(facts) {
                    self.note_replaced(name, facts);
                }
                self.waiting.push(Change {
                    name,
                    // Its record must outlast the arrival of its new name, if it has one.
                    stage: match verdict {
                        Verdict::Remove if is_disabled => LAST_REMOVALS,
                        _ => stage(name, verdict),
                    },
                    facts,
                    item: self
                        .offer
                        .items
                        .get(name)
                        .filter(|_| verdict == Verdict::Copy),
                    may_adopt: self.pair.pairing.existing.is_some(),
                });
                facts.agreed
            }
        };
        self.agree(name, agreed);
    }

    /// A note that may hide a revocation is a problem, and stops a switch.
    fn note_replaced(&mut self, item: &str, facts: Facts) {
        let (kind, detail, rest) = match may_lose_revocation(item, facts, self.pair.pairing.term) {
            true => (SiteDifferenceKind::Changed, change_of(facts), MORE_RIGHTS),
            false => (SiteDifferenceKind::Own, "", "and more"),
        };
        let has_room = self.notes.len() < DIFFERENCES_MAX;
        let name = [REPLACED, if has_room { item } else { rest }].concat();
        let is_noted = |it: &SiteDifference| it.name == name && it.kind.is_problem();
        if !self.notes.iter().any(is_noted) {
            self.notes
                .insert(difference(kind, &name, detail.to_owned()));
        }
    }

    /// The changes to make now, by stage. None comes after a stage that lacks an item.
    pub(crate) fn take_ready(&mut self) -> Vec<Change<'a>> {
        let lacking = self.waiting.iter().find(|it| !it.is_ready());
        let last_stage = lacking.map_or(u8::MAX, |it| it.stage);
        let is_ready = |it: &mut Change<'a>| it.stage <= last_stage && it.is_ready();
        self.waiting
            .extract_if(.., is_ready)
            .take(CHANGES_MAX)
            .collect()
    }

    /// The users that will not be as they are at the leader.
    pub(crate) fn differing_users(&self) -> Vec<&str> {
        let names = self.differences.iter().map(|it| it.name.as_str());
        names.filter(|it| kind_of(it) == "user").collect()
    }

    /// Whether these are the settings of a bucket that is not the leader's copy.
    pub(crate) fn is_held_up(&self, name: &str) -> bool {
        let bucket = name.strip_prefix(SETTINGS);
        bucket.is_some_and(|it| self.conflicts.contains(it) || self.vacated.contains(it))
    }

    pub(crate) fn note(&mut self, name: &'a str, written: Written) {
        let bucket = bucket_of(name).unwrap_or_default();
        let (agreed, difference) = match written {
            Written::Copied(digest) => (Some(digest), None),
            Written::Created(digest) => {
                self.outcome.created.push(bucket.to_owned());
                (Some(digest), None)
            }
            Written::Removed => (None, None),
            Written::MadeRoom => {
                self.vacated.insert(bucket);
                // The settings went with the bucket. That must not pass for a change of the follower's own.
                self.agree(&format!("{SETTINGS}{bucket}"), None);
                (None, None)
            }
            Written::Closed => (
                None,
                Some(difference(SiteDifferenceKind::Closed, name, String::new())),
            ),
            Written::Conflict => (
                None,
                Some(difference(
                    SiteDifferenceKind::Conflict,
                    name,
                    String::new(),
                )),
            ),
            // If they could not be saved, the digest is not the leader's, which offers them again.
            Written::Partly(digest, why) => (
                digest,
                Some(difference(SiteDifferenceKind::Refused, name, why)),
            ),
        };
        self.agree(name, agreed);
        if let Some(difference) = difference {
            self.outcome.refused.push(difference.clone());
            self.differs(difference);
        }
    }

    /// The items that a later offer has to change.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &'a str> {
        self.waiting.iter().map(|it| it.name)
    }

    /// Returns the next ledger, and the answer.
    pub(crate) fn finish(self, now_ms: u64) -> (BTreeMap<u64, u64>, Outcome) {
        let offered = || self.offer.inventory.keys();
        let buckets = offered().filter(|it| it.starts_with(BUCKET)).count();
        let identities = offered().filter(|it| bucket_of(it).is_none() && !is_check(it));
        let is_complete = self.waiting.is_empty() && self.vacated.is_empty();
        let mut listed = Vec::from_iter(self.differences.iter().cloned());
        // The status shows only the listed differences, so conflicts and refusals come first.
        listed.sort_by_key(|it| !it.kind.is_problem() || it.kind == SiteDifferenceKind::Changed);
        let omitted = listed.split_off(listed.len().min(DIFFERENCES_MAX));
        listed.extend(self.notes.iter().cloned());
        let report = is_complete.then(|| Report {
            compared_ms: Some(now_ms),
            buckets: buckets.saturating_sub(self.conflicts.len()) as u64,
            identities: identities.count() as u64,
            differences: listed,
            differences_omitted: omitted.len() as u64,
            conflicts: self.conflicts.clone(),
        });
        let wanted = self.waiting.iter().filter(|it| it.facts.leader.is_some());
        let mut outcome = Outcome {
            report,
            wanted: wanted
                .take(CHANGES_MAX)
                .map(|it| it.name.to_owned())
                .collect(),
            ..self.outcome
        };
        if is_complete {
            outcome.refused = omitted;
        }
        (self.agreed, outcome)
    }

    pub(crate) fn differs(&mut self, difference: SiteDifference) {
        if matches!(
            difference.kind,
            SiteDifferenceKind::Conflict | SiteDifferenceKind::Refused
        ) && let Some(bucket) = difference.name.strip_prefix(BUCKET)
        {
            self.conflicts.insert(bucket.to_owned());
        }
        self.differences.insert(difference);
    }

    fn agree(&mut self, name: &str, digest: Option<u64>) {
        let key = self.key(name);
        match digest {
            Some(digest) => self.agreed.insert(key, digest),
            None => self.agreed.remove(&key),
        };
    }

    fn key(&self, name: &str) -> u64 {
        digest(&self.pair.secret, name.as_bytes())
    }
}

pub(crate) fn difference(kind: SiteDifferenceKind, name: &str, detail: String) -> SiteDifference {
    let name = name.to_owned();
    SiteDifference { kind, name, detail }
}
