//! The acceptor: what one replica promises, accepts and refuses for one register.
//!
//! These functions change no state. The caller passes in what it stores for the register ([`Slot`]) and for the partition
//! ([`Guard`]). If the request is allowed, the caller raises the promise in memory, appends the value to its log, fsyncs, and
//! only then acknowledges. A refusal carries all the limits that the proposer's next attempt must satisfy.

use crate::ballot::Ballot;
use crate::hlc::Timestamp;
use crate::id::{Epoch, Generation};
use crate::invariant;
use serde::{Deserialize, Serialize};

/// The ballots that a replica holds for one register.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slot {
    /// The highest ballot promised; in memory only, at least `accepted`.
    pub promised: Ballot,
    /// The highest ballot accepted, durable or on its way to disk.
    pub accepted: Ballot,
    /// The highest ballot accepted and fsynced.
    pub durable: Ballot,
}

impl Slot {
    /// Asserts that the caller has raised `promised` with every ballot that it accepted.
    fn assert_ordered(&self) {
        invariant!(
            self.accepted <= self.promised,
            "a register's ballots are out of order: {self:?}"
        );
    }
}

/// The limits that a replica applies to all registers of a partition and bucket, and the current time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guard {
    /// The partition's epoch (the version of its membership), as this replica has durably stored it.
    pub epoch: Epoch,
    /// The bucket's generation (the version of its settings), as this replica has durably stored it.
    pub generation: Generation,
    /// Ballots at or below this are refused. Never decreases.
    pub floor: Ballot,
    /// The birth bound: a new value is refused if its operation began before this time. Never decreases.
    pub bound: Timestamp,
    /// The replica refuses every ballot whose timestamp is at or before this time.
    ///
    /// A replica promises proposers to refuse ballots lower than theirs, but forgets those promises when it restarts. No ballot
    /// that it promised before the restart is later than this time. So refusing everything up to this time keeps the forgotten
    /// promises.
    pub horizon: Timestamp,
    /// The replica's own wall clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// How far a clock-issued ballot may be ahead of the wall clock, in milliseconds.
    pub max_skew_ms: u64,
}

/// The fields that every request to a register carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// The partition's epoch (the version of its membership), as the proposer knows it.
    pub epoch: Epoch,
    /// The bucket's generation (the version of its settings), as the proposer knows it.
    pub generation: Generation,
    /// The attempt's ballot.
    pub ballot: Ballot,
    /// When the operation began, if it proposes a new value. `None` if it only rewrites or repairs an existing value.
    pub born: Option<Timestamp>,
}

/// Why a replica refused a request, with all the limits that the proposer's next attempt must satisfy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// Why the request was refused.
    pub reason: Reason,
    /// The ballot that the next attempt must exceed. It covers all of the replica's promises, including those before a restart.
    pub past: Ballot,
    /// The replica's floor: it refuses all ballots at or below this one.
    pub floor: Ballot,
    /// The replica's birth bound: it refuses new values from operations that began before this time.
    pub bound: Timestamp,
    /// The partition's epoch (the version of its membership), as the replica knows it.
    pub epoch: Epoch,
    /// The bucket's generation (the version of its settings), as the replica knows it.
    pub generation: Generation,
    /// The replica's wall clock, milliseconds since 1970.
    pub clock_ms: u64,
}

/// Why a replica refused a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reason {
    /// Another ballot was promised or accepted.
    Promised,
    /// The ballot may be lower than a promise that the replica forgot when it restarted.
    Horizon,
    /// The ballot is at or below the partition's floor, up to which the replica refuses all ballots.
    Floor,
    /// The operation began too long ago, before the cut-off time in `Guard::bound`.
    Bound,
    /// The request and the replica have different versions (epochs) of the partition's membership.
    Epoch,
    /// The request was made under an older version (generation) of the bucket's settings than the replica knows.
    Generation,
    /// The ballot is too far ahead of the replica's clock.
    ClockAhead,
    /// The write is allowed only after an object lock has expired, and by the replica's clock it has not.
    Locked,
}

/// What to do with an Accept that is not refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Accepting {
    /// Append the value to the log, fsync it, and then acknowledge.
    Append,
    /// The same ballot is already durable: acknowledge again.
    AlreadyDurable,
    /// The same ballot is on its way to disk: acknowledge once it is durable.
    AlreadyQueued,
}

fn refusal(slot: &Slot, guard: &Guard, reason: Reason) -> Refusal {
    Refusal {
        reason,
        past: slot
            .promised
            .max(slot.accepted)
            .max(Ballot::last_at(guard.horizon)),
        floor: guard.floor,
        bound: guard.bound,
        epoch: guard.epoch,
        generation: guard.generation,
        clock_ms: guard.now_ms,
    }
}

/// Checks that a request and the replica agree on the partition's membership (`epoch`) and the bucket's settings (`generation`).
/// This applies to every request, including reads.
///
/// If the request has a *higher* generation, the caller must durably adopt it before calling this.
///
/// # Errors
/// The refusal to send back.
pub fn admit(
    slot: &Slot,
    guard: &Guard,
    epoch: Epoch,
    generation: Generation,
) -> Result<(), Refusal> {
    if epoch != guard.epoch {
        return Err(refusal(slot, guard, Reason::Epoch));
    }
    if generation != guard.generation {
        return Err(refusal(slot, guard, Reason::Generation));
    }
    Ok(())
}

fn admit_ballot(slot: &Slot, guard: &Guard, claim: &Claim) -> Result<(), Refusal> {
    admit(slot, guard, claim.epoch, claim.generation)?;
    let latest = Timestamp::from_ms(guard.now_ms).plus_ms(guard.max_skew_ms);
    // Refuse a ballot that is too far in the future.
    //
    // Ballots from `Ballot::asked_past` are exempt. They are ahead on purpose, to exceed a ballot that a fast clock issued
    // earlier.
    if claim.ballot.time > latest && !claim.ballot.is_asked() {
        return Err(refusal(slot, guard, Reason::ClockAhead));
    }
    if claim.ballot <= guard.floor {
        return Err(refusal(slot, guard, Reason::Floor));
    }
    if claim.born.is_some_and(|born| born < guard.bound) {
        return Err(refusal(slot, guard, Reason::Bound));
    }
    if claim.ballot.time <= guard.horizon {
        return Err(refusal(slot, guard, Reason::Horizon));
    }
    Ok(())
}

/// Whether a Prepare may be promised. If so, raise `slot.promised` to the claim's ballot.
///
/// # Errors
/// The refusal to send back.
pub fn prepare(slot: &Slot, guard: &Guard, claim: &Claim) -> Result<(), Refusal> {
    admit_ballot(slot, guard, claim)?;
    if claim.ballot <= slot.promised || claim.ballot <= slot.accepted {
        return Err(refusal(slot, guard, Reason::Promised));
    }
    slot.assert_ordered();
    Ok(())
}

/// Refuses an Accept until this replica's own clock reaches `not_before_ms`. That is the expiry time of an object lock that would
/// forbid the write.
///
/// Rewrites of an existing value are checked too. Suppose that one replica has a fast clock, and accepts the write too early. The
/// next proposer finds the value there, and rewrites it to all replicas. If they did not check, the write would take effect while
/// the lock still holds.
///
/// `reached_ms` is the time that the stored value had to wait for. The replica does not wait for that again if its clock has been
/// set back since. The value before it may be gone from every replica, so refusing could block the key until the lock ends.
///
/// # Errors
/// The refusal to send back.
pub fn await_time(
    slot: &Slot,
    guard: &Guard,
    not_before_ms: u64,
    reached_ms: u64,
) -> Result<(), Refusal> {
    match guard.now_ms.max(reached_ms) < not_before_ms {
        true => Err(refusal(slot, guard, Reason::Locked)),
        false => Ok(()),
    }
}

/// Decides whether to accept an Accept request, which may be a replay.
///
/// If the result is [`Accepting::Append`], the caller must raise `slot.promised` and `slot.accepted` to the claim's ballot at
/// once. It raises `slot.durable` after the fsync.
///
/// # Errors
/// The refusal to send back.
pub fn accept(slot: &Slot, guard: &Guard, claim: &Claim) -> Result<Accepting, Refusal> {
    admit(slot, guard, claim.epoch, claim.generation)?;
    if !claim.ballot.is_zero() && claim.ballot == slot.durable {
        return Ok(Accepting::AlreadyDurable);
    }
    if !claim.ballot.is_zero() && claim.ballot == slot.accepted {
        return Ok(Accepting::AlreadyQueued);
    }
    admit_ballot(slot, guard, claim)?;
    if claim.ballot < slot.promised || claim.ballot <= slot.accepted {
        return Err(refusal(slot, guard, Reason::Promised));
    }
    slot.assert_ordered();
    Ok(Accepting::Append)
}

#[cfg(test)]
mod tests;
