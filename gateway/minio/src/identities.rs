//! Creates MinIO's users, groups, service accounts and policies in one account.
//!
//! A user's name is also the id of its first key. A service account becomes another key of its user, limited by its own policy.
//! All that an import creates has an IAM path of its own, and nothing outside that path is linked to, or changed except by
//! [`correct_boundaries`], and to give a person who already has a user their denials.

mod apply;
mod boundary;
mod existing;
mod keys;
mod names;
mod plan;

use crate::{IamExport, Omission};
pub(crate) use boundary::NAME as BOUNDARY_POLICY;
pub use boundary::correct_boundaries;
use existing::Existing;
pub(crate) use keys::expiry_ms;
pub(crate) use names::Names;
use plan::Plan;
use ringfort_access::people::PeopleConfig;
use ringfort_catalog::identity_rules::IMPORT_PATH_PREFIX as PATH_PREFIX;
pub(crate) use ringfort_catalog::identity_rules::MINIO_POLICY as INLINE_POLICY;
use ringfort_catalog::{Catalog, CatalogError};
use std::collections::BTreeSet;

/// Marks the statement in [`INLINE_POLICY`] that stands for a group's being disabled.
pub(crate) const DISABLED_GROUP_SID: &str = "DisabledGroup";

/// The description of a policy that is read as the fork Silo reads it.
pub(crate) const SILO_DESCRIPTION: &str = "Imported from Silo";

/// Where the identities go.
#[derive(Clone, Copy, Debug)]
pub struct IamDestination<'a> {
    /// The account.
    pub account: &'a str,
    /// Identifies the import. Only identities of the same origin are ever updated or removed.
    pub origin: &'a str,
    /// The id of the access key that reads the source. The export does not say who MinIO's root user is.
    pub source_key: &'a str,
    /// MinIO's release, which begins with its date.
    pub release: Option<&'a str>,
    /// Whether to read the policies as MinIO's fork Silo does.
    pub is_silo: bool,
    /// The imported buckets.
    pub buckets: &'a [String],
    /// The buckets that other imports have copied from the same MinIO. The identities are denied the account's remaining buckets.
    pub earlier_buckets: &'a [String],
    /// All that the source has, imported or not.
    pub source_buckets: &'a [String],
    /// The providers that can confirm the imported people.
    pub people: &'a PeopleConfig,
}

impl IamDestination<'_> {
    fn path(&self) -> String {
        format!("{PATH_PREFIX}{}/", names::digest(self.origin))
    }

    fn all_buckets(&self) -> BTreeSet<String> {
        self.buckets
            .iter()
            .chain(self.earlier_buckets)
            .cloned()
            .collect()
    }
}

/// How many identities are carried over, and which are not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IamReport {
    /// Users.
    pub users: u64,
    /// Groups.
    pub groups: u64,
    /// Service accounts.
    pub service_accounts: u64,
    /// Policies.
    pub policies: u64,
    /// What is missing or different.
    pub omissions: Vec<Omission>,
}

/// What [`apply_identities`] would do. Changes nothing.
///
/// # Errors
/// If the catalog cannot be read.
pub async fn plan_identities(
    catalog: &Catalog,
    export: &IamExport,
    destination: &IamDestination<'_>,
) -> Result<IamReport, CatalogError> {
    let existing = Existing::read(catalog, destination).await?;
    Ok(Plan::new(export, destination, &existing).report)
}

/// Makes the identities of this origin match the export. Returns once every gateway enforces that.
///
/// # Errors
/// If the catalog cannot be changed, or was changed meanwhile. The call can be repeated.
pub async fn apply_identities(
    catalog: &Catalog,
    export: &IamExport,
    destination: &IamDestination<'_>,
) -> Result<IamReport, CatalogError> {
    let existing = Existing::read(catalog, destination).await?;
    let plan = Plan::new(export, destination, &existing);
    apply::apply(catalog, destination, &plan, &existing).await?;
    Ok(plan.report)
}
