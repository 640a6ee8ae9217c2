//! The acceptor: what one replica promises, accepts and refuses for one register.
//!
//! These are pure decisions. The caller passes in what it stores for the register ([`Slot`]) and for the partition replica
//! ([`Guard`]), then carries out what is allowed, in this order: raise the promise in memory, append the record, fsync, and only
//! then acknowledge. Every refusal carries everything that the proposer must move past.

use crate::ballot::Ballot;
use crate::hlc::Timestamp;
use crate::id::{Epoch, Generation};
use serde::{Deserialize, Serialize};

/// What a replica holds for one register.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slot {
    /// The highest ballot promised; in memory only, at least `accepted`.
    pub promised: Ballot,
    /// The highest ballot accepted, durable or on its way to disk.
    pub accepted: Ballot,
    /// The highest ballot accepted and fsynced.
    pub durable: Ballot,
}

/// What a replica holds for the register's partition and bucket, and what time it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guard {
    /// The epoch of the partition's row that this replica durably holds.
    pub epoch: Epoch,
    /// The generation of the bucket that this replica durably holds.
    pub generation: Generation,
    /// Ballots at or below this are refused. Never decreases.
    pub floor: Ballot,
    /// New values from operations born before this are refused. Never decreases.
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
    /// For a proposal of a new value: the birth time of its operation. `None` for identity rounds and repair.
    pub born: Option<Timestamp>,
}

/// A refusal: the reason, and everything that the proposer must move past.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// The rule that refused.
    pub reason: Reason,
    /// A ballot above this one clears both the promise and the horizon.
    pub past: Ballot,
    /// The replica's floor.
    pub floor: Ballot,
    /// The replica's birth bound.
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
    /// At or below the floor.
    Floor,
    /// The operation was born before the bound.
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
    // A ballot that a replica asked for was not issued by a clock. It results from an earlier clock error, which cannot be
    // undone.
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
    Ok(())
}

/// Checks that a value which depends on a lock's expiry may be accepted yet. Only this replica's clock counts, and no Accept is
/// exempt: a value that reached a minority too early would become chosen in the next identity round.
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
    Ok(Accepting::Append)
}

#[cfg(test)]
#[path = "acceptor_tests.rs"]
mod tests;
