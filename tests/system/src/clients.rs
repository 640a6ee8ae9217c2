//! S3 clients that write down what they asked and what they were told, for [`recorded`](crate::recorded) to judge.
//!
//! - [`reach`]: how they get to gateways, real or simulated;
//! - [`cluster`]: what they share: the way, an access key, a clock;
//! - [`client`]: one client: signed requests over kept-alive connections, none of them repeated;
//! - [`body`]: bodies that say whose they are, throughout;
//! - [`register`]: the workload that [`recorded`](crate::recorded) judges; [`rounds`]: the same without end;
//! - [`listings`], [`buckets`], [`counters`]: workloads that judge themselves, and run [`beside`](mod@beside) the register's;
//! - [`versioned`]: workloads on versions, delete markers, locks and lifecycle rules;
//! - [`copier`]: copies objects, whole and in parts;
//! - [`inventory`]: reads and deletes all that buckets list;
//! - [`document`]: XML, as far as answers need it;
//! - [`options`]: what the programs that drive them are told.
//!
//! Nothing here looks at the system's clock, draws from its randomness or starts threads: under a paused clock on one
//! thread the same seed does the same.

pub mod beside;
pub mod body;
pub mod buckets;
pub mod client;
pub mod cluster;
pub mod copier;
pub mod counters;
pub mod document;
pub mod inventory;
pub mod listings;
pub mod options;
pub mod pace;
pub mod reach;
pub mod register;
pub mod rounds;
pub mod versioned;
pub mod witness;

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
