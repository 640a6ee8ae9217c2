//! Decides when a tombstone, the marker of a deleted key, may be dropped (docs/internals/design/garbage.md).
//!
//! Dropping a tombstone takes three steps:
//!
//! 1. Every member of the partition confirms that it durably holds the tombstone, at the same ballot, with no write queued.
//! 2. Every member durably raises its *floor* to at least that ballot. A member refuses all ballots up to its floor.
//! 3. Every member drops the tombstone, if the key still has exactly that ballot.
//!
//! Each condition rules out a race:
//!
//! - A member that missed the delete still holds an older value. Without the tombstone, that value would look like a new write.
//! - A queued write is newer than the tombstone, and supersedes it.
//! - Without the floor, a delayed or replayed Accept of an older value would find an empty register, and succeed.
//! - The key may be written again after step 1. The check in step 3 keeps that new value.
//!
//! A member that joined meanwhile could also have copied an older value. So the partition must not be moving, and all members
//! must answer in the same epoch (membership version).

use crate::ballot::Ballot;
use crate::invariant;
use crate::quorum::{QuorumRule, Replica};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// What a member durably holds, compared with the tombstone that it was asked about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Holding {
    /// The member holds exactly the tombstone's ballot, and no write to the key is on its way to disk.
    Same,
    /// The member holds a newer ballot, or has a write to the key queued.
    Newer,
    /// The member holds an older ballot or nothing for the key, so it missed the delete.
    Older,
}

/// Whether tombstones may be dropped, given what the partition's members hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict<K> {
    /// Nothing can be dropped: a member has not answered, the partition is moving, or every key has been written since its
    /// deletion.
    No,
    /// A member is missing some of the tombstones. Send them to that member before dropping any tombstone.
    ///
    /// The order matters because a tombstone is resent with its original ballot. Dropping another tombstone, with ballot B, makes
    /// all members refuse ballots up to B. A missing tombstone below B would then need a new ballot, and so a full Prepare and
    /// Accept.
    Behind,
    /// The tombstones in `rows` may be dropped. First make all members refuse ballots up to `floor`, so that a delayed write
    /// cannot bring a deleted key back.
    Collect {
        /// The highest ballot in `rows`.
        floor: Ballot,
        /// The keys whose tombstones may be dropped, each with its tombstone's ballot.
        rows: Vec<(K, Ballot)>,
    },
}

/// Decides which of the tombstones in `rows` may be dropped. `answers` says what each member holds for those keys, in the order
/// of `rows`.
pub fn judge<K: Clone>(
    rule: &QuorumRule,
    rows: &[(K, Ballot)],
    answers: &[(Replica, Vec<Holding>)],
) -> Verdict<K> {
    let answered: Vec<Replica> = answers
        .iter()
        .filter(|(_, holdings)| holdings.len() == rows.len())
        .map(|(from, _)| *from)
        .collect();
    if !is_on_all(rule, &answered) {
        return Verdict::No;
    }

    let members = |at: usize| {
        answers
            .iter()
            .filter(|(from, _)| rule.contains(*from))
            .filter_map(move |(_, holdings)| holdings.get(at).copied())
    };
    if (0..rows.len()).any(|at| members(at).any(|holding| holding == Holding::Older)) {
        return Verdict::Behind;
    }

    let settled: Vec<(K, Ballot)> = rows
        .iter()
        .enumerate()
        .filter(|(at, _)| members(*at).all(|holding| holding == Holding::Same))
        .map(|(_, row)| row.clone())
        .collect();
    match settled.iter().map(|(_, ballot)| *ballot).max() {
        Some(floor) => {
            invariant!(
                settled.iter().all(|(_, ballot)| *ballot <= floor),
                "a tombstone above the floor {floor:?} would be dropped"
            );
            Verdict::Collect {
                floor,
                rows: settled,
            }
        }
        None => Verdict::No,
    }
}

/// Whether the partition is not moving and every member is in `done`.
pub fn is_on_all(rule: &QuorumRule, done: &[Replica]) -> bool {
    let members = rule.members();
    !rule.is_joint() && !members.is_empty() && members.iter().all(|member| done.contains(member))
}

#[cfg(test)]
mod tests {
    use super::Holding::{Newer, Older, Same};
    use super::*;
    use crate::hlc::Timestamp;
    use crate::id::{DiskId, Epoch};
    use alloc::vec;

    fn member(n: u128) -> Replica {
        Replica {
            disk: DiskId::from_u128(n),
            joined: Epoch(1),
        }
    }

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    fn rule() -> QuorumRule {
        QuorumRule::stable(vec![member(1), member(2), member(3)])
    }

    fn judged(answers: &[(u128, &[Holding])]) -> Verdict<char> {
        let answers: Vec<_> = answers
            .iter()
            .map(|(from, holdings)| (member(*from), holdings.to_vec()))
            .collect();
        judge(&rule(), &[('a', at(5)), ('b', at(7))], &answers)
    }

    #[test]
    fn what_all_members_hold_alike_may_go_and_the_floor_covers_it() {
        let all = judged(&[(1, &[Same, Same]), (2, &[Same, Same]), (3, &[Same, Same])]);
        let rows = vec![('a', at(5)), ('b', at(7))];
        assert_eq!(all, Verdict::Collect { floor: at(7), rows });
        // Key 'b' was written again after its deletion, so only the tombstone of 'a' is dropped. `floor` is the ballot of that
        // tombstone.
        let some = judged(&[(1, &[Same, Newer]), (2, &[Same, Same]), (3, &[Same, Same])]);
        let rows = vec![('a', at(5))];
        assert_eq!(some, Verdict::Collect { floor: at(5), rows });
    }

    #[test]
    fn a_member_that_is_away_or_missed_a_delete_keeps_all_of_them() {
        let away = judged(&[(1, &[Same, Same]), (2, &[Same, Same])]);
        assert_eq!(away, Verdict::No);
        // Neither a non-member nor a partial answer counts.
        let stranger = judged(&[(1, &[Same, Same]), (2, &[Same, Same]), (4, &[Same, Same])]);
        assert_eq!(stranger, Verdict::No);
        let half = judged(&[(1, &[Same, Same]), (2, &[Same, Same]), (3, &[Same])]);
        assert_eq!(half, Verdict::No);
        let twice = judged(&[(1, &[Same, Same]), (2, &[Same, Same]), (2, &[Same, Same])]);
        assert_eq!(twice, Verdict::No);
        let behind = judged(&[(1, &[Same, Same]), (2, &[Same, Same]), (3, &[Same, Older])]);
        assert_eq!(behind, Verdict::Behind);
        let moved = judged(&[
            (1, &[Newer, Newer]),
            (2, &[Same, Newer]),
            (3, &[Same, Same]),
        ]);
        assert_eq!(moved, Verdict::No);
    }

    #[test]
    fn nothing_is_dropped_while_the_row_moves() {
        let members = vec![member(1), member(2), member(3)];
        let joint = QuorumRule::joint(members.clone(), members.clone());
        let answers: Vec<_> = members.iter().map(|one| (*one, vec![Same])).collect();
        assert_eq!(judge(&joint, &[('a', at(5))], &answers), Verdict::No);
        assert!(!is_on_all(&joint, &members));
        assert!(is_on_all(&rule(), &members));
        assert!(!is_on_all(&rule(), &members[..2]));
        assert!(!is_on_all(&QuorumRule::stable(vec![]), &[]));
    }
}
