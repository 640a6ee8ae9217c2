//! Removals, tags and holds, as the coordinator's `VersionEdit` makes them: rows are read between Prepare and Accept.

use super::operations::Operator;
use super::register::{Ended, Proposal, Wanted};
use crate::checkers::labels::Label;
use crate::checkers::versions::{Answer, Request};
use crate::simulation::message::Value;
use ringfort_ring::ballot::Ballot;

impl Operator {
    /// Removes versions in one proposal, unless one of them is locked. `None` names the null version.
    pub(super) async fn remove(&self, named: &[Option<Ballot>]) -> Answer {
        let mut old_look = None;
        if self.broken.promotes_by_old_look || self.broken.promotes_afterwards {
            let key = self.read_key().await.unwrap_or_default();
            old_look = self.second_newest(&key).await.flatten();
        }
        let decide = async |seen: &Value, ballot| {
            let mut proposal = Proposal::over(seen);
            for id in named
                .iter()
                .filter_map(|id| id.or(seen.versions.null_version()))
            {
                let Some(version) = self.version(&proposal.next, id).await? else {
                    continue;
                };
                if version.labels.is_held {
                    return Some(Wanted::Nothing(Answer::Held));
                }
                if self.desk.now_ms() < self.shelf.locked_until_ms(id) {
                    return Some(Wanted::Nothing(Answer::NotApplied));
                }
                self.remove_from(&mut proposal.next, id, old_look.as_ref())
                    .await?;
                self.removals.borrow_mut().push((ballot, id));
            }
            // Only a chosen write proves that no rival has replaced the null version since the Prepare.
            let needs_proof = named.contains(&None) && seen.versions.null.is_some();
            Some(if proposal.next.versions != seen.versions || needs_proof {
                Wanted::Write(Box::new(proposal))
            } else {
                Wanted::Nothing(Answer::Done)
            })
        };
        let ended = self.change(1, decide).await;
        let is_chosen = |(ballot, _): &(Ballot, Ballot)| ended == Ended::Changed(*ballot);
        self.removals
            .borrow_mut()
            .retain(|it| is_chosen(it) || self.broken.discards_unchosen);
        if let Some(before) = old_look.filter(|_| self.broken.promotes_afterwards) {
            self.promote_late(&before).await;
        }
        ended.answer()
    }

    async fn remove_from(
        &self,
        key: &mut Value,
        id: Ballot,
        old_look: Option<&Value>,
    ) -> Option<()> {
        let mut promoted = None;
        if key.is_newest(id) {
            let before = match old_look {
                Some(_) if self.broken.promotes_afterwards => Value::default(),
                Some(before) => before.clone(),
                None => self.second_newest(key).await?.unwrap_or_default(),
            };
            (promoted, key.content, key.labels) =
                (before.versions.newest, before.content, before.labels);
        }
        let change = key.versions.remove(id, promoted);
        if let Some(earlier) = change.drops {
            key.overrides.remove(earlier);
        }
        key.versions = change.next;
        key.not_before_ms = key.not_before_ms.max(self.shelf.locked_until_ms(id));
        Some(())
    }

    /// A deliberate defect: the second half of a promotion.
    async fn promote_late(&self, before: &Value) {
        let decide = async |seen: &Value, _| {
            let mut proposal = Proposal::over(seen);
            if seen.versions.newest.is_none() {
                proposal.next = before.clone();
            }
            Some(Wanted::Write(Box::new(proposal)))
        };
        self.change(2, decide).await;
    }

    /// Changes a tag or a hold.
    pub(super) async fn relabel(&self, id: Ballot, label: Label) -> Answer {
        let decide = async |seen: &Value, _| {
            let Some(mut version) = self.version(seen, id).await? else {
                return Some(Wanted::Nothing(Answer::Labels(None)));
            };
            version.labels = version.labels.with(label);
            let mut proposal = Proposal::over(seen);
            if seen.is_newest(id) {
                proposal.next.labels = version.labels;
            } else {
                proposal.next.overrides.forget(id);
                self.copy_amendments(&mut proposal).await?;
                proposal.next.overrides.amend(id, version.labels);
            }
            Some(Wanted::Write(Box::new(proposal)))
        };
        self.change(1, decide).await.answer()
    }

    /// What follows an answer: the gateway discards the rows of removed versions, and garbage collection tidies the key.
    pub(super) async fn tidy(&self, request: Request) {
        // Some are cut short.
        if request.is_read() || self.desk.chance(500) {
            return;
        }
        for (ballot, id) in self.removals.take() {
            self.desk.discard(self.shelf.row_at(self.key, id), ballot);
        }
        if matches!(request, Request::Put { .. }) || self.desk.chance(500) {
            return;
        }
        let decide = async |seen: &Value, _| {
            if seen.versions.removed.is_none() && seen.overrides.is_empty() {
                return Some(Wanted::Nothing(Answer::Done));
            }
            let mut proposal = Proposal::over(seen);
            self.copy_amendments(&mut proposal).await?;
            Some(Wanted::Write(Box::new(proposal)))
        };
        self.change(3, decide).await;
    }

    async fn copy_amendments(&self, proposal: &mut Proposal) -> Option<()> {
        let key = proposal.next.clone();
        for (id, _) in key.overrides.amended() {
            let version = self.version(&key, id).await?;
            let version = version.filter(|_| !self.broken.forgets_amendment);
            proposal.rows.extend(version.map(|version| (id, version)));
            proposal.next.overrides.forget(id);
        }
        Some(())
    }

    /// The version before the newest, if there is one; nothing where that cannot be told.
    async fn second_newest(&self, key: &Value) -> Option<Option<Value>> {
        let mut key = key.clone();
        if self.broken.promotes_removed {
            key.versions.removed = None;
        }
        for (id, _) in self.shelf.rows_of(self.key) {
            if self.broken.promotes_without_amendment && key.overrides.amendment(id).is_some() {
                key.overrides.forget(id);
            }
            if !key.is_newest(id)
                && let Some(version) = self.version(&key, id).await?
            {
                return Some(Some(version));
            }
        }
        Some(None)
    }
}
