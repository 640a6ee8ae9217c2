//! Reads and writes definitions.
//!
//! Each is one register, `secret/destination/<kind>/<name>`, so a change is atomic. The whole definition is the record's secret,
//! in JSON: it is sealed under the master key, and sealed again after a rotation. Its head is an extension of the record.

use super::{AllowedAccounts, Definition, DefinitionError, DefinitionHead, NewDefinition};
use crate::record::{self, SecretRecord, read_extension};
use crate::registers::{READS_AT_ONCE, Update};
use crate::{Catalog, CatalogError, ROOT_ACCOUNT};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_kms::KmsError;
use ringfort_types::extensions::{Extension, Extensions};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::marker::PhantomData;

/// The prefix of the definitions' registers.
pub const DEFINITIONS_PREFIX: &str = "secret/destination/";
const HEAD: Extension<DefinitionHead> = Extension::new(ExtensionTag::DESTINATION);
const NAME_BYTES_MAX: usize = 63;
/// What fits into a register, even when it is sealed.
pub(super) const RECORD_BYTES_MAX: usize = 15 << 10;

#[cfg(test)]
ringfort_pins::pin!("catalog-definition", extensions: [HEAD]);

/// The definitions of one kind. Every read is linearizable, and accepts any text as a name.
pub struct Definitions<'a, T> {
    catalog: &'a Catalog,
    kind: PhantomData<fn() -> T>,
}

/// A definition in a listing. If its secret is lost, a sentence says what to do.
type Inspected<T> = (DefinitionHead, Result<T, String>);

impl Catalog {
    /// The definitions of the kind `T`.
    pub fn definitions<T: Definition>(&self) -> Definitions<'_, T> {
        Definitions {
            catalog: self,
            kind: PhantomData,
        }
    }
}

impl<T: Definition> Definitions<'_, T> {
    /// All heads, by name.
    #[boxed]
    pub async fn list(&self) -> Result<Vec<DefinitionHead>, CatalogError> {
        let found: Vec<Option<DefinitionHead>> = stream::iter(self.names().await?)
            .map(|name| async move { self.get(&name).await }.boxed())
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// The names of all definitions, including damaged ones.
    pub async fn names(&self) -> Result<Vec<String>, CatalogError> {
        self.catalog
            .registers
            .names_below(&Self::register(""))
            .await
    }

    /// A definition's head, if it exists.
    pub async fn get(&self, name: &str) -> Result<Option<DefinitionHead>, CatalogError> {
        Ok(self.read(name).await?.map(|(head, _)| head))
    }

    /// A definition's head, or `NotFound`.
    pub async fn require(&self, name: &str) -> Result<DefinitionHead, DefinitionError> {
        self.get(name).await?.ok_or_else(|| Self::not_found(name))
    }

    /// A definition with its head, or `NotFound`.
    pub async fn open(&self, name: &str) -> Result<(DefinitionHead, T), DefinitionError> {
        let found = self.read(name).await?;
        let (head, record) = found.ok_or_else(|| Self::not_found(name))?;
        Ok((head, self.unseal(name, record).await?))
    }

    /// Opens a definition for a listing, in which a lost secret must not hide the other definitions.
    pub async fn inspect(&self, name: &str) -> Result<Option<Inspected<T>>, CatalogError> {
        let Some((head, record)) = self.read(name).await? else {
            return Ok(None);
        };
        let definition = match self.unseal(name, record).await {
            Err(error) if error.is_secret_lost() => Err(format!(
                "{error}. If that does not help, restore a metadata backup, or repeat `ringfort {} create {name}` with --replace",
                T::KIND
            )),
            opened => Ok(opened?),
        };
        Ok(Some((head, definition)))
    }

    /// Checks all that can be checked without a connection. Without `accounts`, a replacement keeps those that may use the
    /// definition now, and a new definition is for the root account.
    #[boxed]
    pub async fn prepare(
        &self,
        name: &str,
        definition: T,
        accounts: Option<AllowedAccounts>,
        may_replace: bool,
    ) -> Result<NewDefinition<T>, DefinitionError> {
        let replaces = self.get(name).await?;
        if replaces.is_some() && !may_replace {
            return Err(DefinitionError::Exists(T::KIND, name.to_owned()));
        }
        let accounts = accounts
            .or_else(|| replaces.as_ref().map(|it| it.accounts.clone()))
            .unwrap_or_else(|| AllowedAccounts::Only(vec![ROOT_ACCOUNT.to_owned()]));
        definition
            .validate(name)
            .map_err(DefinitionError::Invalid)?;
        self.to_record(name, &accounts, &definition).await?;
        Ok(NewDefinition {
            name: name.to_owned(),
            accounts,
            definition,
            replaces,
        })
    }

    /// Stores a definition, unless another has been stored or removed under its name since it was prepared.
    pub async fn store(&self, new: &NewDefinition<T>) -> Result<(), DefinitionError> {
        let (accounts, definition) = (&new.accounts, &new.definition);
        match &new.replaces {
            Some(before) => self.swap(before, Some((accounts, definition))).await,
            None => self.create(&new.name, accounts, definition).await,
        }
    }

    /// Stores a definition under a free name, or fails with `Exists`.
    pub async fn create(
        &self,
        name: &str,
        accounts: &AllowedAccounts,
        definition: &T,
    ) -> Result<(), DefinitionError> {
        let is_done = self.write(name, None, Some((accounts, definition))).await?;
        let exists = || DefinitionError::Exists(T::KIND, name.to_owned());
        is_done.then_some(()).ok_or_else(exists)
    }

    /// Replaces or removes a definition. Fails with `Busy` if it has changed since it was read as `before`.
    pub async fn swap(
        &self,
        before: &DefinitionHead,
        new: Option<(&AllowedAccounts, &T)>,
    ) -> Result<(), DefinitionError> {
        let is_done = self.write(&before.name, Some(before), new).await?;
        is_done.then_some(()).ok_or(CatalogError::Busy.into())
    }

    /// Returns `false`, and changes nothing, unless the register holds `before`.
    #[boxed]
    async fn write(
        &self,
        name: &str,
        before: Option<&DefinitionHead>,
        new: Option<(&AllowedAccounts, &T)>,
    ) -> Result<bool, CatalogError> {
        let (catalog, register) = (self.catalog, Self::register(name));
        let mut sealed = None;
        if let Some((accounts, definition)) = new {
            let plain = self.to_record(name, accounts, definition).await?;
            let record = catalog.seal(&register, plain).await?;
            sealed = Some(record);
        }
        let decide = |found: Option<SecretRecord>| {
            let is_unchanged = match (found, before) {
                (Some(record), Some(before)) => {
                    let head = record.extensions.get(HEAD).ok().flatten();
                    head.is_some_and(|it| it.revision == before.revision)
                }
                (found, before) => found.is_none() && before.is_none(),
            };
            Ok(match &sealed {
                _ if !is_unchanged => Update::Keep(false),
                Some(record) => Update::Set(record.clone(), true),
                None => Update::Remove(true),
            })
        };
        catalog.registers.update(&register, decide).await
    }

    /// Checks the form of a name.
    ///
    /// # Errors
    /// `Invalid`, with the rule.
    pub fn check_name(name: &str) -> Result<(), CatalogError> {
        if is_valid_name(name) {
            return Ok(());
        }
        Err(CatalogError::Invalid(format!(
            "the name of a {} must have 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores",
            T::KIND
        )))
    }

    fn register(name: &str) -> String {
        format!("{DEFINITIONS_PREFIX}{}/{name}", T::KIND)
    }

    fn not_found(name: &str) -> DefinitionError {
        DefinitionError::NotFound(T::KIND, name.to_owned())
    }

    pub(super) async fn read(
        &self,
        name: &str,
    ) -> Result<Option<(DefinitionHead, SecretRecord)>, CatalogError> {
        if !is_valid_name(name) {
            return Ok(None);
        }
        let register = Self::register(name);
        let found = self.catalog.registers.read::<SecretRecord>(&register);
        let Some(record) = found.await?.record else {
            return Ok(None);
        };
        let head = read_extension(&record.extensions, HEAD, "the definition's head")
            .map_err(|source| CatalogError::Record { register, source })?;
        Ok(head.map(|head| (head, record)))
    }

    #[boxed]
    pub(super) async fn unseal(&self, name: &str, record: SecretRecord) -> Result<T, CatalogError> {
        let register = Self::register(name);
        let json = match self.catalog.unseal(&register, record).await {
            Err(CatalogError::Kms(KmsError::KeyMissing(why))) => {
                let why = format!("the {} {name} is sealed, and {why}", T::KIND);
                return Err(KmsError::KeyMissing(why).into());
            }
            opened => opened?.secret,
        };
        // The parser's message may quote a secret.
        serde_json::from_slice(&json).map_err(|_| CatalogError::Record {
            register,
            source: record::RecordError::Malformed("its definition".to_owned()),
        })
    }

    /// Refuses a bad name, an unknown account, or a definition that is too large.
    async fn to_record(
        &self,
        name: &str,
        accounts: &AllowedAccounts,
        definition: &T,
    ) -> Result<SecretRecord, CatalogError> {
        let invalid = |why: String| Err(CatalogError::Invalid(why));
        Self::check_name(name)?;
        let environment = self.catalog.coordinator.environment();
        let head = DefinitionHead {
            name: name.to_owned(),
            accounts: accounts.clone(),
            defined_ms: environment.now_ms(),
            revision: environment.random_id(),
        };
        let mut record = SecretRecord {
            secret: serde_json::to_vec(definition).expect("serialising plain data does not fail"),
            extensions: Extensions::new(),
        };
        record.extensions.set(HEAD, Some(&head));
        if record::encode(&record).len() > RECORD_BYTES_MAX {
            return invalid(format!(
                "the definition of a {}, with its certificates and accounts, must fit into {} KiB",
                T::KIND,
                RECORD_BYTES_MAX >> 10
            ));
        }
        if let AllowedAccounts::Only(accounts) = accounts {
            for account in accounts {
                if account != ROOT_ACCOUNT && !self.catalog.has_account(account).await? {
                    return invalid(format!(
                        "there is no account {account:?}: check its name, or create it with `ringfort account create`"
                    ));
                }
            }
        }
        Ok(record)
    }
}

/// Names are safe in ARNs, paths and labels of metrics.
fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}
