//! Resolves a request's credentials to an access key or a session.

use super::token::{self, Claims, RoleSource, SessionSource, VerifiedToken};
use crate::IdentityService;
use ringfort_catalog::failure::refusal;
use ringfort_catalog::{
    AccessKey, Catalog, CatalogError, IdentityKind, IdentityRef, KeyTerms, Principal, RateLimit,
    Role, Session, SessionRole, SessionSeed, SharedLimit, Sighting,
};
use ringfort_s3::error::{ErrorCode, S3Error};
use std::sync::Arc;

/// How far the clock of the gateway that created a key may be ahead of one that issued a token. Deleting a key takes longer.
const CLOCK_SKEW_MS: u64 = 1_000;
/// The message of an `InvalidAccessKeyId` about a key that exists. The audit log may therefore quote its id.
pub const KEY_EXPIRED: &str = "The access key has expired. Ask for a new one.";

/// The access key that a request names, or its session if it carries a token.
///
/// # Errors
/// `InvalidAccessKeyId`, `InvalidToken` and `ExpiredToken`; or if the catalog could not be read.
pub async fn signer(
    service: &Arc<IdentityService>,
    key_id: &str,
    token: Option<&str>,
) -> Result<Arc<AccessKey>, S3Error> {
    let catalog = service.catalog();
    let Some(token) = token else {
        return access_key(catalog, key_id, key_id).await;
    };
    let now_ms = service.now_ms();
    let sessions = &service.sessions;
    let hash = *blake3::hash(token.as_bytes()).as_bytes();
    if let Some((turn, key)) = sessions.get(&hash)
        && catalog.still_holds(turn)
        && !key.is_stale_at(now_ms)
    {
        check(&key, key_id, now_ms)?;
        return Ok(key);
    }
    let signing_key = catalog.session_key().await;
    let signing_key = signing_key.map_err(|error| refusal(&error.into()))?;
    let opened = token::open(&signing_key, token).ok_or(ErrorCode::InvalidToken)?;
    let (turn, claims) = (catalog.turn(), &opened.claims);
    check_claims(&claims.access_key_id, claims.expires_ms, key_id, now_ms)?;
    let key = Arc::new(Box::pin(session(service, &opened, key_id)).await?);
    for grant in &claims.trailer.grants {
        Box::pin(grant.require(service, key_id)).await?;
    }
    sessions.insert(hash, (turn, Arc::clone(&key)));
    check(&key, key_id, now_ms)?;
    Ok(key)
}

/// Like [`signer`], but also records for `doctor` that a client uses an expired key, if it `proves` that it knows the secret. A
/// key's id is no secret, so it raises no alarm by itself.
///
/// # Errors
/// As [`signer`].
pub async fn client_signer(
    service: &Arc<IdentityService>,
    (key_id, token): (&str, Option<&str>),
    proves: impl FnOnce(&str) -> bool,
) -> Result<Arc<AccessKey>, S3Error> {
    let (found, catalog) = (signer(service, key_id, token).await, service.catalog());
    if found.as_ref().is_err_and(|it| it.message == KEY_EXPIRED)
        && let Ok(Some(key)) = catalog.known_key(key_id).await
        && proves(&key.secret)
    {
        catalog.note(Sighting::ExpiredKey(key_id));
    }
    found
}

/// A token is valid for the access key id that was issued with it, until it expires.
fn check(key: &AccessKey, key_id: &str, now_ms: u64) -> Result<(), S3Error> {
    let expires_ms = key.session.as_ref().map_or(0, |session| session.expires_ms);
    check_claims(&key.id, expires_ms, key_id, now_ms)?;
    // The underlying access key may expire or pause sooner.
    match key.works_at(now_ms) {
        true => Ok(()),
        false => Err(no_such_key(key_id)),
    }
}

fn check_claims(id: &str, expires_ms: u64, key_id: &str, now_ms: u64) -> Result<(), S3Error> {
    match id == key_id {
        false => Err(ErrorCode::InvalidToken.into()),
        true if now_ms >= expires_ms => Err(ErrorCode::ExpiredToken.into()),
        true => Ok(()),
    }
}

/// What a session acts as now. `key_id`: the id in the request, for the error.
pub(super) async fn session(
    service: &IdentityService,
    opened: &VerifiedToken,
    key_id: &str,
) -> Result<AccessKey, S3Error> {
    let catalog = service.catalog();
    let signing_key = catalog.session_key().await;
    let signing_key = &signing_key.map_err(|error| refusal(&error.into()))?;
    let claims = &opened.claims;
    let trailer = &claims.trailer;
    let (mut parent, role, secret, starter, inline) = match &claims.source {
        SessionSource::Key(id) => {
            let starter = access_key(catalog, id, key_id).await?;
            let secret = opened.secret(signing_key, starter.secret.as_bytes());
            (
                of_key(&starter),
                None,
                secret,
                Some(starter),
                &trailer.inline_policy,
            )
        }
        SessionSource::Role(source) => {
            let starter = match &source.key {
                Some(id) => Some(access_key(catalog, id, key_id).await?),
                None => None,
            };
            let (parent, role, seed) =
                of_role(catalog, source.clone(), starter.as_deref(), claims).await?;
            (
                parent,
                Some(role),
                opened.secret(signing_key, &seed),
                starter,
                &source.limit,
            )
        }
        SessionSource::Person { account, user } => {
            let (parent, seed) = of_person(catalog, account, user, key_id).await?;
            let secret = opened.secret(signing_key, &seed);
            (parent, None, secret, None, &trailer.inline_policy)
        }
    };
    if starter
        .as_ref()
        .is_some_and(|key| !has_started(key, claims, signing_key))
    {
        // The id exists, but these credentials belong to its earlier secret.
        return Err(ErrorCode::SignatureDoesNotMatch.into());
    }
    let is_narrowed = inline.is_some() || !trailer.managed_policies.is_empty();
    let is_full_sign_in = matches!(claims.source, SessionSource::Person { .. }) && !is_narrowed;
    // The token holds the policy as it was written, because a translation can be too long for it.
    let minio = service.minio_sessions(&parent).filter(|_| role.is_none());
    let translated = minio.and_then(|it| inline.as_deref().map(it.translate));
    let inline = translated.as_deref().or(inline.as_deref());
    let limit = catalog.session_limit(&parent.owner, inline, &trailer.managed_policies);
    if let Some(mut limit) = limit.await.map_err(|error| refusal(&error.into()))? {
        limit.is_from_minio = translated.is_some();
        let principal = parent
            .principal
            .as_mut()
            .expect("every session has a principal");
        Arc::make_mut(principal).limits.push(limit);
    }
    Ok(AccessKey {
        id: claims.access_key_id.clone(),
        secret,
        created_ms: claims.issued_ms,
        session: Some(Arc::new(Session {
            issued_ms: claims.issued_ms,
            expires_ms: claims.expires_ms,
            key: starter.as_ref().map(|key| key.id.clone()),
            key_fingerprint: starter.map(|key| token::fingerprint(signing_key, &key)),
            role,
            is_full_sign_in,
            payload: opened.payload.clone(),
        })),
        ..parent
    })
}

/// Whether this key started the session, rather than a deleted one with the same id.
fn has_started(key: &AccessKey, claims: &Claims, signing_key: &[u8]) -> bool {
    match claims.trailer.key_fingerprint {
        Some(fingerprint) => fingerprint == token::fingerprint(signing_key, key),
        None => key.created_ms <= claims.issued_ms.saturating_add(CLOCK_SKEW_MS),
    }
}

/// A key with the same rights and the same identity in policies as `parent`, whether that has a name or only an id.
fn of_key(parent: &AccessKey) -> AccessKey {
    let principal = parent.principal.clone();
    AccessKey {
        name: parent.user_name().to_owned(),
        principal: Some(principal.unwrap_or_else(|| Arc::new(parent.own_principal()))),
        ..parent.clone()
    }
}

/// A key with the rights of the role's policies, and the seed for its secret key.
async fn of_role(
    catalog: &Catalog,
    source: RoleSource,
    starter: Option<&AccessKey>,
    claims: &Claims,
) -> Result<(AccessKey, SessionRole, SessionSeed), S3Error> {
    let link = IdentityRef {
        name: source.name,
        id: source.id,
    };
    let session = source.session;
    let found = catalog.principal_of_session(&source.account, &link, &session);
    let principal = found.await.map_err(|error| refusal(&error.into()))?;
    let (mut principal, seed, of_role) =
        principal.ok_or_else(|| no_such_key(&claims.access_key_id))?;
    principal.confirmation = starter.and_then(AccessKey::confirmation);
    // The session shares the rate limit of the access key that started it, and ends with that key.
    let (shared, expires_ms) = match starter {
        Some(starter) => (starter.shared_limit(), starter.terms.expires_ms),
        None => (of_role, None),
    };
    let terms = KeyTerms {
        expires_ms,
        ..KeyTerms::default()
    };
    let (terms, rate_limit) = SharedLimit::apply(shared, terms);
    let key = AccessKey {
        rate_limit,
        terms,
        ..keyless(catalog, &source.account, &link.name, principal).await?
    };
    let role = SessionRole {
        name: link.name,
        id: link.id,
        claims: claims.trailer.provider_claims.clone(),
        session,
        provider: source.provider,
        is_limited: source.is_limited,
    };
    Ok((key, role, seed))
}

/// A key with the rights of a person's user, and the seed for its secret key. `shown`: the id in the request, for the error.
async fn of_person(
    catalog: &Catalog,
    account: &str,
    link: &IdentityRef,
    shown: &str,
) -> Result<(AccessKey, SessionSeed), S3Error> {
    let failed = |error: CatalogError| refusal(&error.into());
    let user = catalog.identity_by(account, IdentityKind::User, link).await;
    let user = user.map_err(failed)?.ok_or_else(|| no_such_key(shown))?;
    let person = user.person_with_seed().map_err(failed)?;
    let (_, seed) = person.ok_or_else(|| no_such_key(shown))?;
    let link = user.link();
    let mut principal = catalog.principal_of_user(user).await.map_err(failed)?;
    // The sign-in has confirmed the person, and its session expires before a key would pause. So a late check does not end it.
    if let Some(confirmation) = &mut principal.confirmation
        && !confirmation.ends_sessions
    {
        confirmation.until_ms = u64::MAX;
    }
    let mut key = keyless(catalog, account, &link.name, principal).await?;
    key.terms.user = Some(link);
    refuse_disabled(&key)?;
    Ok((key, seed))
}

/// What a session acts as, if its rights come from no access key.
async fn keyless(
    catalog: &Catalog,
    account: &str,
    name: &str,
    principal: Principal,
) -> Result<AccessKey, S3Error> {
    let account_limit = catalog.account_rate_limit(account).await;
    Ok(AccessKey {
        id: String::new(),
        secret: String::new(),
        name: name.to_owned(),
        owner: account.to_owned(),
        role: Role::ByPolicy,
        buckets: None,
        created_ms: 0,
        rate_limit: RateLimit::default(),
        account_limit: account_limit.map_err(|error| refusal(&error.into()))?,
        terms: KeyTerms::default(),
        principal: Some(Arc::new(principal)),
        session: None,
    })
}

/// Looks up an access key. `shown`: the id in the request, for the error.
pub(super) async fn access_key(
    catalog: &Catalog,
    key_id: &str,
    shown: &str,
) -> Result<Arc<AccessKey>, S3Error> {
    let found = catalog.known_key(key_id).await;
    let key = found.map_err(|error| refusal(&error.into()))?;
    let now_ms = catalog.coordinator().environment().now_ms();
    if key.iter().any(|it| it.terms.has_expired(now_ms)) {
        let mut error = no_such_key(shown);
        error.message = KEY_EXPIRED.into();
        return Err(error);
    }
    let key = key.filter(|it| it.works_at(now_ms));
    let key = key.ok_or_else(|| no_such_key(shown))?;
    refuse_disabled(&key)?;
    Ok(key)
}

/// A disabled user's policies deny everything, but they do not govern the roles that it has assumed.
fn refuse_disabled(key: &AccessKey) -> Result<(), S3Error> {
    if key.principal.as_ref().is_some_and(|it| it.is_disabled) {
        let why = "The user of these credentials is disabled.";
        return Err(S3Error::access_denied(why));
    }
    Ok(())
}

fn no_such_key(key_id: &str) -> S3Error {
    let shown: String = key_id.chars().take(128).collect();
    S3Error::new(ErrorCode::InvalidAccessKeyId).with_extra("AWSAccessKeyId", shown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authorization::identity::caller;

    #[test]
    fn a_token_is_good_for_its_key_until_it_expires() {
        let check = |key_id, now_ms| {
            let checked = check_claims("ASIA1", 1_000, key_id, now_ms);
            checked.map_err(|error| error.code)
        };
        assert_eq!(check("ASIA1", 999), Ok(()));
        assert_eq!(check("ASIA1", 1_000), Err(ErrorCode::ExpiredToken));
        assert_eq!(check("ASIA2", 999), Err(ErrorCode::InvalidToken));
    }

    fn access_key(id: &str, name: &str) -> AccessKey {
        AccessKey {
            id: id.to_owned(),
            secret: String::new(),
            name: name.to_owned(),
            owner: "a".to_owned(),
            role: Role::Admin,
            buckets: None,
            created_ms: 0,
            rate_limit: RateLimit::default(),
            account_limit: RateLimit::default(),
            terms: KeyTerms::default(),
            principal: None,
            session: None,
        }
    }

    #[test]
    fn a_token_without_a_fingerprint_does_not_pass_to_a_later_key() {
        let claims = Claims {
            access_key_id: "ASIA1".to_owned(),
            issued_ms: 0,
            expires_ms: 9_000,
            source: SessionSource::Key("RF1".to_owned()),
            trailer: token::Trailer::default(),
        };
        let mut key = access_key("RF1", "");
        assert!(has_started(&key, &claims, b"key"));
        key.created_ms = CLOCK_SKEW_MS + 1;
        assert!(!has_started(&key, &claims, b"key"));
    }

    #[test]
    fn policies_take_a_session_for_the_access_key_behind_it() {
        for name in ["", "worker"] {
            let parent = access_key("RF1", name);
            let session = AccessKey {
                id: "ASIA1".to_owned(),
                ..of_key(&parent)
            };
            assert_eq!(caller(&session), caller(&parent));
            assert_eq!(session.arn(), parent.arn());
            let id = session.principal.as_ref().map(|principal| &principal.id);
            assert_eq!(id, Some(&parent.id));
        }
    }

    #[test]
    fn a_session_ends_with_the_access_key_behind_it() {
        let key = AccessKey {
            terms: KeyTerms {
                expires_ms: Some(500),
                ..KeyTerms::default()
            },
            session: Some(Arc::new(Session {
                issued_ms: 0,
                expires_ms: 1_000,
                key: None,
                key_fingerprint: None,
                role: None,
                is_full_sign_in: false,
                payload: Vec::new(),
            })),
            ..access_key("ASIA1", "")
        };
        let check = |now_ms| check(&key, "ASIA1", now_ms).map_err(|error| error.code);
        assert_eq!(check(499), Ok(()));
        assert_eq!(check(500), Err(ErrorCode::InvalidAccessKeyId));
        assert_eq!(check(1_000), Err(ErrorCode::ExpiredToken));
    }
}
