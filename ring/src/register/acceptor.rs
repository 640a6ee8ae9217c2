//! The acceptor: what one replica promises, accepts and refuses for one register.
//!
//! These functions change no state. The caller passes in what it stores for the register ([`Slot`]) and for the partition
//! ([`Guard`]). If the request is allowed, the caller raises the promise in memory, appends the record, fsyncs, and only then
//! acknowledges. A refusal carries all the limits that the proposer's next attempt must satisfy.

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
    /// The generation of the bucket that this replica durably holds.
    pub generation: Generation,
    /// Ballots at or below this are refused. Never decreases.
    pub floor: Ballot,
    /// The birth bound: a new value is refused if its operation began before this time. Never decreases.
    pub bound: Timestamp,
    /// Upper limit of the promises made before the last restart. Everything at or below it is refused.
    pub horizon: Timestamp,
    /// The replica's own wall clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// How far a clock-issued ballot may be ahead of the wall clock, in milliseconds.
    pub max_skew_ms: u64,
}

/// The fields that every request to a register carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// The epoch of the partition's row, as the proposer knows it.
    pub epoch: Epoch,
    /// The generation of the bucket, as the proposer knows it.
    pub generation: Generation,
    /// The attempt's ballot.
    pub ballot: Ballot,
    /// When the operation began, if it proposes a new value. `None` if it only rewrites or repairs an existing value.
    pub born: Option<Timestamp>,
}

/// Why a replica refused a request, with all the limits that the proposer's next attempt must satisfy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// The rule that refused.
    pub reason: Reason,
    /// The ballot that the next attempt must exceed. It covers all of the replica's promises, including those before a restart.
    pub past: Ballot,
    /// The replica's floor: it refuses all ballots at or below this one.
    pub floor: Ballot,
    /// The replica's birth bound: it refuses new values from operations that began before this time.
    pub bound: Timestamp,
    /// The replica's epoch of the partition.
    pub epoch: Epoch,
    /// The replica's generation of the bucket.
    pub generation: Generation,
    /// The replica's wall clock, milliseconds since 1970.
    pub clock_ms: u64,
}

/// Which rule refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reason {
    /// Another ballot was promised or accepted.
    Promised,
    /// The ballot may be covered by a promise made before a restart.
    Horizon,
    /// The ballot is at or below the partition's floor, up to which the replica refuses all ballots.
    Floor,
    /// The operation is too old: it began before the replica's birth bound.
    Bound,
    /// The epoch differs from the replica's.
    Epoch,
    /// The bucket's generation is older than the replica's.
    Generation,
    /// The ballot is too far ahead of the replica's clock.
    ClockAhead,
    /// The value ends a lock that has not yet expired by the replica's clock.
    Locked,
}

/// What to do with an Accept that is not refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Accepting {
    /// Append, fsync, acknowledge.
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

/// Checks the rules that apply to every request, including reads: epoch and generation.
///
/// If the claim has a *higher* generation, the caller must durably adopt it before calling this.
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
    // Ballots from `Ballot::asked_past` are exempt. They have to be far ahead, to exceed a ballot that a fast clock left behind.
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

/// Refuses an Accept until this replica's own clock reaches `not_before_ms`, the expiry of an object lock that the value ends.
///
/// This applies to every Accept, even one that rewrites an existing value. Otherwise a value that a minority accepted too early
/// would become chosen when the next proposer rewrites it.
///
/// # Errors
/// The refusal to send back.
pub fn await_time(slot: &Slot, guard: &Guard, not_before_ms: u64) -> Result<(), Refusal> {
    match guard.now_ms < not_before_ms {
        true => Err(refusal(slot, guard, Reason::Locked)),
        false => Ok(()),
    }
}

/// Whether an Accept (or the replay of one) may be accepted. If [`Accepting::Append`], raise `slot.promised` and `slot.accepted`
/// to the claim's ballot at once, and `slot.durable` after the fsync.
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
#[path = "acceptor_tests.rs"]
mod tests;
