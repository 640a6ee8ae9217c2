//! Whether a store drops the slashes at the start of a key, as MinIO does. That is fixed when the store is created.
//!
//! A store that drops them has the register [`REGISTER`], which is written before its first access key and never removed.

use crate::record::{Record, records};
use crate::registers::Update;
use crate::{Catalog, CatalogError, LeadingSlash};
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

pub(super) const REGISTER: &str = "store/drops-leading-slash";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct SlashRecord {
    extensions: Extensions,
}

records!(SlashRecord);

#[cfg(test)]
ringfort_pins::pin!("catalog-leading-slash", types: [SlashRecord, LeadingSlash]);

impl Catalog {
    /// The name under which this store keeps a key, if that differs. A key of nothing but slashes has no other name.
    ///
    /// # Errors
    /// If the key begins with a slash, and the rule could not be read.
    pub async fn without_dropped_slash<'a>(
        &self,
        key: &'a str,
    ) -> Result<Option<&'a str>, CatalogError> {
        let rest = key.trim_start_matches('/');
        let differs = !rest.is_empty() && rest.len() < key.len();
        Ok((differs && self.leading_slash().await? == LeadingSlash::Drop).then_some(rest))
    }

    /// The store's rule.
    ///
    /// # Errors
    /// If its register could not be read.
    #[boxed]
    pub async fn leading_slash(&self) -> Result<LeadingSlash, CatalogError> {
        let cached = *self.leading_slash.lock();
        if let Some((rule, turn)) = cached
            && (rule == LeadingSlash::Drop || self.still_holds(turn))
        {
            return Ok(rule);
        }
        let turn = self.turn();
        let rule = match self.registers.exists(REGISTER).await? {
            true => LeadingSlash::Drop,
            false => LeadingSlash::Keep,
        };
        *self.leading_slash.lock() = Some((rule, turn));
        Ok(rule)
    }

    /// Makes a new store drop leading slashes. Gateways that are already running know it after [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn drop_leading_slashes(&self) -> Result<(), CatalogError> {
        let set = |_| Ok::<_, CatalogError>(Update::Set(SlashRecord::default(), ()));
        self.registers.update(REGISTER, set).await?;
        self.forget_keys().await
    }
}
