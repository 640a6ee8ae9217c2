//! Authorization sees an S3 request as the operation does.

#![allow(clippy::unwrap_used, reason = "test code")]

mod client;
mod encryption;
mod events;
mod examples;
mod forwarded;
mod hosts;
mod limited_keys;
mod minio;
mod notifications;
mod quotas;
mod replicas;
mod rights;
mod settings;
mod snapshots;
mod spellings;
mod tiers;
mod uploads;
mod values;
