//! What the cookie of a session holds.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) id: [u8; 16],
    pub(crate) expires_ms: u64,
    pub(crate) credential: Credential,
}

#[cfg(test)]
ringfort_pins::pin!("cookie-session", types: [Session]);

/// Proves knowledge of a secret, so that the sealing key alone cannot forge a session.
#[derive(Serialize, Deserialize)]
pub(crate) enum Credential {
    AdminToken(String),
    Key {
        id: String,
        sts_token: Option<String>,
        fingerprint: [u8; 32],
    },
}

impl Session {
    /// The token of the temporary credentials behind a sign-in with OpenID Connect or LDAP.
    pub(crate) fn sts_token(&self) -> Option<&str> {
        match &self.credential {
            Credential::AdminToken(_) => None,
            Credential::Key { sts_token, .. } => sts_token.as_deref(),
        }
    }
}
