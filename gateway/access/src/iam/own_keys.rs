//! Lets a standalone `admin` key rotate itself. Its own keys are the account's `admin` keys without a bucket list that share its
//! name: policies see them all as one user.

use super::access::{require, signer};
use crate::query_api::{QueryError, QueryRequest};
use ringfort_catalog::{AccessKey, KEYS_MAX, KeyTerms, NewKey, Role, SharedLimit};

/// Whether a standalone key asks about itself.
pub(super) fn are_meant(call: &QueryRequest) -> bool {
    call.key.as_ref().is_some_and(|key| {
        key.terms.user.is_none()
            && key.session.is_none()
            && call
                .form
                .get("UserName")
                .is_none_or(|name| name == key.user_name())
    })
}

/// The requester's own keys, if it may perform the action on them.
pub(super) async fn list(call: &QueryRequest) -> Result<Vec<AccessKey>, QueryError> {
    let own = signer(call)?;
    require(call, &own.arn(), &[])?;
    let mut keys = call.service.catalog().list_keys().await?;
    keys.retain(|key| {
        key.owner == own.owner
            && key.user_name() == own.user_name()
            && key.role == Role::Admin
            && key.buckets.is_none()
    });
    Ok(keys)
}

/// Creates a key with the requester's name and rights, which shares its rate limit.
pub(super) async fn create(call: &QueryRequest) -> Result<AccessKey, QueryError> {
    if list(call).await?.len() >= KEYS_MAX {
        let why = format!("A user can have at most {KEYS_MAX} access keys");
        return Err(QueryError::new(409, "LimitExceeded", why));
    }
    let (own, catalog) = (signer(call)?, call.service.catalog());
    let new = NewKey {
        name: own.user_name().to_owned(),
        owner: Some(own.owner.clone()),
        ..NewKey::drawn(Role::Admin)
    };
    let (terms, limit) = SharedLimit::apply(own.shared_limit(), KeyTerms::default());
    Ok(catalog.create_limited_key(new, terms, limit).await?)
}

/// The id in the form, which must be of one of the requester's own keys. `is_revoked`: that key will stop working, so another must
/// remain.
pub(super) async fn named(call: &QueryRequest, is_revoked: bool) -> Result<&str, QueryError> {
    let keys = list(call).await?;
    let id = call.form.require("AccessKeyId")?;
    if !keys.iter().any(|key| key.id == id) {
        // An earlier attempt may have deleted the key and stopped before every gateway knew.
        call.service.catalog().settle_keys().await?;
        return Err(no_such_key(id));
    }
    if is_revoked && !keys.iter().any(|key| key.id != id && key.terms.are_plain()) {
        let why = "This is your last active access key: create another one first";
        return Err(QueryError::new(409, "DeleteConflict", why));
    }
    Ok(id)
}

pub(super) fn no_such_key(id: &str) -> QueryError {
    let message = format!("The Access Key with id {id} cannot be found.");
    QueryError::new(404, "NoSuchEntity", message)
}
