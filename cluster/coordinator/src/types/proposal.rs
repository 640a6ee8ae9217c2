//! What a proposal sees, what it decides, and how it ends.

use crate::ClockBounds;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::operations::OperationRecord;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;

/// What a proposal finds, inside the round.
#[derive(Debug)]
pub struct Seen<'a, S> {
    /// The value; `None` for the empty register.
    pub state: Option<&'a S>,
    /// The attempt's ballot. Anything written now is written at this ballot, and a new version gets it as its id.
    pub ballot: Ballot,
    /// The ballot at which the value seen was accepted; zero for the empty register.
    pub accepted: Ballot,
    /// The version rows that [`Change::ReadRows`] has asked for since this value was seen.
    pub rows: &'a [FoundRow],
    /// The time by the replicas' clocks. Unknown in the system bucket, where nothing expires.
    pub clocks: ClockBounds,
    /// The generation with which this attempt stamps versions; `None` if the bucket has no snapshots.
    pub generation: Option<Generation>,
}

impl<S> Seen<'_, S> {
    /// The time that users see for this write, in milliseconds since 1970. It is never earlier than `before_ms`, the time of the
    /// write that it replaces. Like the order of writes it follows the ballot, unless replicas asked for that ballot and it does
    /// not come from a clock. If the replicas' clocks disagree with it, theirs count.
    #[must_use]
    pub fn written_ms(&self, now_ms: u64, before_ms: u64) -> u64 {
        let written_ms = match self.ballot.is_asked() {
            true => now_ms,
            false => self.ballot.time.ms(),
        };
        self.clocks.correct(written_ms).max(before_ms)
    }

    /// Whether a majority of the replicas agrees that this time has come. By promising, they have compared the ballot with their
    /// clocks, unless they asked for it.
    #[must_use]
    pub fn has_reached(&self, time_ms: u64) -> bool {
        if self.ballot.is_asked() {
            self.clocks.has_reached(time_ms)
        } else {
            time_ms <= self.ballot.time.ms()
        }
    }
}

/// What a proposal decides to do with the value seen. Evaluated again in each attempt.
#[derive(Debug)]
pub enum Change<S, R> {
    /// Write this value. The coordinator fills in its `operations`: those of the value seen, plus this one. `answer` is stored
    /// with it so that a retry can be answered.
    Write {
        /// The new value.
        state: S,
        /// Its inline body.
        body: InlineBody,
        /// The answer for a retry of the same invocation.
        answer: Vec<u8>,
    },
    /// Write these version rows first, and then `then`, which is a [`Change::Write`]. An attempt does this only if the value seen
    /// is known to be chosen. Otherwise it settles that value first.
    WriteBehind {
        /// The rows, in the key's partition.
        rows: Vec<RowWrite>,
        /// Whether a row carries the change itself, because the feature level allows no overrides. A rival may overwrite that row
        /// unless this very attempt is chosen. So no retry recognises the write; it is applied again.
        is_in_place: bool,
        /// Whether full disks refuse the write, even if [`crate::RegisterState::adds_to`] finds nothing new in the value.
        needs_room: bool,
        /// The new value.
        then: Box<Change<S, R>>,
    },
    /// A condition fails, or there is nothing to do: write nothing and answer this, once it is definite.
    Refuse(R),
    /// Read these version rows, and then decide again in the same attempt.
    ReadRows(Vec<RowRead>),
}

/// A version's row that a decision needs.
#[derive(Clone, Copy, Debug)]
pub struct RowRead {
    /// The version.
    pub id: Ballot,
    /// Whether it needs the inline body too.
    pub body: BodyNeed,
}

/// How much a reader needs a row's inline body, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BodyNeed {
    /// Not at all.
    None,
    /// It does without if no replica can supply the body now.
    IfIntact,
    /// The read fails without it.
    Required,
}

/// A version's row as a proposal has read it.
#[derive(Debug)]
pub struct FoundRow {
    /// The version.
    pub id: Ballot,
    /// The row's value; `None` for the empty register.
    pub state: Option<KeyState>,
    /// Its inline body; `None` if it has one that was not read.
    pub body: Option<Bytes>,
    /// What the read asked for.
    pub asked: BodyNeed,
}

/// The new contents of a version's row, regardless of what it held before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// The row to write.
    pub row: RowKey,
    /// Its encoded state.
    pub state: Bytes,
    /// Its inline body. `Keep` means the body of the key's value.
    pub body: InlineBody,
}

/// Which inline body goes with a new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InlineBody {
    /// None, or an empty one.
    None,
    /// A new body.
    New(Bytes),
    /// The body of the value seen: the head does not change.
    Keep,
}

/// How a proposal ended.
#[derive(Debug)]
pub enum Proposed<S, R> {
    /// The new value is chosen.
    Written {
        /// At this ballot.
        ballot: Ballot,
        /// The new value.
        state: S,
        /// The value that it replaced.
        replaced: Option<S>,
    },
    /// This operation, or an earlier try of the same invocation, had been applied already.
    AlreadyDone {
        /// The stored answer, and the ballot that applied the operation.
        record: OperationRecord,
        /// The current value.
        state: S,
    },
    /// The refusal is definite: nothing was written.
    Refused(R),
}
