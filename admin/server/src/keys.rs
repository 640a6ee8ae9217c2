//! Access keys: create, list, rotate, disable, delete.

use crate::AdminState;
use crate::caller::{Caller, DEFAULT_ACCOUNT};
use crate::error::ApiError;
use crate::{accounts, bucket_lookup, rate_limits};
use ringfort_admin_api::identity::{KeyStatus, PutKeyStatus};
use ringfort_admin_api::message::{
    CreatedKey, DeleteKey, Deleted, GetKeys, KeyInfo, KeyList, KeyRole, PostKey, PostKeySecret,
    ReplacedSecret,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{
    AccessKey, Catalog, CatalogError, IdentityKind, KeyTerms, NewKey, Role, SharedLimit, Sighting,
    Sightings,
};
use ringfort_policy::Policy;
use ringfort_site::Sites;
use std::collections::BTreeSet;

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostKey { body: request }: PostKey,
) -> Result<CreatedKey, ApiError> {
    let catalog = &state.catalog;
    let account = request
        .owner
        .as_deref()
        .or(caller.administered_account())
        .unwrap_or(DEFAULT_ACCOUNT);
    caller.require_for(Right::ManageAccounts, account)?;
    state.sites.admit_change(account, false).await?;
    // All accounts share one space of ids.
    if request.access_key.is_some() || request.secret_key.is_some() {
        caller.require(Right::ManageAccounts)?;
    }
    match request.new_account {
        true => accounts::require_new(catalog, account).await?,
        false => accounts::require_existing(catalog, account).await?,
    }
    // A list reaches into other accounts only for an operator who has named the key's account.
    let may_reach = caller.has(Right::ManageAccounts) && request.owner.is_some();
    let is_confined = request.own_buckets_only || !may_reach;
    let confined = request.buckets.as_ref().filter(|_| is_confined);
    for name in confined.into_iter().flatten() {
        let bucket = bucket_lookup::lookup(&state, name).await?;
        if bucket.is_some_and(|it| it.owner != account) {
            let why = format!("the bucket {name:?} belongs to another account than {account:?}");
            return Err(ApiError::invalid(why));
        }
    }
    let terms = KeyTerms {
        // With no owner on record, the list grants no bucket that another account creates meanwhile.
        bucket_owners: confined.map(|_| Default::default()),
        expires_ms: request.expires_ms,
        policy: request.policy,
        ..KeyTerms::default()
    };
    check_terms(&terms, state.now_ms())?;
    let spec = NewKey {
        id: request.access_key,
        secret: request.secret_key,
        name: request.name,
        role: to_role(request.role),
        buckets: request.buckets,
        owner: Some(account.to_owned()),
    };
    let shared = caller.shared_limit();
    let key = match (request.user, request.role) {
        (None, KeyRole::ByPolicy) => {
            return Err(ApiError::invalid(
                "a key with the role by-policy must belong to a user: name the user",
            ));
        }
        (None, _) => {
            catalog.check_key_name(&spec).await?;
            admit_standalone_key(catalog, &caller).await?;
            let (terms, limit) = SharedLimit::apply(shared, terms);
            catalog.create_limited_key(spec, terms, limit).await?
        }
        (Some(user), KeyRole::ByPolicy) if spec.buckets.is_none() => {
            let made = catalog.create_limited_user_key(account, &user, spec, terms, shared);
            made.await?
        }
        (Some(_), _) => {
            return Err(ApiError::invalid(
                "a user's key has the role by-policy and no list of buckets: the user's policies say what it may do",
            ));
        }
    };
    if request.new_account {
        accounts::require_first(catalog, &key).await?;
    }
    let what = match &key.terms.user {
        Some(user) => format!("{} user/{}", key.id, user.name),
        None => key.id.clone(),
    };
    caller.changed(&key.owner, "CreateAccessKey", &what, key.role.name());
    Ok(CreatedKey {
        role: of_role(key.role),
        access_key: key.id,
        secret_key: key.secret,
        name: key.name,
        owner: key.owner,
        buckets: key.buckets,
    })
}

pub(crate) async fn list(
    state: AdminState,
    caller: Caller,
    _: GetKeys,
) -> Result<KeyList, ApiError> {
    let mut keys = state.catalog.list_keys().await?;
    keys.retain(|key| caller.may_read(&key.owner));
    keys.sort_by(|a, b| a.id.cmp(&b.id));
    let of_users = keys.iter().filter(|it| it.terms.user.is_some());
    let mut disabled = Vec::new();
    for account in BTreeSet::from_iter(of_users.map(|it| &it.owner)) {
        let users = (state.catalog.identities(account, IdentityKind::User)).await?;
        let users = users.into_iter().filter(|it| it.is_disabled());
        disabled.extend(users.map(|it| it.id));
    }
    let seen = state.catalog.sightings().await?;
    let describe = |key| to_info(key, &disabled, &seen);
    Ok(KeyList {
        keys: keys.into_iter().map(describe).collect(),
    })
}

pub(crate) async fn delete(
    state: AdminState,
    caller: Caller,
    DeleteKey { id }: DeleteKey,
) -> Result<Deleted, ApiError> {
    let catalog = &state.catalog;
    authorize_change(catalog, &caller, &id).await?;
    let account = account_unless_last(catalog, &state.sites, &id).await?;
    catalog.delete_any_key(&id).await?;
    caller.changed(&account, "DeleteAccessKey", &id, "");
    Ok(Deleted { deleted: id })
}

pub(crate) async fn set_status(
    state: AdminState,
    caller: Caller,
    PutKeyStatus { id, body: status }: PutKeyStatus,
) -> Result<KeyStatus, ApiError> {
    let catalog = &state.catalog;
    let key = authorize_change(catalog, &caller, &id).await?;
    let account = if status.is_active {
        if key.iter().any(|it| it.terms.has_expired(state.now_ms())) {
            let why = "the key has expired, so it cannot be enabled: create a new one";
            return Err(ApiError::conflict("KeyExpired", why));
        }
        let account = key.map(|it| it.owner).unwrap_or_default();
        state.sites.admit_change(&account, false).await?;
        catalog
            .limit_disabled_key(&id, caller.shared_limit())
            .await?;
        account
    } else {
        account_unless_last(catalog, &state.sites, &id).await?
    };
    catalog.set_key_active(&id, status.is_active).await?;
    let word = if status.is_active {
        "Active"
    } else {
        "Inactive"
    };
    caller.changed(&account, "UpdateAccessKey", &id, word);
    Ok(status)
}

pub(crate) async fn rotate(
    state: AdminState,
    caller: Caller,
    PostKeySecret { id, body: request }: PostKeySecret,
) -> Result<ReplacedSecret, ApiError> {
    let catalog = &state.catalog;
    let key = authorize_change(catalog, &caller, &id).await?;
    let key = key.ok_or(CatalogError::NoSuchKey)?;
    if request.secret_key.is_some() || request.make_operator {
        caller.require(Right::ManageAccounts)?;
    }
    if request.make_operator {
        caller.require(Right::ManageOperators)?;
        if !is_unrestricted(&key) {
            return Err(ApiError::invalid(
                "only an enabled key with the role admin and no restrictions can be an operator: see `ringfort operator create`",
            ));
        }
    }
    let is_operator = request.make_operator || key.terms.is_operator && caller.appoints_operators();
    let secret_key = request.secret_key.unwrap_or_else(|| catalog.draw_secret());
    let mark = |terms: &mut KeyTerms| terms.is_operator = is_operator;
    catalog
        .edit_key(&key, Some(&secret_key), caller.shared_limit(), &mark)
        .await?;
    let value = if is_operator { "operator" } else { "" };
    caller.changed(&key.owner, "RotateAccessKey", &id, value);
    catalog.settle_keys().await?;
    let warnings = [
        (
            key.terms.is_operator && !is_operator,
            "the key has lost its rights over the cluster: with the admin token, `ringfort key rotate --operator` gives them back",
        ),
        (
            !key.terms.hold_at(state.now_ms()),
            "the key is still disabled or expired",
        ),
    ];
    let warnings = warnings.into_iter().filter(|(applies, _)| *applies);
    Ok(ReplacedSecret {
        access_key: id,
        secret_key,
        is_operator: is_operator && is_unrestricted(&key),
        warnings: warnings.map(|(_, it)| it.to_owned()).collect(),
    })
}

/// An account's administrator cannot create keys without end.
async fn admit_standalone_key(catalog: &Catalog, caller: &Caller) -> Result<(), ApiError> {
    const KEYS_MAX: usize = 1_000;
    let Some(own) = caller
        .key
        .as_ref()
        .filter(|_| !caller.has(Right::ManageAccounts))
    else {
        return Ok(());
    };
    let mut keys = catalog.list_keys().await?;
    keys.retain(|key| key.owner == own.owner && key.terms.user.is_none());
    if keys.len() >= KEYS_MAX {
        let message =
            format!("the account already has {KEYS_MAX} keys without a user: delete some first");
        return Err(ApiError::conflict("LimitExceeded", message));
    }
    Ok(())
}

/// Returns the key that the caller may change.
async fn authorize_change(
    catalog: &Catalog,
    caller: &Caller,
    id: &str,
) -> Result<Option<AccessKey>, ApiError> {
    match catalog.stored_key(id).await? {
        Some(key) => {
            let is_own = caller.key.as_ref().is_some_and(|own| own.id == id);
            if is_own && !caller.has(Right::ManageAccounts) {
                return Err(ApiError::invalid(
                    "you signed in with this key: use another one, so that your account keeps an administrator",
                ));
            }
            let owners = key.terms.bucket_owners.as_ref();
            let is_confined = owners.is_some_and(|it| it.values().all(|it| *it == key.owner));
            if key.buckets.is_some() && !is_confined {
                caller.require(Right::ManageAccounts)?;
            }
            caller.require_for(Right::ManageAccounts, &key.owner)?;
            Ok(Some(key))
        }
        // Leave the error to the requested change, which first finishes any revocation that was interrupted.
        None if caller.has(Right::ManageAccounts) => Ok(None),
        None => {
            catalog.settle_keys().await?;
            Err(CatalogError::NoSuchKey.into())
        }
    }
}

/// Whether the key has full rights in its account, for good.
pub(crate) fn is_unrestricted(key: &AccessKey) -> bool {
    key.role == Role::Admin && key.buckets.is_none() && key.terms.are_plain()
}

/// The account of a key. Refuses the last key with full rights, so that a mistake cannot lock everybody out. A follower
/// cannot create another one first, and must always be able to revoke.
async fn account_unless_last(
    catalog: &Catalog,
    sites: &Sites,
    id: &str,
) -> Result<String, ApiError> {
    let Some(key) = catalog.stored_key(id).await? else {
        // The change that follows reports the unknown key.
        return Ok(String::new());
    };
    let is_other = |other: &AccessKey| other.id != id && is_unrestricted(other);
    let is_last = is_unrestricted(&key) && !catalog.list_keys().await?.iter().any(is_other);
    if is_last && sites.admit_change(&key.owner, true).await?.is_none() {
        return Err(ApiError::conflict(
            "LastAdminKey",
            "this is the last key with the role admin and without a list of buckets: create another one first, with `ringfort key create --role admin`",
        ));
    }
    Ok(key.owner)
}

fn check_terms(terms: &KeyTerms, now_ms: u64) -> Result<(), ApiError> {
    if terms.has_expired(now_ms) {
        return Err(ApiError::invalid(
            "the key would expire at once: choose a later time",
        ));
    }
    let policy = terms.policy.as_deref().map(Policy::parse_of_identity);
    match policy.transpose() {
        Ok(_) => Ok(()),
        Err(wrong) => Err(ApiError::invalid(format!(
            "the key's policy is malformed: {wrong}"
        ))),
    }
}

/// Everything but the secret.
pub(crate) fn to_info(key: AccessKey, disabled: &[String], seen: &Sightings) -> KeyInfo {
    let last_used_ms = seen.last(Sighting::Key(&key.id));
    let since_ms = seen.since_ms.filter(|_| last_used_ms.is_none());
    let holder = Some(key.limit_holder()).filter(|it| *it != key.id);
    let limit_holder = holder.map(str::to_owned);
    KeyInfo {
        last_used_ms,
        unused_since_ms: since_ms.map(|it| it.max(key.created_ms)),
        limit_holder,
        is_user_disabled: (key.terms.user.as_ref()).is_some_and(|it| disabled.contains(&it.id)),
        is_operator: key.is_operator(),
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
mod tests;
