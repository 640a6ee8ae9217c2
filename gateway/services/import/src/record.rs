//! The register of an import, at `import/NAME`.

use crate::error::ImportError;
use crate::job::Job;
use ringfort_catalog::{Catalog, CatalogError, Record, Register, Update};
use ringfort_jobs::Lease;
use ringfort_types::extensions::Extensions;
use serde::{Deserialize, Serialize};

pub(crate) const PREFIX: &str = "import/";

/// An import, and who works on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportRecord {
    pub(crate) lease: Lease,
    pub(crate) job: Job,
    pub(crate) extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("import-job", types: [ImportRecord, ringfort_admin_api::import::ImportItem]);

impl Record for ImportRecord {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

pub(crate) async fn read(
    catalog: &Catalog,
    name: &str,
) -> Result<Register<ImportRecord>, CatalogError> {
    catalog.registers().read(&format!("{PREFIX}{name}")).await
}

/// Creates or changes an import. Its worker keeps the lease, but cannot save until it has taken the job again.
pub(crate) async fn update(
    catalog: &Catalog,
    name: &str,
    change: impl Fn(Option<Job>, &mut Extensions) -> Result<Job, ImportError>,
) -> Result<Job, ImportError> {
    let register = format!("{PREFIX}{name}");
    let decide = move |found: Option<ImportRecord>| -> Result<_, ImportError> {
        let (job, rest) = found.map(|it| (it.job, (it.lease, it.extensions))).unzip();
        let (lease, mut extensions): (Lease, Extensions) = rest.unwrap_or_default();
        let job = change(job, &mut extensions)?;
        let record = ImportRecord {
            lease,
            job: job.clone(),
            extensions,
        };
        Ok(Update::Set(record, job))
    };
    let job = catalog.registers().update(&register, decide).await?;
    catalog.announce_import();
    Ok(job)
}
