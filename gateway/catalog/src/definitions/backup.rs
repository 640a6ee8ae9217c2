//! Definitions in a metadata backup.

use super::{DEFINITIONS_PREFIX, Definition};
use crate::record::{self, SecretRecord};
use crate::registers::Update;
use crate::{Catalog, CatalogError};
use ringfort_wire::task::boxed;

/// A definition in a backup, with its secrets in the clear.
pub struct DefinitionBackup {
    register: String,
    record: SecretRecord,
}

impl DefinitionBackup {
    pub(crate) fn read(register: &str, value: &[u8]) -> Result<Self, String> {
        let record: SecretRecord = record::decode(value).map_err(|why| why.to_string())?;
        if record.secret.is_empty() {
            return Err("its definition is sealed under a lost key".to_owned());
        }
        Ok(Self {
            register: register.to_owned(),
            record,
        })
    }

    /// Its name and definition, if it is of this kind.
    pub fn definition<T: Definition>(&self) -> Option<(&str, T)> {
        let name = self.label().strip_prefix(T::KIND)?.strip_prefix('/')?;
        Some((name, serde_json::from_slice(&self.record.secret).ok()?))
    }

    /// Its kind and name, such as `target/orders`.
    pub fn label(&self) -> &str {
        &self.register[DEFINITIONS_PREFIX.len()..]
    }
}

impl Catalog {
    /// Recreates a definition. Returns `false`, and changes nothing, if one of this name exists and its secret is not lost.
    #[boxed]
    pub async fn load_definition(&self, saved: &DefinitionBackup) -> Result<bool, CatalogError> {
        let register = &saved.register;
        // This fails in a process that merely lacks the master key.
        let record = &self.seal(register, saved.record.clone()).await?;
        let load = |found: Option<SecretRecord>| async move {
            if let Some(existing) = found {
                match self.unseal(register, existing).await {
                    Err(error) if error.is_secret_lost() => {}
                    opened => return opened.map(|_| Update::Keep(false)),
                }
            }
            Ok(Update::Set(record.clone(), true))
        };
        self.registers.update_async(register, load).await
    }
}
