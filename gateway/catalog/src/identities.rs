//! Accounts' users, groups, roles and managed policies: one register each, at `identity/<account>/<kind>/<name in lower case>`.
//!
//! A user's record names its groups, its policies and its keys; nothing points the other way. Every link includes the linked record's
//! id, so a user, group or policy that is recreated under an old name inherits nothing. The resulting rights are read and cached
//! with each access key ([`principal`]), so every change ends like the deletion of a key: it is answered once no gateway uses the
//! old rights.

pub(super) mod bindings;
mod change;
mod declared;
mod delete;
mod error;
mod homonyms;
mod imported;
mod initiator;
mod load;
mod managed;
mod old_translation;
mod people;
mod pin;
mod policies;
mod principal;
mod record;
mod rename;
mod role;
pub mod rules;
mod status;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod user_keys;

pub use bindings::PrincipalResolver;
pub use declared::DeclaredRole;
pub use error::IdentityError;
pub use imported::IdentityRights;
pub use load::KnownIds;
pub use managed::aws_policies;
pub use people::LinkedGroups;
pub use record::{Identity, IdentityKind, ManagedPolicy, PolicyVersion};
pub use role::RoleTerms;
pub use role::{SessionSeed, read_role_arn};
pub use rules::NewIdentity;
pub use rules::{
    KEYS_MAX, LINKS_MAX, POLICIES_MAX, QUOTAS, count_max, is_name_char, name_bytes_max,
};
pub use status::mark_disabled;

pub(super) use store::Entity;
