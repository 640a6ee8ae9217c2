//! The settings for people: plain values.

use crate::oidc::Issuer;
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_directory::Directory;
use std::sync::Arc;
use std::time::Duration;

/// Whose people become users, and where. By default, nobody's do.
#[derive(Clone, Debug)]
pub struct PeopleConfig {
    /// The account of their users. It must not be the operators' account.
    pub account: String,
    /// The directory.
    pub ldap: Option<LdapPeople>,
    /// The OpenID Connect provider.
    pub openid: Option<OpenIdPeople>,
}

impl Default for PeopleConfig {
    fn default() -> Self {
        Self {
            account: ROOT_ACCOUNT.to_owned(),
            ldap: None,
            openid: None,
        }
    }
}

/// People from a directory.
#[derive(Clone, derive_more::Debug)]
#[debug("{}", directory.address())]
pub struct LdapPeople {
    /// Answers questions about them.
    pub directory: Arc<dyn Directory>,
    /// How often one gateway checks all of them.
    pub check_every: Duration,
    /// How long their keys work after the last complete check began.
    pub keys_last: Duration,
}

impl LdapPeople {
    /// The default of `check_every`.
    pub const CHECK_EVERY: Duration = Duration::from_secs(5 * 60);
    /// The default of `keys_last`.
    pub const KEYS_LAST: Duration = Duration::from_secs(86_400);
}

/// People from an OpenID Connect provider. At least one of the two claims is named.
#[derive(Clone, Debug)]
pub struct OpenIdPeople {
    /// The one issuer whose tokens sign in without a role.
    pub issuer: Issuer,
    /// The one client to which such a token must have been issued.
    pub audience: String,
    /// The claim whose values groups can link to.
    pub groups_claim: Option<String>,
    /// The claim whose values name managed policies.
    pub policy_claim: Option<String>,
    /// Whether those values mean what they did in MinIO: their case counts, and they never name one of AWS's policies.
    pub has_minio_names: bool,
    /// The scopes that the console must ask for to get those claims. With `openid`, they replace the usual ones.
    pub scopes: Vec<String>,
    /// How long a person's keys work after their last sign-in.
    pub keys_last: Duration,
}

impl OpenIdPeople {
    /// The default of `keys_last`.
    pub const KEYS_LAST: Duration = Duration::from_secs(30 * 86_400);
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
