//! Simulations of the protocol's state machines, and the checkers of histories.
//!
//! This crate is optimised, and of the product it imports only `ring`. So an edit elsewhere does not rebuild it.
//!
//! - [`simulation`]: the register's state machines under one seed, and whole clusters that move and heal;
//! - [`control`]: the control register's machines, likewise;
//! - [`space`]: placement on disks that fill up;
//! - [`checkers`]: what a history must satisfy, each named for the promise that it guards;
//! - [`recorded`]: histories that clients of real processes wrote down, of any length;
//! - [`fingerprint`]: the hash of a trace;
//! - [`random`]: the one source of chance.

pub mod checkers;
pub mod control;
pub mod fingerprint;
pub mod random;
pub mod recorded;
pub mod simulation;
pub mod space;
