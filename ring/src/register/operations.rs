//! The operations that a value includes (docs/internals/design/register.md), kept to recognise a retry and to prove that an
//! operation was not applied.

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
    /// The answer given to the client, kept for retries. Opaque to this module.
    pub answer: Vec<u8>,
}

/// The last few operations of a value, oldest first, and the ballot of the newest that was trimmed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RecentOperations {
    recent: Vec<OperationRecord>,
    since: Ballot,
}

impl RecentOperations {
    /// How many operations a value remembers.
    pub const KEPT: usize = 8;

    /// Returns the history for a value that is created in an empty register. Operations at or below `floor`
    /// ([`super::proposer::View::floor`]) count as forgotten, because their row may have been dropped.
    #[must_use]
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
    #[must_use]
    pub fn find(&self, id: [u8; 16]) -> Option<&OperationRecord> {
        self.recent.iter().find(|record| record.id == id)
    }

    /// Finds an SDK's earlier attempt at the same request. A match proves that the request was applied, but `None` does not prove
    /// that it was not.
    #[must_use]
    pub fn find_invocation(&self, invocation: [u8; 16]) -> Option<&OperationRecord> {
        self.recent
            .iter()
            .rev()
            .find(|record| record.invocation == Some(invocation))
    }

    /// Returns the ballot of the newest operation that this list has forgotten. An operation that is missing from the list was
    /// certainly not applied if its first Accept had a higher ballot.
    #[must_use]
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
        let bytes = postcard::to_allocvec(&operations).unwrap_or_default();
        assert_eq!(postcard::from_bytes(&bytes), Ok(operations));
    }
}
