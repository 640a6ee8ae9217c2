//! The pages in which imports keep their secrets and reports. `ringfort-import` defines their contents.

use crate::Catalog;
use crate::error::CatalogError;
use crate::record::SecretRecord;
use crate::registers::Update;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use tokio::sync::watch;

/// Everything under `secret/` is sealed again when the master key is rotated.
const SECRETS: &str = "secret/import/";
const REPORTS: &str = "import-report/";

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
    /// The imports that still have secrets. Only those need a gateway, which deletes the secrets last.
    ///
    /// # Errors
    /// If the registers could not be listed.
    #[boxed]
    pub async fn unfinished_imports(&self) -> Result<Vec<String>, CatalogError> {
        self.registers.folders(SECRETS).await
    }

    /// Wakes this process's worker, after an operator has changed an import.
    pub fn announce_import(&self) {
        self.import_updates.send_replace(());
    }

    /// Tells of each [`Catalog::announce_import`].
    pub fn watch_imports(&self) -> watch::Receiver<()> {
        self.import_updates.subscribe()
    }

    /// An import's credentials and exports, which are sealed under the master key.
    pub fn import_secrets(&self, name: &str) -> ImportPages<'_> {
        ImportPages {
            catalog: self,
            prefix: format!("{SECRETS}{name}/"),
        }
    }

    /// An import's report.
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
    /// If the register or the master key could not be reached.
    #[boxed]
    pub async fn write(
        &self,
        revision: u64,
        page: u64,
        bytes: Vec<u8>,
    ) -> Result<(), CatalogError> {
        let register = self.register(revision, page);
        let mut record = SecretRecord {
            secret: bytes,
            extensions: Extensions::new(),
        };
        if register.starts_with(SECRETS) {
            record = self.catalog.seal(&register, record).await?;
        }
        let set = |_: Option<SecretRecord>| Ok(Update::Set(record.clone(), ()));
        self.catalog.registers.update(&register, set).await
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
        for revision in registers.folders(&self.prefix).await? {
            if revision.parse().is_ok_and(&is_obsolete) {
                for register in registers
                    .all_names(&format!("{}{revision}/", self.prefix))
                    .await?
                {
                    registers.remove(&register).await?;
                }
            }
        }
        Ok(())
    }

    fn register(&self, revision: u64, page: u64) -> String {
        format!("{}{revision}/{page}", self.prefix)
    }
}
