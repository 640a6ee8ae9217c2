//! Which accounts a request may name. Only a request that says so creates one, so a misspelt name changes nothing.

use crate::caller::DEFAULT_ACCOUNT;
use crate::error::ApiError;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::{Catalog, CatalogError};

/// Refuses the name of an account that does not exist. The two built-in accounts always do.
pub(crate) async fn require_existing(catalog: &Catalog, name: &str) -> Result<(), ApiError> {
    if [DEFAULT_ACCOUNT, OPERATORS_ACCOUNT].contains(&name)
        || catalog.has_account(name).await?
        || has_buckets_or_limits(catalog, name).await?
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

/// Refuses a name that is in use. Otherwise a new tenant would get a key to another one's data.
pub(crate) async fn require_new(catalog: &Catalog, name: &str) -> Result<(), ApiError> {
    // `has_account` would also remember an account that has ended since.
    let keys = catalog.list_keys().await?;
    let with_identities = catalog.accounts_with_identities().await?;
    if keys.iter().any(|key| key.owner == name)
        || with_identities.iter().any(|it| it == name)
        || has_buckets_or_limits(catalog, name).await?
    {
        return Err(ApiError::conflict(
            "AccountAlreadyExists",
            format!(
                "the account {name:?} exists: `ringfort key create --account` adds a key to it"
            ),
        ));
    }
    Ok(())
}

/// Buckets and limits outlast an account's last key, and keep the account in the list.
async fn has_buckets_or_limits(catalog: &Catalog, name: &str) -> Result<bool, CatalogError> {
    let limits = catalog.account_limits().await?;
    if limits.iter().any(|(account, ..)| account == name) {
        return Ok(true);
    }
    let buckets = catalog.list_buckets().await?;
    Ok(buckets.iter().any(|bucket| bucket.owner == name))
}
