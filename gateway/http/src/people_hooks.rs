//! Answers what signing people in must ask of the services above `access`.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_access::people::Hooks;
use ringfort_catalog::{Catalog, CatalogError, IdentityError};
use ringfort_minio::admin::create_built_in;
use ringfort_site::Sites;

pub(crate) struct GatewayHooks {
    pub(crate) catalog: Catalog,
    pub(crate) sites: Sites,
}

impl Hooks for GatewayHooks {
    fn is_following(&self) -> BoxFuture<'_, Result<bool, CatalogError>> {
        self.sites.is_following().boxed()
    }

    fn admit_change<'a>(
        &'a self,
        account: &'a str,
        is_revocation: bool,
    ) -> BoxFuture<'a, Result<Option<String>, CatalogError>> {
        self.sites.admit_change(account, is_revocation).boxed()
    }

    fn create_built_in<'a>(
        &'a self,
        account: &'a str,
        policy: &'a str,
    ) -> BoxFuture<'a, Result<bool, IdentityError>> {
        let created = create_built_in(&self.catalog, account, policy);
        created.map(|it| Ok(it?.is_some())).boxed()
    }
}
