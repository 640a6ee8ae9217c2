//! Keeps policies out of a cluster in which some process may be unable to read them.

use super::rules::is_name_char;
use crate::{Catalog, CatalogError};
use ringfort_policy::Policy;
use ringfort_ring::level;

impl Catalog {
    /// Refuses `what` unless every gateway supports extended policies.
    pub fn require_extended_policies(&self, what: &str) -> Result<(), CatalogError> {
        Ok(level::require(
            what,
            level::EXTENDED_POLICIES,
            self.level(),
        )?)
    }

    /// Refuses a managed policy's name that needs a higher feature level.
    pub(super) fn check_policy_name_level(&self, name: &str) -> Result<(), CatalogError> {
        if name.chars().all(is_name_char) {
            return Ok(());
        }
        let what = "a policy name with characters other than letters, digits and _+=,.@-";
        Ok(level::require(
            what,
            level::WIDE_POLICY_NAMES,
            self.level(),
        )?)
    }

    /// Refuses a policy that needs a higher feature level.
    pub(crate) fn check_policy_level(&self, policy: &Policy) -> Result<(), CatalogError> {
        match &policy.diagnostics.extended_syntax {
            Some(what) => self.require_extended_policies(&what.to_string()),
            None => Ok(()),
        }
    }

    /// Refuses documents of identity policies that need a higher feature level.
    pub fn check_document_levels<'a>(
        &self,
        documents: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), CatalogError> {
        for document in documents {
            let policy = Policy::parse_of_identity(document)
                .map_err(|why| CatalogError::Invalid(why.to_string()))?;
            self.check_policy_level(&policy)?;
        }
        Ok(())
    }
}
