//! Decides whether a partition's new member may copy a row from the old members (docs/internals/design/moves.md). No I/O.
//!
//! A majority of the old members must hold the row at the same ballot (version). In addition, no old member may report a higher
//! ballot.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::quorum::majority;

/// Whether a new member can copy a row, judging by the row's ballots on the partition's old members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RowVerdict {
    /// A majority holds the row at this ballot, so it can be copied from any member of that majority.
    Chosen(Ballot),
    /// No majority holds the highest ballot. The row has to be repaired first, so that the replicas agree on its value.
    Open,
    /// Fewer than a majority have answered.
    TooFew,
}

/// Decides whether a row can be copied. `answers` has the row's ballot on each old member that answered, or zero if that member
/// lacks the row.
pub(super) fn judge(
    old_members: usize,
    answers: impl Iterator<Item = Ballot> + Clone,
) -> RowVerdict {
    let enough = majority(old_members);
    let Some(highest) = answers.clone().max() else {
        return RowVerdict::TooFew;
    };
    if answers.clone().count() < enough {
        RowVerdict::TooFew
    } else if answers.filter(|ballot| *ballot == highest).count() >= enough {
        RowVerdict::Chosen(highest)
    } else {
        RowVerdict::Open
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn only_what_a_majority_holds_and_nobody_tops_is_copied() {
        let at = |ms: u64| match ms {
            0 => Ballot::ZERO,
            ms => Ballot::last_at(Timestamp::from_ms(ms)),
        };
        let judged = |answers: &[u64]| judge(3, answers.iter().map(|ms| at(*ms)));
        assert_eq!(judged(&[5, 5, 5]), RowVerdict::Chosen(at(5)));
        assert_eq!(judged(&[5, 5, 4]), RowVerdict::Chosen(at(5)));
        assert_eq!(judged(&[5, 5]), RowVerdict::Chosen(at(5)));
        // A higher ballot on a minority may still become the agreed value.
        assert_eq!(judged(&[5, 5, 6]), RowVerdict::Open);
        assert_eq!(judged(&[5, 0]), RowVerdict::Open);
        assert_eq!(judged(&[4, 5, 6]), RowVerdict::Open);
        assert_eq!(judged(&[5]), RowVerdict::TooFew);
        assert_eq!(judged(&[]), RowVerdict::TooFew);
        assert_eq!(judge(1, [at(5)].into_iter()), RowVerdict::Chosen(at(5)));
        assert_eq!(judge(5, [at(5), at(5)].into_iter()), RowVerdict::TooFew);
    }
}
