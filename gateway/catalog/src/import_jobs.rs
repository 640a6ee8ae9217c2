//! The registers of imports: a record for each job, and pages for what is too large for one. `ringfort-import` defines their contents.

use crate::error::CatalogError;
use crate::job_claim::LeasedRecord;
use crate::record::{Record, SecretRecord};
use crate::registers::Update;
use crate::{Catalog, JobClaim};
use ringfort_jobs::{Interrupted, Lease, LeaseHolder};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const JOBS: &str = "import/";
/// Everything under `secret/` is sealed again when the master key is rotated.
const SECRETS: &str = "secret/import/";
const REPORTS: &str = "import-report/";

/// What an import keeps in its record.
pub trait StoredImport: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync {
    /// Whether a gateway should work on it.
    fn has_work(&self) -> bool;
}

/// An import, and who works on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportRecord<T> {
    /// Its lease.
    pub lease: Lease,
    /// Its settings and progress.
    pub job: T,
    /// What was added after the job's layout was closed.
    pub extensions: Extensions,
}

impl<T: StoredImport> Record for ImportRecord<T> {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

impl<T: StoredImport> LeasedRecord for ImportRecord<T> {
    fn lease_mut(&mut self) -> &mut Lease {
        &mut self.lease
    }
}

/// Numbered pages of bytes, in revisions. The job's record says which revision counts, and how many pages it has.
pub struct ImportPages<'a> {
    catalog: &'a Catalog,
    prefix: String,
}

/// Whether a register holds such a page. Backups leave them out.
pub(crate) fn is_page(register: &str) -> bool {
    register.starts_with(SECRETS) || register.starts_with(REPORTS)
}

impl Catalog {
    /// The names of all imports.
    ///
    /// # Errors
    /// If the registers could not be listed.
    pub async fn import_names(&self) -> Result<Vec<String>, CatalogError> {
        Ok(names_below(JOBS, &self.registers.all_names(JOBS).await?))
    }

    /// The imports that still have secrets. Only those need a gateway, which deletes the secrets last.
    ///
    /// # Errors
    /// If the registers could not be listed.
    pub async fn unfinished_imports(&self) -> Result<Vec<String>, CatalogError> {
        if !self.supports(ExtensionTag::SEALED_SECRET) {
            return Ok(Vec::new());
        }
        Ok(names_below(
            SECRETS,
            &self.registers.folders(SECRETS).await?,
        ))
    }

    /// An import's record.
    ///
    /// # Errors
    /// If it could not be read.
    pub async fn import<T: StoredImport>(
        &self,
        name: &str,
    ) -> Result<Option<ImportRecord<T>>, CatalogError> {
        Ok(self.registers.read(&format!("{JOBS}{name}")).await?.record)
    }

    /// Creates or changes an import. Its worker keeps the lease, but cannot save until it has taken the job again.
    ///
    /// # Errors
    /// That of `change`; or if the register could not be read or changed.
    pub async fn update_import<T: StoredImport, E: From<CatalogError>>(
        &self,
        name: &str,
        change: impl Fn(Option<T>, &mut Extensions) -> Result<T, E>,
    ) -> Result<T, E> {
        let register = format!("{JOBS}{name}");
        let decide = move |found: Option<ImportRecord<T>>| -> Result<_, E> {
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
        let job = self.registers.update(&register, decide).await?;
        self.import_updates.send_replace(());
        Ok(job)
    }

    /// Tells of each [`Catalog::update_import`] in this process.
    #[must_use]
    pub fn watch_imports(&self) -> watch::Receiver<()> {
        self.import_updates.subscribe()
    }

    /// Takes an import's lease; `None`: it has no work.
    ///
    /// # Errors
    /// If somebody else has the lease, or the register could not be read or changed.
    pub async fn take_import<T: StoredImport>(
        &self,
        name: &str,
        holder: &LeaseHolder,
    ) -> Result<Option<JobClaim<ImportRecord<T>>>, Interrupted> {
        let prepare =
            |known: Option<&ImportRecord<T>>| known.filter(|it| it.job.has_work()).cloned();
        self.claim_job(format!("{JOBS}{name}"), holder, prepare)
            .await
    }

    /// Saves the progress, and renews the lease if work is left.
    ///
    /// # Errors
    /// If the register could not be changed, or somebody else has changed it.
    pub async fn save_import<T: StoredImport>(
        &self,
        claim: &mut JobClaim<ImportRecord<T>>,
        job: T,
        lease: Lease,
    ) -> Result<(), Interrupted> {
        let record = ImportRecord {
            lease: if job.has_work() {
                lease
            } else {
                Lease::default()
            },
            job,
            extensions: claim.record().extensions.clone(),
        };
        self.save_job(claim, record).await
    }

    /// An import's credentials and exports, which are sealed under the master key.
    #[must_use]
    pub fn import_secrets(&self, name: &str) -> ImportPages<'_> {
        ImportPages {
            catalog: self,
            prefix: format!("{SECRETS}{name}/"),
        }
    }

    /// An import's report.
    #[must_use]
    pub fn import_report(&self, name: &str) -> ImportPages<'_> {
        ImportPages {
            catalog: self,
            prefix: format!("{REPORTS}{name}/"),
        }
    }
}

impl ImportPages<'_> {
    /// What fits into a register, even when it is sealed.
    pub const PAGE_BYTES_MAX: usize = 15 << 10;

    /// Creates or replaces a page.
    ///
    /// # Errors
    /// `Invalid` below the feature level; or if the register or the master key could not be reached.
    #[boxed]
    pub async fn write(
        &self,
        revision: u64,
        page: u64,
        bytes: Vec<u8>,
    ) -> Result<(), CatalogError> {
        self.catalog
            .require(ExtensionTag::SEALED_SECRET, "an import")?;
        let register = self.register(revision, page);
        let mut record = SecretRecord {
            secret: bytes,
            extensions: Extensions::new(),
        };
        if register.starts_with(SECRETS) {
            record = self.catalog.seal(&register, record).await?;
        }
        self.replace(&register, Some(&record)).await
    }

    /// A page, if it exists.
    ///
    /// # Errors
    /// If the register or the master key could not be reached.
    #[boxed]
    pub async fn read(&self, revision: u64, page: u64) -> Result<Option<Vec<u8>>, CatalogError> {
        let register = self.register(revision, page);
        match self
            .catalog
            .registers
            .read::<SecretRecord>(&register)
            .await?
            .record
        {
            Some(record) if register.starts_with(SECRETS) => {
                Ok(Some(self.catalog.unseal(&register, record).await?.secret))
            }
            record => Ok(record.map(|it| it.secret)),
        }
    }

    /// Deletes the revisions that are obsolete.
    ///
    /// # Errors
    /// If a register could not be listed or changed.
    pub async fn prune(&self, is_obsolete: impl Fn(u64) -> bool) -> Result<(), CatalogError> {
        let registers = &self.catalog.registers;
        for revision in names_below(&self.prefix, &registers.folders(&self.prefix).await?) {
            if revision.parse().is_ok_and(&is_obsolete) {
                for register in registers
                    .all_names(&format!("{}{revision}/", self.prefix))
                    .await?
                {
                    self.replace(&register, None).await?;
                }
            }
        }
        Ok(())
    }

    fn register(&self, revision: u64, page: u64) -> String {
        format!("{}{revision}/{page}", self.prefix)
    }

    async fn replace(
        &self,
        register: &str,
        record: Option<&SecretRecord>,
    ) -> Result<(), CatalogError> {
        let replace = |_: Option<SecretRecord>| match record {
            Some(record) => Ok(Update::Set(record.clone(), ())),
            None => Ok(Update::Remove(())),
        };
        self.catalog.registers.update(register, replace).await
    }
}

fn names_below(prefix: &str, registers: &[String]) -> Vec<String> {
    let names = registers.iter().filter_map(|it| it.strip_prefix(prefix));
    names
        .map(|it| it.trim_end_matches('/').to_owned())
        .collect()
}
