//! Endpoints, messages and client of the admin API.
//!
//! The API is JSON over HTTP under `/admin/v1/`, with its own listener and its own bearer token. Each module declares its routes with
//! [`endpoints!`], beside their types. Every refusal is a [`message::Problem`]. Left out: the handlers (admin/server), the health
//! report (admin/doctor) and how a table looks (cli).

pub mod audit;
pub mod backup;
pub mod backup_pin;
pub mod bucket_restore;
pub mod capacity;
pub mod change;
pub mod claim;
pub mod client;
pub mod clone;
pub mod compression;
pub mod control_set;
pub mod damage;
pub mod effect;
pub mod endpoint;
pub mod failover;
pub mod feed;
pub mod figures;
pub mod finding;
pub mod hardware;
pub mod health;
pub mod hold;
pub mod identity;
pub mod import;
pub mod jobs;
pub mod key_usage;
pub mod kms;
pub mod layout;
pub mod lifecycle;
pub mod message;
pub mod people;
pub mod policy;
pub mod quota;
pub mod rate_limit;
pub mod recovery;
pub mod redundancy;
pub mod relocation;
pub mod replication;
pub mod rewrite;
pub mod rights;
pub mod role;
pub mod search;
pub mod setup;
pub mod site;
pub mod snapshot;
pub mod step;
pub mod target;
pub mod tier;
pub mod trace;
pub mod usage;
pub mod verify;
