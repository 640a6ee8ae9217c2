//! Who sent a request and what they may do: authorization, the IAM and STS APIs, and OpenID Connect.

pub mod authorization;
pub mod dispatch;
pub mod iam;
pub mod oidc;
pub mod query_api;
mod service;
pub mod sts;

pub use service::IdentityService;
