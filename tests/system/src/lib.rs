//! Tests of the cluster as a whole, and what they stand on.
//!
//! - [`clients`]: S3 clients that write histories down, of real and of simulated clusters;
//! - [`model`]: what S3 owes a client, and the search for differences;
//! - [`policies`]: a second evaluator of policies, and the search for differences;
//! - [`texture`]: bodies that shrink to different degrees;
//! - [`whole`]: whole clusters of the real code under one seed.
//!
//! The other modules come from [`ringfort_protocol_tests`].

pub mod clients;
pub mod model;
pub mod policies;
pub mod texture;
pub mod whole;

pub use ringfort_protocol_tests::{checkers, control, random, recorded, simulation};
