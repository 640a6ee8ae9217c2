//! Layout, placement, liveness, quorum verdicts and the register, as pure state machines. No clock, no IO, no randomness, no hash
//! order: the caller passes all of that in.
#![no_std]
extern crate alloc;

pub mod assign;
pub mod ballot;
pub mod ballots;
pub mod capacity;
pub mod change;
pub mod class;
pub mod code;
pub mod control;
pub mod hlc;
pub mod id;
pub mod invariant;
pub mod layout;
pub mod level;
pub mod liveness;
pub mod merkle;
pub mod piece;
pub mod placement;
pub mod plan;
pub mod pool;
pub mod quorum;
pub mod rate;
pub mod recover;
pub mod register;
pub mod restore;
pub mod revocation;
pub mod section;
pub mod slots;
pub mod space;
pub mod tolerance;
pub mod topology;
