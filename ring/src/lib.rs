//! Data placement, failure detection, quorums and consensus, as pure state machines. This crate reads no clock, does no IO and
//! does not depend on hash order. The caller passes in the time and any randomness.
#![no_std]
extern crate alloc;

pub mod assign;
pub mod ballot;
pub mod ballots;
pub mod capacity;
pub mod change;
pub mod class;
pub mod code;
pub mod consent;
pub mod control;
pub mod hlc;
mod hold;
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
pub mod readmit;
pub mod recover;
pub mod register;
pub mod restore;
pub mod revocation;
pub mod salvage;
pub mod section;
pub mod slots;
pub mod space;
pub mod tolerance;
pub mod topology;
