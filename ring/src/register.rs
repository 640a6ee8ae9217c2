//! One CASPaxos register per key (Rystsov, 2018), as state machines:
//! docs/internals/design/register.md.
//!
//! - [`acceptor`]: what a replica promises, accepts and refuses;
//! - [`horizon`]: promises that survive a restart without an fsync each;
//! - [`proposer`]: the rounds of one operation over all its attempts;
//! - [`reader`]: when a read may be answered;
//! - [`operations`]: which operations a value already includes;
//! - [`collect`]: when a tombstone may be dropped;
//! - [`bound`]: when the chunks of an operation that never took effect may be deleted;
//! - [`versions`]: what a key's register records about its versions;
//! - [`overrides`]: changes to older versions that are decided, but perhaps not yet written to those versions' own rows;
//! - [`stamp`]: which snapshots show a version.

pub mod acceptor;
pub mod bound;
pub mod collect;
pub mod horizon;
pub mod lock;
pub mod operations;
pub mod overrides;
pub mod proposer;
pub mod reader;
pub mod stamp;
pub mod versions;
