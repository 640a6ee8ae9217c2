//! The types of a proposal, which is an atomic read-modify-write of one key: the input of its `decide` callback, the callback's
//! decision, and the final result.

use crate::ClockBounds;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::operations::OperationRecord;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;

/// The input to a proposal's `decide` callback: the register's current value, and facts about this attempt.
#[derive(Debug)]
pub struct Seen<'a, S> {
    /// The value; `None` for the empty register.
    pub state: Option<&'a S>,
    /// The attempt's ballot. Anything written now is written at this ballot, and a new version gets it as its id.
    pub ballot: Ballot,
    /// The ballot at which `state` was written, or zero if the register is empty.
    pub accepted: Ballot,
    /// The rows of older versions that `decide` has requested with [`Change::ReadRows`] in this attempt.
    pub rows: &'a [FoundRow],
    /// The time by the replicas' clocks. Unknown in the system bucket, where nothing expires.
    pub clocks: ClockBounds,
    /// The bucket's generation, a counter that each snapshot increments. A new version stores this number, so that earlier
    /// snapshots do not show the version. `None` if the bucket has no snapshots.
    pub generation: Option<Generation>,
}

impl<S> Seen<'_, S> {
    /// Returns the date that users see for this write, in milliseconds since 1970. It is computed in three steps:
    ///
    /// 1. Take the ballot's time, so that dates follow the order of writes. But if the ballot was made just to exceed one that
    ///    the replicas reported, its time comes from no clock, so take `now_ms` instead.
    /// 2. Correct the time if the replicas' clocks disagree with it.
    /// 3. Raise the time to at least `before_ms`, the date of the write that is being replaced.
    pub fn written_ms(&self, now_ms: u64, before_ms: u64) -> u64 {
        let written_ms = match self.ballot.is_asked() {
            true => now_ms,
            false => self.ballot.time.ms(),
        };
        self.clocks.correct(written_ms).max(before_ms)
    }

    /// Whether a majority of the replicas agrees that `time_ms` has been reached.
    ///
    /// Normally our ballot's timestamp decides. A majority has promised that ballot, and replicas refuse ballots that are ahead
    /// of their clocks.
    ///
    /// The exception is a ballot that was made just to exceed one that the replicas reported. Its timestamp may be in the future,
    /// and replicas accept it anyway. So we then use samples of their clocks instead.
    pub fn has_reached(&self, time_ms: u64) -> bool {
        if self.ballot.is_asked() {
            self.clocks.has_reached(time_ms)
        } else {
            time_ms <= self.ballot.time.ms()
        }
    }
}

/// The result of a proposal's `decide` callback: what to do with the register's current value. The callback runs again in each
/// attempt.
#[derive(Debug)]
pub enum Change<S, R> {
    /// Write this value. The coordinator fills in the value's list of recent operations. It adds this operation and its `answer`
    /// to the list, so that a retry gets the same answer.
    Write {
        /// The new value.
        state: S,
        /// The new value's inline body.
        body: InlineBody,
        /// What to answer if the client retries the same request.
        answer: Vec<u8>,
    },
    /// Write the rows of some older versions first, and then the key's new value. `then` must be a [`Change::Write`].
    ///
    /// The rows are derived from the key's current value. So if a majority is not known to hold that value, the proposal first
    /// writes it to a majority, and then calls `decide` again.
    WriteBehind {
        /// The rows, in the key's partition.
        rows: Vec<RowWrite>,
        /// Whether full disks must refuse this write. If `false`, [`crate::RegisterState::adds_to`] decides.
        needs_room: bool,
        /// The new value.
        then: Box<Change<S, R>>,
    },
    /// Write nothing, because a condition fails or there is nothing to do.
    ///
    /// This decision depends on the register's current value. So the caller gets the answer only once a majority is known to hold
    /// that value.
    Refuse(R),
    /// Read these version rows, and then decide again in the same attempt.
    ReadRows(Vec<RowRead>),
}

impl<S, R> Change<S, R> {
    /// A write that keeps no answer for a retry.
    pub const fn write(state: S, body: InlineBody) -> Self {
        Self::Write {
            state,
            body,
            answer: Vec::new(),
        }
    }
}

/// A request to read the row of an older version, which a proposal needs before it can decide.
#[derive(Clone, Copy, Debug)]
pub struct RowRead {
    /// The version's id.
    pub id: Ballot,
    /// Whether the row's inline body is needed too.
    pub body: BodyNeed,
}

/// How much a reader needs a row's inline body, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BodyNeed {
    /// The body is not read.
    None,
    /// The body is read if a replica can supply it now. Otherwise the read succeeds without it.
    IfIntact,
    /// The inline body must be read. If it is unavailable, the read fails.
    Required,
}

/// A version's row as a proposal has read it.
#[derive(Debug)]
pub struct FoundRow {
    /// The version's id.
    pub id: Ballot,
    /// The row's value; `None` for the empty register.
    pub state: Option<KeyState>,
    /// The row's inline body. `None` if the row has a body that was not read.
    pub body: Option<Bytes>,
    /// Whether the read asked for the inline body.
    pub asked: BodyNeed,
}

/// The new contents of a version's row, regardless of what it held before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// The row to write.
    pub row: RowKey,
    /// The row's encoded state.
    pub state: Bytes,
    /// The row's inline body. `Keep` copies the inline body of the key's current value.
    pub body: InlineBody,
}

/// Which inline body goes with a new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InlineBody {
    /// The value has no inline body, or an empty one.
    None,
    /// A new body.
    New(Bytes),
    /// The value keeps the inline body of the value that it replaces.
    Keep,
}

/// How a proposal ended.
#[derive(Debug)]
pub enum Proposed<S, R> {
    /// The new value is chosen: a majority of the replicas has stored it.
    Written {
        /// The ballot at which the value was written.
        ballot: Ballot,
        /// The new value.
        state: S,
        /// The previous value, or `None` if the register was empty.
        replaced: Option<S>,
    },
    /// This operation, or the client's earlier try of the same request, had been applied already.
    AlreadyDone {
        /// The stored answer, and the ballot that applied the operation.
        record: OperationRecord,
        /// The current value.
        state: S,
    },
    /// The `decide` callback refused to write, with this answer. It is certain that nothing was written.
    Refused(R),
}
