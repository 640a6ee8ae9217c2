//! The register's state machines under one seed: a discrete-event simulator, of one row ([`run()`]) and of a whole cluster
//! that moves and heals ([`run_cluster`], `cluster/`).
//!
//! It drives `ring`'s proposer, reader, acceptor, horizon and operation memory as a gateway and a storage node
//! would, over a network that loses, delays, doubles, reorders and cuts one way, on disks that lose what was not
//! fsynced, with clocks that stray within and beyond the bound, processes that crash, tombstones that are dropped
//! under a floor, chunks whose writers are late or never come back, and one member that is replaced in the middle of it.
//! Then it holds what clients saw against [`crate::checkers`], and that no value that was chosen names a chunk that was
//! deleted.
//!
//! The same seed gives the same events in the same order: [`Report::trace_hash`] says so.
//!
//! Left out: where chunks are and on how many replicas (a move copies rows here, no chunks), multipart,
//! LIST, the layout register itself (layouts are committed by an oracle, which compares and sets), the control
//! set, boot ids (what a wiped disk was up to is told by the oracle), bit rot, disks that fill up.

mod chunks;
mod clears;
mod cluster;
mod collector;
mod copier;
mod disk;
mod gateway;
mod gatherer;
mod message;
mod mover;
mod mutation;
mod replica;
mod rules;
mod run;
mod settings;
mod versions;
mod workload;
mod world;

pub use clears::Clears;
pub use cluster::{Happened, REST};
pub use mutation::Mutation;
pub use run::{
    LIVENESS, Report, describe, describe_cluster, run, run_cluster, run_versions, run_with_clears,
};
