//! What a follower does with the leader's recorded settings, so that a promotion weakens nothing silently.
//!
//! It takes the default compression. It takes the default encryption unless it has a setting of its own. It reports what it
//! cannot take, and a missing key. No fence covers these writes: a late one only fills a gap, or the next offer corrects it.

use crate::inventory::Item;
use crate::protocol::{Offer, PROTECTIONS};
use crate::work::difference;
use crate::{SiteError, Sites};
use ringfort_admin_api::site::{SiteDifference, SiteDifferenceKind::Refused};
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{CatalogError, Protections, SITE_KEY_ID};
use ringfort_wire::task::boxed;

const RESTART: &str = "restart the follower with the leader's value";

impl Sites {
    /// The store's record, read after this process has added its own settings.
    pub(crate) async fn recorded_protections(&self) -> Result<Protections, CatalogError> {
        self.catalog.protections().await?;
        self.catalog.stored_protections().await
    }

    /// Takes the leader's defaults, and returns the settings that a promotion would change.
    #[boxed]
    pub(crate) async fn follow_protections(
        &self,
        offer: &Offer,
    ) -> Result<Vec<SiteDifference>, SiteError> {
        let Some(Item::Settings(json)) = offer.items.get(PROTECTIONS) else {
            return Ok(Vec::new());
        };
        let leader: Protections = serde_json::from_str(json)?;
        let setting = leader.default_compression().unwrap_or_default();
        let copied = self.catalog.set_default_compression(SITE_KEY_ID, setting);
        skip_damaged(copied.await)?;

        let taken = self.catalog.take_default_encryption(SITE_KEY_ID, &leader);
        let failure = taken.await.err().map(|it| it.to_string());
        // A lost record protects nothing.
        let own = skip_damaged(self.recorded_protections().await)?.unwrap_or_default();
        let refuse = |name: &str| {
            let [there, here] = [&leader, &own].map(|it| it.get(name).unwrap_or(Protections::OFF));
            let why = format!("{there} at the leader, but {here} at the follower: {RESTART}");
            difference(Refused, &format!("--{name}"), why)
        };
        let mut lacking = own.lacking_from(&leader);
        let name = Protections::DEFAULT_ENCRYPTION;
        let failure = failure.filter(|_| leader.get(name).is_some());
        lacking.retain(|it| failure.is_none() || *it != name);
        let failed = failure.map(|why| difference(Refused, &format!("--{name}"), why));
        Ok(lacking.into_iter().map(refuse).chain(failed).collect())
    }
}
