//! Users, groups, roles and managed policies of accounts: a register each, at `identity/<account>/<kind>/<name in lower case>`.
//!
//! A user's record names its groups, its policies and its keys; nothing points the other way. Whoever points at something names
//! its id too: a user, group or policy that is made anew under an old name inherits nothing. What cached access keys may do by
//! all this is read with them ([`principal`]), so every change ends as the deletion of a key does: it is answered once no
//! gateway goes by what was before.

mod change;
mod delete;
mod error;
mod homonyms;
mod managed;
mod policies;
mod principal;
mod record;
mod rename;
mod restore;
mod role;
mod rules;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod user_keys;

pub use error::IdentityError;
pub use managed::aws_policies;
pub use principal::{NamedPolicy, Principal};
pub use record::{Identity, KeyTerms, Kind, Link, ManagedPolicy, PolicyVersion};
pub use restore::KnownIds;
pub use role::RoleTerms;
pub(crate) use role::{SessionSeed, read_role_arn};
pub use rules::NewIdentity;

pub(super) use store::Entity;
