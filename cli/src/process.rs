//! Starts, runs and stops the long-lived processes: server, node and gateway. Nothing here knows of `commands`.

mod admin_api;
pub(crate) mod admin_endpoint;
pub(crate) mod admin_token;
mod drain;
mod first_key;
pub(crate) mod gateway;
mod gateway_config;
mod gateway_settings;
mod health_metrics;
mod join_tokens;
pub(crate) mod kms;
mod listen;
pub(crate) mod member;
pub(crate) mod metrics;
pub(crate) mod minio_variables;
pub(crate) mod node;
mod oidc;
mod recovery;
mod removed;
mod s3;
pub(crate) mod server;
mod storage;
pub(crate) mod tls;
