//! Which accounts a request may name. Only a request that says so creates one, so a misspelt name changes nothing.

use crate::caller::DEFAULT_ACCOUNT;
use crate::error::ApiError;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::{AccessKey, Catalog, CatalogError};

/// Refuses the name of an account that does not exist. The two built-in accounts always do.
pub(crate) async fn require_existing(catalog: &Catalog, name: &str) -> Result<(), ApiError> {
    if [DEFAULT_ACCOUNT, OPERATORS_ACCOUNT].contains(&name)
        || catalog.has_account(name).await?
        || has_buckets_or_limits(catalog, |it| it == name).await?
    {
        return Ok(());
    }
    Err(ApiError::not_found(
        "NoSuchAccount",
        format!(
            "there is no account {name:?}: check its name, or create it with `ringfort account create`"
        ),
    ))
}

/// Refuses a name that is in use, in any case. Otherwise a new tenant would get a key to another one's data.
pub(crate) async fn require_new(catalog: &Catalog, name: &str) -> Result<(), ApiError> {
    let is_same = |other: &str| other.eq_ignore_ascii_case(name);
    // `has_account` would also remember an account that has ended since.
    let keys = catalog.list_keys().await?;
    let with_identities = catalog.accounts_with_identities().await?;
    if is_same(OPERATORS_ACCOUNT)
        || keys.iter().any(|key| is_same(&key.owner))
        || with_identities.iter().any(|it| is_same(it))
        || has_buckets_or_limits(catalog, is_same).await?
    {
        return Err(taken(name));
    }
    Ok(())
}

/// Withdraws a new account's first key if it is not the only one. Two requests can both pass [`require_new`], but each looks here
/// after it has stored its key, so at most one returns a secret.
pub(crate) async fn require_first(catalog: &Catalog, key: &AccessKey) -> Result<(), ApiError> {
    let is_rival = |it: &AccessKey| it.id != key.id && it.owner.eq_ignore_ascii_case(&key.owner);
    if catalog.list_keys().await?.iter().any(is_rival) {
        catalog.delete_any_key(&key.id).await?;
        return Err(taken(&key.owner));
    }
    Ok(())
}

fn taken(name: &str) -> ApiError {
    ApiError::conflict(
        "AccountAlreadyExists",
        format!("the account {name:?} exists: `ringfort key create --account` adds a key to it"),
    )
}

/// Buckets and limits outlast an account's last key, and keep the account in the list.
async fn has_buckets_or_limits(
    catalog: &Catalog,
    is_meant: impl Fn(&str) -> bool,
) -> Result<bool, CatalogError> {
    let limits = catalog.account_limits().await?;
    if limits.iter().any(|(account, ..)| is_meant(account)) {
        return Ok(true);
    }
    let buckets = catalog.list_buckets().await?;
    Ok(buckets.iter().any(|bucket| is_meant(&bucket.owner)))
}
