//! Access keys: create, list, delete.

use super::Context;
use super::origin::AdminPeer;
use super::problem::{Body, ProblemAnswer};
use super::rate_limits;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use ringfort_admin::identity::KeyStatus;
use ringfort_admin::message::{CreateKey, CreatedKey, Deleted, KeyInfo, KeyList, KeyRole};
use ringfort_catalog::{AccessKey, Catalog, CatalogError, KeyTerms, NewKey, Role};
use ringfort_policy::Policy;

pub(super) async fn create(
    State(context): State<Context>,
    peer: AdminPeer,
    Body(wanted): Body<CreateKey>,
) -> Result<(StatusCode, Json<CreatedKey>), ProblemAnswer> {
    let catalog = &context.catalog;
    let terms = KeyTerms {
        expires_ms: wanted.expires_ms,
        policy: wanted.policy,
        ..KeyTerms::default()
    };
    check_terms(&terms, context.coordinator.environment().now_ms())?;
    let spec = NewKey {
        id: wanted.access_key,
        secret: wanted.secret_key,
        name: wanted.name,
        role: to_role(wanted.role),
        buckets: wanted.buckets,
        owner: wanted.owner,
    };
    let key = match (wanted.user, wanted.role) {
        (None, KeyRole::ByPolicy) => {
            return Err(invalid(
                "a key with the role by-policy must belong to a user: name the user",
            ));
        }
        (None, _) => {
            catalog.check_key_name(&spec).await?;
            catalog.create_key_with(spec, terms).await?
        }
        (Some(user), KeyRole::ByPolicy) if spec.buckets.is_none() => {
            let account = spec.owner.clone().unwrap_or_else(|| "root".to_owned());
            let made = catalog.create_user_key(&account, &user, spec, terms);
            made.await?
        }
        (Some(_), _) => {
            return Err(invalid(
                "a user's key has the role by-policy and no list of buckets: the user's policies say what it may do",
            ));
        }
    };
    tracing::info!(access_key = %key.id, role = key.role.name(), "created an access key");
    let what = match &key.terms.user {
        Some(user) => format!("{} user/{}", key.id, user.name),
        None => key.id.clone(),
    };
    peer.changed(&key.owner, "CreateAccessKey", &what, key.role.name());
    let created = CreatedKey {
        role: of_role(key.role),
        access_key: key.id,
        secret_key: key.secret,
        name: key.name,
        owner: key.owner,
        buckets: key.buckets,
    };
    Ok((StatusCode::CREATED, Json(created)))
}

pub(super) async fn list(State(context): State<Context>) -> Result<Json<KeyList>, ProblemAnswer> {
    let mut keys = context.catalog.list_keys().await?;
    keys.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(Json(KeyList {
        keys: keys.into_iter().map(to_info).collect(),
    }))
}

pub(super) async fn delete(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(id): Path<String>,
) -> Result<Json<Deleted>, ProblemAnswer> {
    let catalog = context.catalog;
    let account = account_unless_last(&catalog, &id).await?;
    catalog.delete_any_key(&id).await?;
    tracing::info!(access_key = %id, "deleted an access key");
    peer.changed(&account, "DeleteAccessKey", &id, "");
    Ok(Json(Deleted { deleted: id }))
}

pub(super) async fn set_status(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(id): Path<String>,
    Body(status): Body<KeyStatus>,
) -> Result<Json<KeyStatus>, ProblemAnswer> {
    let catalog = context.catalog;
    let account = match status.is_active {
        true => catalog.stored_key(&id).await?.map(|key| key.owner),
        false => Some(account_unless_last(&catalog, &id).await?),
    };
    catalog.set_key_active(&id, status.is_active).await?;
    let word = if status.is_active {
        "Active"
    } else {
        "Inactive"
    };
    peer.changed(&account.unwrap_or_default(), "UpdateAccessKey", &id, word);
    Ok(Json(status))
}

/// The account of a key. Refuses the last key with full rights, so that a mistake cannot lock everybody out.
async fn account_unless_last(catalog: &Catalog, id: &str) -> Result<String, ProblemAnswer> {
    let is_lasting =
        |key: &AccessKey| key.role == Role::Admin && key.buckets.is_none() && key.terms.are_plain();
    let keys = catalog.list_keys().await?;
    let Some(key) = keys.iter().find(|key| key.id == id) else {
        // The change that follows reports the unknown key.
        return Ok(String::new());
    };
    if is_lasting(key) && !keys.iter().any(|other| other.id != id && is_lasting(other)) {
        return Err(ProblemAnswer::new(
            StatusCode::CONFLICT,
            "LastAdminKey",
            "this is the last key with the role admin and without a list of buckets: create another one first, with `ringfort key create --role admin`",
        ));
    }
    Ok(key.owner.clone())
}

fn check_terms(terms: &KeyTerms, now_ms: u64) -> Result<(), ProblemAnswer> {
    if terms.expires_ms.is_some_and(|until_ms| until_ms <= now_ms) {
        return Err(invalid("the key would expire at once: choose a later time"));
    }
    let policy = terms.policy.as_deref().map(Policy::parse_of_identity);
    match policy.transpose() {
        Ok(_) => Ok(()),
        Err(wrong) => Err(invalid(format!("the key's policy is malformed: {wrong}"))),
    }
}

fn invalid(message: impl Into<String>) -> ProblemAnswer {
    CatalogError::Invalid(message.into()).into()
}

/// Everything but the secret.
fn to_info(key: AccessKey) -> KeyInfo {
    KeyInfo {
        role: of_role(key.role),
        access_key: key.id,
        name: key.name,
        owner: key.owner,
        buckets: key.buckets,
        created_ms: key.created_ms,
        rate_limit: rate_limits::to_info(key.rate_limit),
        user: key.terms.user.map(|user| user.name),
        is_inactive: key.terms.is_inactive,
        expires_ms: key.terms.expires_ms,
        policy: key.terms.policy,
    }
}

fn to_role(role: KeyRole) -> Role {
    match role {
        KeyRole::Admin => Role::Admin,
        KeyRole::ReadWrite => Role::ReadWrite,
        KeyRole::ReadOnly => Role::ReadOnly,
        KeyRole::ByPolicy => Role::ByPolicy,
    }
}

fn of_role(role: Role) -> KeyRole {
    match role {
        Role::Admin => KeyRole::Admin,
        Role::ReadWrite => KeyRole::ReadWrite,
        Role::ReadOnly => KeyRole::ReadOnly,
        Role::ByPolicy => KeyRole::ByPolicy,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
#[path = "keys_tests.rs"]
mod tests;
