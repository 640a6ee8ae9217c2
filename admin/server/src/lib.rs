//! The admin API and the web console's files.
//!
//! Guarantees: every route states who may call it (`routes`); an error is a code and a sentence; an access key's secret appears
//! only when the key is created and in a backup. Not included: the listener, `/metrics` and `/health`, which the process mounts
//! alongside these routes.

mod accounts;
mod admin_token;
mod audit;
mod auth;
mod backup;
mod bucket_history;
mod bucket_lookup;
mod bucket_restore;
mod bucket_traits;
mod buckets;
mod caller;
mod clones;
mod compression;
mod console;
mod damage;
mod error;
mod evidence;
mod failover;
mod feed;
mod handler;
mod health;
mod health_evidence;
mod health_sampler;
mod hold;
mod identities;
mod import;
mod keys;
mod kms;
mod kms_gateways;
mod kms_retire;
mod layers;
mod layout;
mod layout_loss;
mod layout_seats;
mod lifecycle;
mod openapi;
mod people;
mod permissions;
mod policy;
mod policy_validation;
mod public_access;
mod quotas;
mod rate_limits;
mod recovery;
mod repair;
mod replication;
mod rewrite;
mod roles;
mod route_table;
mod routes;
mod s3;
mod scrub;
mod search;
mod session_payload;
mod setup;
mod sign_in_test;
mod site;
mod snapshots;
mod state;
mod targets;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod tiers;
mod tokens;
mod trace;
mod traffic;
mod usage;
mod usage_metrics;
mod verify;

pub use admin_token::{AdminAccess, hash_token};
pub use evidence::hardware::gather as gather_hardware;
pub use evidence::nodes::find_stranded;
pub use evidence::planner::Planner;
pub use health_sampler::HealthSampler;
pub use layout::by_the_control_set;
pub use routes::router;
pub use s3::share::parse_endpoint;
pub use state::{
    AdminState, ChangeLayout, ConnectS3, IssueToken, JoinTokens, Recover, RevokeJoinToken,
    S3Backend, TrafficReporter,
};
pub use usage_metrics::usage_metrics;
