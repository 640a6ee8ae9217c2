//! AWS's policy language (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_grammar.html>): parses policies,
//! locates their errors, and decides requests with them. Pure: no IO, no clock.
//!
//! Promises: an uncertain statement allows nothing; a decision names its statement; its time grows at most with the product of
//! the sizes of policy and request, whatever the wildcards.
//!
//! Left out: who owns what, and what else allows a request. That is up to the caller.

mod arn;
mod binding;
mod condition;
mod context;
mod diagnostics;
mod json;
mod names;
mod network;
mod pattern;
mod permission;
mod policy;
mod principal;
mod public;
mod read;
mod resources;

pub use binding::{Bindings, PrincipalName};
pub use context::Context;
pub use diagnostics::Diagnostics;
pub use json::PolicyError;
pub use names::{
    CLAIM_PREFIX, FORCE_DELETE_BUCKET, HAS_CLAIMS_KEY, POLICY_CLAIMS, ResourceType, SESSION_CLAIMS,
};
pub use network::Network;
pub use pattern::matches_wildcards;
pub use permission::{AccessLevel, Audience, KeyGroup, Permission};
pub use policy::{Effect, Grant, Mismatch, Policy, Request, Statement, Verdict};
pub use principal::{Caller, Who, account_id};
pub use read::POLICY_BYTES_MAX;
pub use resources::Resources;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
