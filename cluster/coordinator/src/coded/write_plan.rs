//! Plans the write of a new chunk to an erasure-coded partition: what each member (disk) gets, and when the chunk counts as
//! stored. No IO.
//!
//! Each member normally gets one fragment. If too few members respond promptly, their fragments do not make the chunk durable.
//! The plan then adds whole copies of the chunk, on as few members as possible. Members that are known to be down are the last
//! resort.

use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::Held;

/// A member, and the piece of the chunk that it gets: a fragment or a whole copy.
pub(super) type Holding = (Replica, Held);

pub(super) struct Member {
    pub(super) replica: Replica,
    /// The piece of the chunk that belongs on this disk, normally a fragment.
    ///
    /// A chunk that is too small for erasure coding is stored whole on a few disks. For the other disks, this field is `None`.
    pub(super) own: Option<Held>,
    pub(super) is_down: bool,
}

/// The plan for one attempt to store a chunk, under one layout. `Rule` says whether a set of stored fragments and whole copies is
/// durable enough.
pub(super) struct WritePlan<Rule> {
    /// The partition's disks. If fragments alone cannot make the chunk durable, the first disks in this list also get a whole
    /// copy.
    members: Vec<Member>,
    rule: Rule,
    sent: Vec<(Holding, State)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    Late,
    Stored,
    Failed,
}

/// How suitable a disk is for storing a fragment or whole copy. Better ranks sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Prompt,
    Late,
    Down,
    Failed,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteStep {
    /// Send these fragments or whole copies, if any, and wait for an answer.
    Send(Vec<Holding>),
    Stored,
    Impossible,
}

impl<Rule: Fn(&[Holding]) -> bool> WritePlan<Rule> {
    pub(super) fn new(members: Vec<Member>, rule: Rule) -> Self {
        Self {
            members,
            rule,
            sent: Vec::new(),
        }
    }

    pub(super) fn poll(&mut self) -> WriteStep {
        let stored: Vec<Holding> = self.in_state(State::Stored).collect();
        if (self.rule)(&stored) {
            return WriteStep::Stored;
        }
        let mut ranks = [Rank::Prompt, Rank::Late, Rank::Down].into_iter();
        let Some(mut needed) = ranks.find_map(|rank| self.holdings_up_to(rank)) else {
            return WriteStep::Impossible;
        };
        needed.retain(|it| !self.was_sent(*it));
        self.sent
            .extend(needed.iter().map(|it| (*it, State::Pending)));
        WriteStep::Send(needed)
    }

    pub(super) fn handle_answer(&mut self, holding: Holding, is_stored: bool) {
        for (sent, state) in &mut self.sent {
            if *sent == holding {
                *state = if is_stored {
                    State::Stored
                } else {
                    State::Failed
                };
            } else if is_stored && *state == State::Late {
                // One member has stored its piece, so give the late members more time. Otherwise the next poll would replace
                // their fragments with whole copies of the chunk. If all members are slow together, that only adds to their load.
                *state = State::Pending;
            }
        }
    }

    /// Marks all pending transfers as late, so that the next poll tries to do without them. Call this when no answer has come for
    /// much longer than usual.
    pub(super) fn handle_silence(&mut self) {
        for (_, state) in self.sent.iter_mut().filter(|it| it.1 == State::Pending) {
            *state = State::Late;
        }
    }

    /// Returns the disks that have not yet stored the fragment or whole copy that they should keep permanently.
    pub(super) fn missed(&self) -> impl Iterator<Item = Replica> {
        let owed = self
            .members
            .iter()
            .filter_map(|it| Some((it.replica, it.own?)));
        owed.filter(|it| !self.sent.contains(&(*it, State::Stored)))
            .map(|(replica, _)| replica)
    }

    /// Plans which members should store a fragment or a whole copy, so that the chunk becomes durable.
    ///
    /// The plan never waits for a member that ranks worse than `rank`. Returns `None` if no such plan exists.
    fn holdings_up_to(&self, rank: Rank) -> Option<Vec<Holding>> {
        let mut holdings: Vec<Holding> = self.in_state(State::Stored).collect();
        let mut copies = Vec::new();
        for member in self.members.iter().filter(|it| self.rank(it) <= rank) {
            let whole = (member.replica, Held::Whole);
            let own = member.own.map(|own| (member.replica, own));
            for holding in own.into_iter().chain(self.was_sent(whole).then_some(whole)) {
                if !holdings.contains(&holding) {
                    holdings.push(holding);
                }
            }
            if !holdings.contains(&whole) {
                copies.push(whole);
            }
        }
        if (self.rule)(&holdings) {
            return Some(holdings);
        }

        // The pieces planned so far do not make the chunk durable. Plan a whole copy on every usable disk. Then go through those
        // copies backwards, and drop each one that durability does not need.
        let required = holdings.len();
        holdings.extend(copies);
        if !(self.rule)(&holdings) {
            return None;
        }
        for at in (required..holdings.len()).rev() {
            let copy = holdings.remove(at);
            if !(self.rule)(&holdings) {
                holdings.insert(at, copy);
            }
        }
        Some(holdings)
    }

    fn rank(&self, member: &Member) -> Rank {
        let has = |state| {
            self.in_state(state)
                .any(|(replica, _)| replica == member.replica)
        };
        if has(State::Failed) {
            Rank::Failed
        } else if member.is_down {
            Rank::Down
        } else if has(State::Late) {
            Rank::Late
        } else {
            Rank::Prompt
        }
    }

    fn in_state(&self, state: State) -> impl Iterator<Item = Holding> {
        self.sent
            .iter()
            .filter(move |it| it.1 == state)
            .map(|it| it.0)
    }

    fn was_sent(&self, holding: Holding) -> bool {
        self.sent.iter().any(|(sent, _)| *sent == holding)
    }
}

#[cfg(test)]
mod tests {
    use super::WriteStep::{Impossible, Send, Stored};
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch};

    fn replica(index: u8) -> Replica {
        Replica {
            disk: DiskId([index; 16]),
            joined: Epoch::default(),
        }
    }

    fn fragment(index: u8) -> Holding {
        (replica(index), Held::Fragment(index))
    }

    fn whole(index: u8) -> Holding {
        (replica(index), Held::Whole)
    }

    /// Returns a plan under which a chunk counts as stored once it would survive the loss of any one member.
    fn plan(k: usize, width: u8, down: &[u8]) -> WritePlan<impl Fn(&[Holding]) -> bool> {
        let members = (0..width).map(|index| Member {
            replica: replica(index),
            own: Some(Held::Fragment(index)),
            is_down: down.contains(&index),
        });
        WritePlan::new(members.collect(), move |held: &[Holding]| {
            (0..width).all(|lost| {
                let mut left = held.iter().filter(|it| it.0 != replica(lost));
                left.clone().count() >= k || left.any(|it| it.1 == Held::Whole)
            })
        })
    }

    #[test]
    fn spare_parity_makes_whole_copies_needless() {
        assert_eq!(
            plan(4, 6, &[2]).poll(),
            Send([0, 1, 3, 4, 5].map(fragment).into())
        );
    }

    #[test]
    fn members_that_are_down_cost_two_whole_copies_and_no_wait() {
        let mut plan = plan(4, 6, &[0, 5]);
        let sent = [&[1, 2, 3, 4].map(fragment)[..], &[whole(1), whole(2)]].concat();
        assert_eq!(plan.poll(), Send(sent.clone()));
        for holding in sent {
            assert_eq!(plan.poll(), Send(Vec::new()));
            plan.handle_answer(holding, true);
        }
        assert_eq!(plan.poll(), Stored);
        assert_eq!(Vec::from_iter(plan.missed()), [0, 5].map(replica));
    }

    #[test]
    fn only_a_member_that_is_slower_than_the_others_is_replaced() {
        let mut plan = plan(2, 3, &[]);
        plan.poll();
        plan.handle_silence();
        for index in [0, 1] {
            plan.handle_answer(fragment(index), true);
            assert_eq!(plan.poll(), Send(Vec::new()));
        }
        plan.handle_silence();
        assert_eq!(plan.poll(), Send(vec![whole(0), whole(1)]));
        plan.handle_answer(fragment(2), true);
        assert_eq!(plan.poll(), Stored);
    }

    #[test]
    fn a_member_that_seems_down_is_tried_before_giving_up() {
        let mut plan = plan(2, 3, &[2]);
        plan.poll();
        plan.handle_answer(whole(0), false);
        assert_eq!(plan.poll(), Send(vec![fragment(2), whole(2)]));
        plan.handle_answer(whole(2), false);
        assert_eq!(plan.poll(), Impossible);
    }
}
