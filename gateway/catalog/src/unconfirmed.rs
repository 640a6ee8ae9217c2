//! The access keys and roles that a restore has set aside, because they were perhaps deleted.

use crate::{Catalog, CatalogError};
use ringfort_types::catalog::UNCONFIRMED_PREFIX;
use ringfort_wire::task::boxed;

impl Catalog {
    /// The names of their registers.
    #[boxed]
    pub async fn unconfirmed(&self) -> Result<Vec<String>, CatalogError> {
        self.registers.names_below(UNCONFIRMED_PREFIX).await
    }

    /// Puts one back, unless another has taken its name. Safe to repeat.
    #[boxed]
    pub async fn confirm(&self, name: &str) -> Result<(), CatalogError> {
        let aside = format!("{UNCONFIRMED_PREFIX}{name}");
        let kept = self.registers.read_raw(&aside).await?.map(|(_, it)| it);
        let refuse = |why| Err(CatalogError::Invalid(format!("{name} {why}")));
        match (self.registers.prepare(name).await?, kept) {
            ((_, None), None) => return refuse("is not among the unconfirmed keys and roles"),
            ((write, None), kept) => self.registers.commit(write, kept).await?,
            ((_, Some(new)), Some(kept)) if new != kept => return refuse("was created again"),
            _ => {}
        }
        self.registers.remove(&aside).await?;
        self.forget_keys().await
    }
}
