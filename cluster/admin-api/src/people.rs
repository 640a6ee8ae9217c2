//! People from a directory or an OpenID Connect provider.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Shows what a sign-in under this name would find. Needs no password, and changes nothing.
    pub GetSignInTest(name): GET "/admin/v1/people/{name}",
        response: SignInTest, timeout: Duration::from_secs(60);
}

/// What a provider says about a person.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PersonInfo {
    /// `ldap`, or the URL of an OpenID Connect provider without its scheme.
    pub provider: String,
    /// Their name at the provider.
    pub login: String,
    /// The provider's permanent id for them; `None` until the directory has confirmed an imported person.
    pub id: Option<String>,
    /// The DN of their entry; empty with OpenID Connect.
    pub dn: String,
    /// The groups that they are in through a link.
    pub linked_groups: Vec<String>,
    /// The linked groups that they may have left. Only the denials of these apply.
    pub unconfirmed_groups: Vec<String>,
    /// The managed policies that their last token named.
    pub claimed_policies: Vec<String>,
    /// Why their keys and sessions are stopped, if they are.
    pub suspension: Option<String>,
    /// When their keys pause unless the provider confirms them again, in milliseconds since 1970.
    pub keys_pause_ms: u64,
    /// Whether their keys are paused or suspended now.
    pub is_paused: bool,
}

/// What a sign-in would find. With OpenID Connect, it is what the last sign-in stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInTest {
    /// The account in which people become users.
    pub account: String,
    /// `None` if nobody was found.
    pub person: Option<PersonInfo>,
    /// The person's groups at the provider, spelled as links.
    pub provider_groups: Vec<String>,
    /// The name that their user has, or would get.
    pub user: Option<String>,
    /// Whether that user exists.
    pub user_exists: bool,
    /// The policies that would apply, each with its origin.
    pub policies: Vec<String>,
    /// Why the person cannot sign in, and what to change. Empty if they can.
    pub problems: Vec<String>,
    /// What else limits their rights or their keys.
    pub warnings: Vec<String>,
}

/// What the health report needs to know about people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeopleEvidence {
    /// The URL of the OpenID Connect provider, if this process cannot use it.
    pub unreachable_issuer: Option<String>,
    /// Whether this site follows another, which then makes the checks.
    pub is_following: bool,
    /// How often this process would check the directory; `None` if it has none.
    pub check_every_ms: Option<u64>,
    /// When the last check of the directory began, and when the keys that it confirmed pause.
    pub last_check: Option<(u64, u64)>,
    /// Why this site's last attempt to check has failed, or has left somebody out.
    pub check_error: Option<String>,
    /// The people whom no administrator has disabled.
    pub people: Vec<PersonEvidence>,
}

/// One person in [`PeopleEvidence`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersonEvidence {
    /// A name for `ringfort user test`.
    pub name: String,
    /// With OpenID Connect, how long keys work after a sign-in; `None` for a person from the directory.
    pub keys_last_ms: Option<u64>,
    /// When their keys pause; `None` while they are suspended.
    pub pause_ms: Option<u64>,
    /// Whether they have access keys.
    pub has_keys: bool,
    /// Whether the directory no longer finds them.
    pub is_missing: bool,
    /// Whether an import brought them, and the provider has not confirmed them yet.
    pub is_unconfirmed: bool,
    /// Whether they have a linked group of which only the denials apply.
    pub has_unconfirmed_group: bool,
    /// A policy that their claim names, and that does not exist.
    pub missing_policy: Option<String>,
}
