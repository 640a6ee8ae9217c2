//! How a role changes. Pure. Each function returns the role to have from now on.

use ringfort_catalog::{BucketRole, RoleState, Term};
use ringfort_s3::replication::ReplicationDestination;
use ringfort_types::id::BucketId;

/// A bucket, and the time.
#[derive(Clone, Copy)]
pub(super) struct Seat<'a> {
    pub(super) id: BucketId,
    pub(super) role: Option<&'a BucketRole>,
    pub(super) now_ms: u64,
}

impl Seat<'_> {
    /// The destination `from` has answered with its term.
    pub(super) fn learn(self, from: &ReplicationDestination, term: Term) -> Option<BucketRole> {
        use RoleState::{Deposed, HandingOver, Primary, Retired, Secondary};
        if term <= self.term() {
            return self.role.cloned();
        }
        match (self.state(), term.holder == self.id) {
            // Only the site that the operator has named can hand over.
            (Some(Secondary | Deposed), true) if self.peer() == Some(from) => {
                Some(self.enter(Primary, term, None))
            }
            (_, true) | (Some(Retired), false) => self.role.cloned(),
            (Some(state @ (Secondary | Deposed)), false) => Some(self.enter(state, term, None)),
            (None | Some(Primary | HandingOver), false) => {
                Some(self.enter(Deposed, term, Some(from)))
            }
        }
    }

    /// The operator promotes it. `heard` is the highest term that another site has claimed.
    pub(super) fn promote(self, heard: Term, peer: Option<&ReplicationDestination>) -> BucketRole {
        let is_done = self.state() == Some(RoleState::Primary) && heard <= self.term();
        let term = match is_done {
            true => self.term(),
            false => self.term().max(heard).next(self.id),
        };
        self.enter(RoleState::Primary, term, peer)
    }

    /// The operator makes it a secondary of `peer`, which has this term. A primary yields only to a later one.
    pub(super) fn stand_by(
        self,
        peer: &ReplicationDestination,
        term: Term,
        has_sent: bool,
    ) -> Option<BucketRole> {
        let state = match self.state() {
            Some(RoleState::Primary | RoleState::HandingOver) if term <= self.term() => {
                return self.role.cloned();
            }
            None if !has_sent => RoleState::Secondary,
            Some(RoleState::Secondary) => RoleState::Secondary,
            _ => RoleState::Deposed,
        };
        Some(self.enter(state, term.max(self.term()), Some(peer)))
    }

    /// A planned switch stops writes.
    pub(super) fn fence(self, peer: &ReplicationDestination) -> Option<BucketRole> {
        match self.state() {
            None | Some(RoleState::Primary | RoleState::HandingOver) => Some(BucketRole {
                // The job tells a repeated fence from an abandoned one by this time.
                since_ms: self.now_ms,
                ..self.enter(RoleState::HandingOver, self.term(), Some(peer))
            }),
            Some(_) => self.role.cloned(),
        }
    }

    /// A planned switch is given up.
    pub(super) fn lift_fence(self) -> Option<BucketRole> {
        if self.state() != Some(RoleState::HandingOver) {
            return self.role.cloned();
        }
        (self.term() != Term::default()).then(|| self.enter(RoleState::Primary, self.term(), None))
    }

    /// A planned switch has sent everything to `successor`; `None`: to a store that keeps no role. There is no way back but a later term.
    pub(super) fn hand_over(self, successor: Option<BucketId>) -> BucketRole {
        let state = successor.map_or(RoleState::Retired, |_| RoleState::Secondary);
        self.enter(state, self.term().next(successor.unwrap_or_default()), None)
    }

    /// Nothing that a deposed bucket holds needs a decision any more.
    pub(super) fn settle(self) -> Option<BucketRole> {
        match self.state() {
            Some(RoleState::Deposed) => Some(self.enter(RoleState::Secondary, self.term(), None)),
            _ => self.role.cloned(),
        }
    }

    fn enter(
        self,
        state: RoleState,
        term: Term,
        peer: Option<&ReplicationDestination>,
    ) -> BucketRole {
        let same = self.role.filter(|it| it.state == state);
        BucketRole {
            state,
            term,
            peer: peer.or(self.peer()).cloned(),
            since_ms: same.map_or(self.now_ms, |it| it.since_ms),
        }
    }

    fn state(&self) -> Option<RoleState> {
        self.role.map(|it| it.state)
    }

    fn term(&self) -> Term {
        self.role.map(|it| it.term).unwrap_or_default()
    }

    fn peer(&self) -> Option<&ReplicationDestination> {
        self.role.and_then(|it| it.peer.as_ref())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    const A: BucketId = BucketId([1; 16]);
    const B: BucketId = BucketId([2; 16]);

    fn seat(id: BucketId, role: Option<&BucketRole>) -> Seat<'_> {
        Seat {
            id,
            role,
            now_ms: 1,
        }
    }

    fn peer(remote: &str) -> ReplicationDestination {
        ReplicationDestination::parse(&format!("{remote}/photos")).unwrap()
    }

    #[test]
    fn two_promotions_at_once_leave_the_same_primary_on_both_sides() {
        let [a, b] = [A, B].map(|id| seat(id, None).promote(Term::default(), None));
        let at_a = seat(A, Some(&a)).learn(&peer("b"), b.term).unwrap();
        let at_b = seat(B, Some(&b)).learn(&peer("a"), a.term).unwrap();
        assert_eq!((at_a.state, at_a.term), (RoleState::Deposed, b.term));
        assert_eq!(at_b, b);
    }

    #[test]
    fn a_promotion_beats_every_term_that_was_heard_and_is_safe_to_repeat() {
        let heard = Term::default().next(B).next(B);
        let role = seat(A, None).promote(heard, None);
        assert!(role.term > heard);
        assert_eq!(seat(A, Some(&role)).promote(heard, None), role);
    }

    #[test]
    fn only_the_named_primary_can_hand_over() {
        let (first, term) = (peer("first"), Term::default().next(B));
        assert_eq!(seat(B, None).learn(&first, term), None);
        let role = seat(B, None).stand_by(&first, Term::default(), false);
        let standby = seat(B, role.as_ref());
        assert_eq!(standby.learn(&peer("other"), term), role);
        let promoted = standby.learn(&first, term).unwrap();
        assert_eq!(promoted.state, RoleState::Primary);
    }

    #[test]
    fn a_fence_can_be_lifted_only_until_the_handover() {
        let fenced = seat(A, None).fence(&peer("b"));
        assert_eq!(seat(A, fenced.as_ref()).lift_fence(), None);
        let role = Some(seat(A, fenced.as_ref()).hand_over(Some(B)));
        assert_eq!(seat(A, role.as_ref()).lift_fence(), role);
        assert_eq!(seat(A, role.as_ref()).fence(&peer("b")), role);
    }
}
