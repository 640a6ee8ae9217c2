//! What temporary credentials have in addition to an access key and its principal.

use super::AccessKey;

/// A session: how long temporary credentials are valid, and who uses them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// When it began, milliseconds since 1970.
    pub issued_ms: u64,
    /// When it ends, milliseconds since 1970.
    pub expires_ms: u64,
    /// The access key that obtained them, directly or through other sessions; `None`: an identity provider vouched for the user.
    pub key: Option<String>,
    /// Tells that access key from any other that has had its id.
    pub key_fingerprint: Option<[u8; 32]>,
    /// The role that was assumed; `None`: it has the rights of the access key that asked for it.
    pub role: Option<SessionRole>,
}

/// The role that a session has assumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRole {
    /// The role's name.
    pub name: String,
    /// The role's id.
    pub id: String,
    /// The session's name.
    pub session: String,
    /// The identity provider that vouched for it, as its URL without the scheme.
    pub provider: Option<String>,
    /// The claims that the session keeps from that provider's token.
    pub claims: Vec<(String, String)>,
    /// Whether the credentials that assumed it were limited: [`AccessKey::is_limited`].
    pub is_limited: bool,
}

impl AccessKey {
    /// Whether it has an expiry or its own policy, or came from a role assumed with credentials that did. By making changes in
    /// IAM, such credentials could give themselves or somebody else a key without these limits.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        let session = self.session.as_ref();
        let role = session.and_then(|session| session.role.as_ref());
        self.terms.expires_ms.is_some()
            || self.terms.policy.is_some()
            || role.is_some_and(|role| role.is_limited)
    }
}
