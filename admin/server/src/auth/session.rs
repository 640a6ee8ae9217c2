//! Browser sessions. The cookie carries the whole session, so every process accepts it. Each request checks the credentials behind
//! it again, so the session ends with them.

use super::checks::{check_same_origin, find_key};
use super::cookie::{Cookie, SealingKey, SetCookie};
use crate::AdminState;
use crate::caller::{Caller, Client};
use crate::error::ApiError;
use crate::session_payload::{Credential, Session};
use ringfort_access::sts;
use ringfort_catalog::AccessKey;
use std::sync::Arc;
use std::time::Duration;

pub(super) const COOKIE: Cookie = Cookie("session");
const LIFETIME_MS: u64 = 12 * 3_600_000;
/// How long a request with the admin token waits for the list of sign-outs.
const SIGN_OUT_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Credential {
    pub(super) fn of_key(key: &AccessKey, sts_token: Option<String>) -> Self {
        Self::Key {
            id: key.id.clone(),
            sts_token,
            fingerprint: fingerprint(key).into(),
        }
    }

    /// The temporary credentials that a sign-in has just issued.
    pub(super) async fn of_sts(
        state: &AdminState,
        issued: sts::Credentials,
    ) -> Result<Self, ApiError> {
        let key = find_key(state, &issued.access_key_id, Some(&issued.token)).await?;
        let key =
            key.ok_or_else(|| ApiError::unauthenticated("this sign-in has ended: start again"))?;
        Ok(Self::of_key(&key, Some(issued.token)))
    }

    async fn verify(&self, state: &AdminState, client: Client) -> Result<Option<Caller>, ApiError> {
        match self {
            Self::AdminToken(token) => Ok(state
                .access
                .accepts(token)
                .then(|| Caller::with_token(state, client))),
            Self::Key {
                id,
                sts_token,
                fingerprint: expected,
            } => {
                let key = find_key(state, id, sts_token.as_deref()).await?;
                let key = key.filter(|key| fingerprint(key) == *expected);
                key.map(|key| Caller::with_key(state, client, key))
                    .transpose()
            }
        }
    }
}

pub(super) async fn start(
    state: &AdminState,
    client: Client,
    credential: Credential,
) -> Result<(Caller, SetCookie), ApiError> {
    let caller = credential.verify(state, client).await?;
    let mut caller =
        caller.ok_or_else(|| ApiError::unauthenticated("the credentials are wrong"))?;
    let key_expiry = caller.key.as_deref().map_or(u64::MAX, expiry_of);
    let sealing_key = match credential {
        Credential::AdminToken(_) => SealingKey::AdminToken,
        Credential::Key { .. } => SealingKey::Cluster,
    };
    let session = Session {
        id: state.coordinator.environment().random_id(),
        expires_ms: key_expiry.min(state.now_ms().saturating_add(LIFETIME_MS)),
        credential,
    };
    let cookie = COOKIE
        .seal(state, &caller.client, sealing_key, &session)
        .await?;
    caller.session = Some(Arc::new(session));
    Ok((caller, cookie))
}

pub(super) async fn resume(state: &AdminState, client: Client) -> Result<Caller, ApiError> {
    let value = COOKIE
        .find(state, &client)
        .ok_or_else(ApiError::unauthorised)?;
    check_same_origin(&client)?;
    let ended = || ApiError::unauthenticated("the session has ended: sign in again");
    let session: Session = COOKIE.open(state, value).await?.ok_or_else(ended)?;
    let mut caller = session
        .credential
        .verify(state, client)
        .await?
        .ok_or_else(ended)?;
    if state.now_ms() >= session.expires_ms || is_signed_out(state, &caller, &session).await? {
        return Err(ended());
    }
    caller.session = Some(Arc::new(session));
    Ok(caller)
}

pub(super) async fn end(state: &AdminState, caller: &Caller) -> Result<(), ApiError> {
    if let Some(session) = &caller.session {
        state
            .catalog
            .sign_out(identity(caller), (session.expires_ms, session.id))
            .await?;
    }
    Ok(())
}

async fn is_signed_out(
    state: &AdminState,
    caller: &Caller,
    session: &Session,
) -> Result<bool, ApiError> {
    let lookup = Box::pin(
        state
            .catalog
            .is_signed_out(identity(caller), (session.expires_ms, session.id)),
    );
    if caller.key.is_some() {
        return Ok(lookup.await?);
    }
    // The admin token must open the console of a cluster that has lost its quorum.
    Ok(matches!(
        tokio::time::timeout(SIGN_OUT_LOOKUP_TIMEOUT, lookup).await,
        Ok(Ok(true))
    ))
}

/// Names the caller's list of sign-outs.
fn identity(caller: &Caller) -> &str {
    match &caller.key {
        Some(key) => key
            .principal
            .as_ref()
            .map_or(&key.id, |principal| &principal.id),
        None => caller.name(),
    }
}

/// When the key or the temporary credentials expire; `u64::MAX` if they never do.
pub(crate) fn expiry_of(key: &AccessKey) -> u64 {
    let session = key
        .session
        .as_ref()
        .map_or(u64::MAX, |session| session.expires_ms);
    session.min(key.terms.expires_ms.unwrap_or(u64::MAX))
}

/// Tells a key from any other that has had its id. Hashes compare in constant time.
fn fingerprint(key: &AccessKey) -> blake3::Hash {
    let material = [&key.created_ms.to_be_bytes()[..], key.secret.as_bytes()].concat();
    blake3::derive_key("ringfort admin session 1", &material).into()
}
