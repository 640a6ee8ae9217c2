//! Speaks S3; coordinates quorums.

pub mod admin;
pub mod audit;
mod authorization;
pub mod catalog;
pub mod config;
mod exchange;
#[cfg(test)]
mod fuzz;
mod iam;
mod lifecycle;
pub mod metrics;
mod oidc;
pub mod ops;
pub mod origin;
mod query_api;
mod quota;
mod rate_limits;
pub mod s3;
pub mod server;
pub mod slots;
mod state;
mod sts;
pub mod verify;

pub use ringfort_coordinator as coordinator;
pub use state::Gateway;
