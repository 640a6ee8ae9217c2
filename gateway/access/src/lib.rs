//! Who sent a request and what they may do: authorization, the IAM and STS APIs, OpenID Connect, and people from a provider.

pub mod authorization;
pub mod dispatch;
pub mod iam;
pub mod oidc;
pub mod people;
pub mod query_api;
mod service;
pub mod sts;

pub use service::{IdentityService, MinioSessions};
