//! Creates MinIO's users, groups, service accounts and policies in one account.
//!
//! A user's name is also the id of its first key. A service account becomes another key of its user, limited by its own policy.
//! All that an import creates has an IAM path of its own, and nothing outside that path is changed or linked to.

mod apply;
mod existing;
mod keys;
mod names;
mod plan;

use crate::{IamExport, Omission};
use existing::Existing;
use plan::Plan;
use ringfort_catalog::{Catalog, CatalogError};

/// Where the identities go.
#[derive(Clone, Copy, Debug)]
pub struct IamTarget<'a> {
    /// The account.
    pub account: &'a str,
    /// Identifies the import. Only identities of the same origin are ever updated or removed.
    pub origin: &'a str,
    /// The id of the access key that reads the source. The export does not say who MinIO's root user is.
    pub source_key: &'a str,
    /// The imported buckets. The identities are denied the account's other buckets.
    pub buckets: &'a [String],
}

impl IamTarget<'_> {
    fn path(&self) -> String {
        format!("/minio/{}/", names::digest(self.origin))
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
    target: &IamTarget<'_>,
) -> Result<IamReport, CatalogError> {
    let existing = Box::pin(Existing::read(catalog, target)).await?;
    Ok(Plan::new(export, target, &existing).report)
}

/// Makes the identities of this origin match the export. Returns once every gateway enforces that.
///
/// # Errors
/// If the catalog cannot be changed, or was changed meanwhile. The call can be repeated.
pub async fn apply_identities(
    catalog: &Catalog,
    export: &IamExport,
    target: &IamTarget<'_>,
) -> Result<IamReport, CatalogError> {
    let existing = Box::pin(Existing::read(catalog, target)).await?;
    let plan = Plan::new(export, target, &existing);
    Box::pin(apply::apply(catalog, target, &plan, &existing)).await?;
    Ok(plan.report)
}
