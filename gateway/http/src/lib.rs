//! The S3 listener and its handlers: parse, authorize, call the object layer, respond.

mod archive_slots;
pub mod config;
mod exchange;
pub mod metrics;
mod occupancy;
pub mod ops;
mod outcomes;
mod people_hooks;
pub mod probe;
mod rate_limits;
pub mod server;
mod state;
pub mod traffic;

pub use state::Gateway;
