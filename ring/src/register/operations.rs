//! The list of recent operations that is stored with each key's value (docs/internals/design/register.md). It lets a retry find
//! out whether an earlier attempt was applied.

use crate::ballot::Ballot;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// One operation that contributed to a value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OperationRecord {
    /// The operation's random id, the same across all its attempts.
    pub id: [u8; 16],
    /// Digest of the SDK's invocation id and the request's parameters; `None` if the client sent no such id.
    pub invocation: Option<[u8; 16]>,
    /// The ballot of the proposal that applied the operation.
    pub ballot: Ballot,
    /// The response that the client got, kept so that a retry gets the same one. Opaque to this module.
    pub answer: Vec<u8>,
}

/// The last few operations that were applied to a key, oldest first.
///
/// Older operations are dropped from the list. `since` is the ballot of the operation that was dropped last.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RecentOperations {
    recent: Vec<OperationRecord>,
    since: Ballot,
}

impl RecentOperations {
    /// How many operations a value remembers.
    pub const KEPT: usize = 8;

    /// Returns an empty list of operations, for a key that has no stored value.
    ///
    /// The key may still have a past: it could have been written, deleted and purged at ballots up to `floor`
    /// ([`super::proposer::View::floor`]). So the list treats all operations up to `floor` as forgotten.
    pub fn after_empty(floor: Ballot) -> Self {
        Self {
            recent: Vec::new(),
            since: floor,
        }
    }

    /// Adds an operation and forgets the oldest beyond [`Self::KEPT`].
    pub fn push(&mut self, record: OperationRecord) {
        self.recent.push(record);
        while self.recent.len() > Self::KEPT {
            let trimmed = self.recent.remove(0);
            self.since = self.since.max(trimmed.ballot);
        }
    }

    /// The record of an operation, by its id.
    pub fn find(&self, id: [u8; 16]) -> Option<&OperationRecord> {
        self.recent.iter().find(|record| record.id == id)
    }

    /// Finds an SDK's earlier attempt at the same request. A match proves that the request was applied, but `None` does not prove
    /// that it was not.
    pub fn find_invocation(&self, invocation: [u8; 16]) -> Option<&OperationRecord> {
        self.recent
            .iter()
            .rev()
            .find(|record| record.invocation == Some(invocation))
    }

    /// Returns the ballot of the newest operation that this list has forgotten. The list is complete above that ballot. So if an
    /// operation was first sent with a higher ballot and is not listed, it was not applied.
    pub fn since(&self) -> Ballot {
        self.since
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Timestamp;
    use crate::id::Incarnation;

    fn ballot(ms: u64) -> Ballot {
        Ballot {
            time: Timestamp::from_ms(ms),
            incarnation: Incarnation::from_u128(1),
        }
    }

    fn record(number: u8) -> OperationRecord {
        OperationRecord {
            id: [number; 16],
            invocation: Some([number / 2; 16]),
            ballot: ballot(u64::from(number)),
            answer: Vec::from([number]),
        }
    }

    #[test]
    fn the_last_few_are_remembered_and_the_newest_trimmed_is_told() {
        let mut operations = RecentOperations::default();
        for number in 1..=8 {
            operations.push(record(number));
            assert_eq!(operations.since(), Ballot::ZERO);
        }
        operations.push(record(9));
        operations.push(record(10));
        assert_eq!(operations.since(), ballot(2));
        assert_eq!(operations.find([2; 16]), None);
        assert_eq!(operations.find([3; 16]), Some(&record(3)));
        assert_eq!(operations.find([10; 16]), Some(&record(10)));
    }

    #[test]
    fn over_an_empty_register_nothing_below_the_floor_is_known() {
        let mut operations = RecentOperations::after_empty(ballot(50));
        assert_eq!(operations.since(), ballot(50));
        for number in 1..=9 {
            operations.push(record(number));
        }
        // Trimming never lowers `since`.
        assert_eq!(operations.since(), ballot(50));
    }

    #[test]
    fn the_newest_try_of_an_invocation_is_found() {
        let mut operations = RecentOperations::default();
        for number in 1..=5 {
            operations.push(record(number));
        }
        assert_eq!(operations.find_invocation([1; 16]), Some(&record(3)));
        assert_eq!(operations.find_invocation([9; 16]), None);
    }

    #[test]
    fn it_reads_back_from_its_bytes() {
        let mut operations = RecentOperations::after_empty(ballot(3));
        operations.push(record(7));
        let bytes = postcard::to_vec(&operations).unwrap_or_default();
        assert_eq!(postcard::from_bytes(&bytes), Ok(operations));
    }
}
