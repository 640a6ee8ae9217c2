//! The records of encryption keys, at `kms/<name>`.

use super::error::CatalogError;
use super::record::{Record, records};
use super::registers::{READS_AT_ONCE, Registers};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_kms::{Fingerprint, KeyName, KmsError, NamedKey, Registry};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "kms/";
/// The retired generations.
const RETIRED: Extension<Vec<Fingerprint>> = Extension::new(ExtensionTag::optional(70));

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct KmsRecord {
    key: NamedKey,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("catalog-kms", types: [KmsRecord], extensions: [RETIRED]);

records!(KmsRecord);

impl KmsRecord {
    fn new(key: &NamedKey, mut extensions: Extensions) -> Self {
        let retired = key.generations().filter(|it| it.is_retired);
        let retired: Vec<_> = retired.map(|it| it.key.fingerprint).collect();
        extensions.set(RETIRED, Some(&retired).filter(|it| !it.is_empty()));
        let mut key = key.clone();
        // The marks are stored in the extension, so clear them here. The record then equals what a read returns.
        for generation in key.generations_mut() {
            generation.is_retired = false;
        }
        Self { key, extensions }
    }

    fn to_key(&self) -> Result<NamedKey, KmsError> {
        let retired = self.extensions.get(RETIRED);
        let retired = retired.map_err(|error| KmsError::Corrupt(error.to_string()))?;
        let (retired, mut key) = (retired.unwrap_or_default(), self.key.clone());
        for generation in key.generations_mut() {
            generation.is_retired = retired.contains(&generation.key.fingerprint);
        }
        Ok(key)
    }
}

pub(super) struct KmsRegistry(pub(super) Registers);

impl KmsRegistry {
    async fn read_register(&self, register: String) -> Result<Option<NamedKey>, KmsError> {
        let found = self.0.read::<KmsRecord>(&register).await.map_err(to_kms)?;
        found.record.as_ref().map(KmsRecord::to_key).transpose()
    }
}

impl Registry for KmsRegistry {
    fn read<'a>(&'a self, name: &'a KeyName) -> BoxFuture<'a, Result<Option<NamedKey>, KmsError>> {
        self.read_register(format!("{PREFIX}{name}")).boxed()
    }

    fn swap<'a>(
        &'a self,
        expected: Option<&'a NamedKey>,
        new: &'a NamedKey,
    ) -> BoxFuture<'a, Result<bool, KmsError>> {
        Box::pin(async move {
            let register = format!("{PREFIX}{}", new.name());
            let found = self.0.read::<KmsRecord>(&register).await.map_err(to_kms)?;
            let known = found.record.as_ref();
            if known.map(KmsRecord::to_key).transpose()?.as_ref() != expected {
                return Ok(false);
            }
            let extensions = known.map(|it| it.extensions.clone());
            let record = KmsRecord::new(new, extensions.unwrap_or_default());
            found.swap(Some(&record)).await.map_err(to_kms)
        })
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<NamedKey>, KmsError>> {
        Box::pin(async move {
            let registers = self.0.all_names(PREFIX).await.map_err(to_kms)?;
            let found: Vec<Option<NamedKey>> = stream::iter(registers)
                .map(|register| self.read_register(register).boxed())
                .buffered(READS_AT_ONCE)
                .try_collect()
                .await?;
            Ok(found.into_iter().flatten().collect())
        })
    }
}

fn to_kms(error: CatalogError) -> KmsError {
    match error {
        CatalogError::Write(error) => KmsError::Write(error),
        CatalogError::Record { .. } => KmsError::Corrupt(error.to_string()),
        other => KmsError::Cluster(other.to_string()),
    }
}
