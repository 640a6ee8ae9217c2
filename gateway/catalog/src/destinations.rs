//! Places outside the cluster that operators define and offer to accounts, such as the targets of notifications.
//!
//! Each is one register, `secret/destination/<kind>/<name>`, so a change is atomic. The whole definition is the record's secret,
//! in JSON: it is sealed under the master key, and sealed again after a rotation. Who may use it is readable without that key.

use crate::access_keys::READS_AT_ONCE;
use crate::record::{self, SecretRecord, read_extension};
use crate::registers::{CasOutcome, Update};
use crate::{Catalog, CatalogError};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_kms::KmsError;
use ringfort_types::extensions::{Extension, Extensions};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The prefix of the destinations' registers.
pub const DESTINATIONS_PREFIX: &str = "secret/destination/";
const DESTINATION: Extension<Destination> = Extension::new(ExtensionTag::DESTINATION);
const NAME_BYTES_MAX: usize = 63;
/// What fits into a register, even when it is sealed.
const RECORD_BYTES_MAX: usize = 15 << 10;

#[cfg(test)]
ringfort_pins::pin!("catalog-destination", extensions: [DESTINATION]);

/// How to reach one kind of destination, secrets included. It is stored as JSON, so new fields need defaults.
pub trait Definition: Serialize + DeserializeOwned + Send + Sync {
    /// One lower-case word that names the kind in registers, messages and commands. Each kind has its own names.
    const KIND: &'static str;
}

/// The accounts that may use a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offer {
    /// Every account, including future ones.
    AllAccounts,
    /// These accounts, by name.
    Accounts(Vec<String>),
}

impl Offer {
    /// Whether `account` is among them.
    #[must_use]
    pub fn includes(&self, account: &str) -> bool {
        match self {
            Self::AllAccounts => true,
            Self::Accounts(names) => names.iter().any(|name| name == account),
        }
    }
}

/// A destination without its definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// Its name.
    pub name: String,
    /// Who may use it.
    pub offer: Offer,
    /// When it was last defined, in milliseconds since 1970.
    pub defined_ms: u64,
    /// A random value that changes with each definition. A connection is outdated if it was made from another revision.
    pub revision: [u8; 16],
}

/// The destinations of one kind. Every read is linearizable; nothing is cached.
pub struct Destinations<'a, T> {
    catalog: &'a Catalog,
    kind: PhantomData<fn() -> T>,
}

/// A destination in a backup, with its secrets in the clear.
pub struct DestinationBackup {
    register: String,
    record: SecretRecord,
}

impl Catalog {
    /// The destinations that `T` defines.
    #[must_use]
    pub fn destinations<T: Definition>(&self) -> Destinations<'_, T> {
        Destinations {
            catalog: self,
            kind: PhantomData,
        }
    }

    /// Recreates a destination. Returns `false`, and changes nothing, if one of this name exists and its secret is not lost.
    ///
    /// # Errors
    /// As [`Destinations::create`].
    pub async fn restore_destination(
        &self,
        saved: &DestinationBackup,
    ) -> Result<bool, CatalogError> {
        self.require_destinations()?;
        let register = &saved.register;
        // This fails in a process that merely lacks the master key.
        let record = &self.seal(register, saved.record.clone()).await?;
        let restore = |found: Option<SecretRecord>| async move {
            if let Some(existing) = found {
                match self.unseal(register, existing).await {
                    Err(error) if error.is_secret_lost() => {}
                    opened => return opened.map(|_| Update::Keep(false)),
                }
            }
            Ok(Update::Set(record.clone(), true))
        };
        self.registers.update_async(register, restore).await
    }

    fn require_destinations(&self) -> Result<(), CatalogError> {
        Ok(self.require(ExtensionTag::DESTINATION, "a target, remote or tier")?)
    }
}

impl<T: Definition> Destinations<'_, T> {
    /// All of them, by name.
    ///
    /// # Errors
    /// If the registers could not be listed or read.
    #[boxed]
    pub async fn list(&self) -> Result<Vec<Destination>, CatalogError> {
        if !self.catalog.supports(ExtensionTag::DESTINATION) {
            return Ok(Vec::new());
        }
        let prefix = Self::register("");
        let registers = self.catalog.registers.all_names(&prefix).await?;
        let skipped = prefix.len();
        let found: Vec<Option<Destination>> = stream::iter(registers)
            .map(|register| async move { self.get(&register[skipped..]).await }.boxed())
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// One of them, if it exists. Any text is accepted as the name.
    ///
    /// # Errors
    /// If the register could not be read.
    pub async fn get(&self, name: &str) -> Result<Option<Destination>, CatalogError> {
        Ok(self.read(name).await?.map(|(destination, _)| destination))
    }

    /// The same, with its definition.
    ///
    /// # Errors
    /// If the register or the master key could not be reached.
    #[boxed]
    pub async fn open(&self, name: &str) -> Result<Option<(Destination, T)>, CatalogError> {
        let Some((destination, record)) = self.read(name).await? else {
            return Ok(None);
        };
        let register = Self::register(name);
        let json = match self.catalog.unseal(&register, record).await {
            Err(CatalogError::Kms(KmsError::KeyMissing(why))) => {
                let why = format!("the {} {name} is sealed, and {why}", T::KIND);
                return Err(KmsError::KeyMissing(why).into());
            }
            opened => opened?.secret,
        };
        // The parser's message may quote a secret.
        let definition = serde_json::from_slice(&json).map_err(|_| CatalogError::Record {
            register,
            source: record::RecordError::Malformed("its definition".to_owned()),
        })?;
        Ok(Some((destination, definition)))
    }

    /// The same, for listings: a definition whose secret is lost is replaced by a sentence that says what to do.
    ///
    /// # Errors
    /// If the register or the master key could not be reached.
    #[boxed]
    pub async fn inspect(
        &self,
        name: &str,
    ) -> Result<Option<(Destination, Result<T, String>)>, CatalogError> {
        match self.open(name).await {
            Err(error) if error.is_secret_lost() => {
                let why = format!(
                    "{error}. If that does not help, restore a metadata backup, or repeat `ringfort {} add {name}` with --replace",
                    T::KIND
                );
                Ok(self.get(name).await?.map(|it| (it, Err(why))))
            }
            opened => Ok(opened?.map(|(it, definition)| (it, Ok(definition)))),
        }
    }

    /// Checks everything that [`Destinations::create`] would, without storing anything.
    ///
    /// # Errors
    /// `Invalid` for a bad name, an unknown account, a definition that is too large, or too low a feature level.
    pub async fn check(
        &self,
        name: &str,
        offer: &Offer,
        definition: &T,
    ) -> Result<(), CatalogError> {
        self.to_record(name, offer, definition).await.map(drop)
    }

    /// Stores a new destination. Returns `false`, and changes nothing, if the name is taken.
    ///
    /// # Errors
    /// As [`Destinations::check`]; or if the register or the master key could not be reached.
    pub async fn create(
        &self,
        name: &str,
        offer: &Offer,
        definition: &T,
    ) -> Result<bool, CatalogError> {
        self.store(name, offer, definition, false).await
    }

    /// Creates or replaces a destination. Returns whether it is new.
    ///
    /// # Errors
    /// As [`Destinations::create`].
    pub async fn put(
        &self,
        name: &str,
        offer: &Offer,
        definition: &T,
    ) -> Result<bool, CatalogError> {
        self.store(name, offer, definition, true).await
    }

    /// Removes a destination, whether or not it is in use. Returns whether it existed.
    ///
    /// # Errors
    /// If the register could not be read or changed.
    pub async fn remove(&self, name: &str) -> Result<bool, CatalogError> {
        if !is_valid_name(name) {
            return Ok(false);
        }
        self.catalog.registers.remove(&Self::register(name)).await
    }

    async fn store(
        &self,
        name: &str,
        offer: &Offer,
        definition: &T,
        may_replace: bool,
    ) -> Result<bool, CatalogError> {
        let (catalog, register) = (self.catalog, Self::register(name));
        let plain = self.to_record(name, offer, definition).await?;
        let record = catalog.seal(&register, plain).await?;
        let store = |found: Option<SecretRecord>| match found {
            Some(_) if !may_replace => Ok(Update::Keep(false)),
            found => Ok(Update::Set(record.clone(), found.is_none())),
        };
        catalog.registers.update(&register, store).await
    }

    /// Replaces or removes a destination, unless it has changed since it was read as `before`. Returns whether it was still so.
    ///
    /// # Errors
    /// As [`Destinations::create`].
    #[boxed]
    pub async fn swap(
        &self,
        before: &Destination,
        new: Option<(&Offer, &T)>,
    ) -> Result<bool, CatalogError> {
        let (registers, register) = (&self.catalog.registers, Self::register(&before.name));
        let mut record = None;
        if let Some((offer, definition)) = new {
            let plain = self.to_record(&before.name, offer, definition).await?;
            record = Some(self.catalog.seal(&register, plain).await?);
        }
        let found = registers.read::<SecretRecord>(&register).await?;
        let current = found.record.as_ref();
        let current = current.and_then(|it| it.extensions.get(DESTINATION).ok().flatten());
        Ok(current.is_some_and(|it| it.revision == before.revision)
            && registers.swap(&register, &found, record.as_ref()).await? == CasOutcome::Done)
    }

    fn register(name: &str) -> String {
        format!("{DESTINATIONS_PREFIX}{}/{name}", T::KIND)
    }

    async fn read(&self, name: &str) -> Result<Option<(Destination, SecretRecord)>, CatalogError> {
        if !is_valid_name(name) {
            return Ok(None);
        }
        let register = Self::register(name);
        let found = self
            .catalog
            .registers
            .read::<SecretRecord>(&register)
            .await?;
        let Some(record) = found.record else {
            return Ok(None);
        };
        let destination = read_extension(&record.extensions, DESTINATION, "the destination")
            .map_err(|source| CatalogError::Record { register, source })?;
        Ok(destination.map(|destination| (destination, record)))
    }

    async fn to_record(
        &self,
        name: &str,
        offer: &Offer,
        definition: &T,
    ) -> Result<SecretRecord, CatalogError> {
        let invalid = |why: String| Err(CatalogError::Invalid(why));
        self.catalog.require_destinations()?;
        if !is_valid_name(name) {
            return invalid(format!(
                "the name of a {} must have 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores",
                T::KIND
            ));
        }
        let environment = self.catalog.coordinator.environment();
        let destination = Destination {
            name: name.to_owned(),
            offer: offer.clone(),
            defined_ms: environment.now_ms(),
            revision: environment.random_id(),
        };
        let mut record = SecretRecord {
            secret: serde_json::to_vec(definition).expect("serialising plain data does not fail"),
            extensions: Extensions::new(),
        };
        record.extensions.set(DESTINATION, Some(&destination));
        if record::encode(&record).len() > RECORD_BYTES_MAX {
            return invalid(format!(
                "the definition of a {}, with its certificates and accounts, must fit into {} KiB",
                T::KIND,
                RECORD_BYTES_MAX >> 10
            ));
        }
        if let Offer::Accounts(accounts) = offer {
            for account in accounts {
                if account != crate::ROOT_ACCOUNT && !self.catalog.has_account(account).await? {
                    return invalid(format!(
                        "there is no account {account:?}: `ringfort key list` shows the accounts"
                    ));
                }
            }
        }
        Ok(record)
    }
}

impl DestinationBackup {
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
    #[must_use]
    pub fn definition<T: Definition>(&self) -> Option<(&str, T)> {
        let name = self.label().strip_prefix(T::KIND)?.strip_prefix('/')?;
        Some((name, serde_json::from_slice(&self.record.secret).ok()?))
    }

    /// Its kind and name, such as `target/orders`.
    #[must_use]
    pub fn label(&self) -> &str {
        &self.register[DESTINATIONS_PREFIX.len()..]
    }
}

/// Names are safe in ARNs, paths and labels of metrics.
fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::BackupEntry;
    use crate::testing::OneNode;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Hook(String);

    impl Definition for Hook {
        const KIND: &'static str = "hook";
    }

    async fn backup_of_a(catalog: &Catalog) -> DestinationBackup {
        let (saved, _) = catalog.save_registers(None, 100).await.unwrap();
        let (name, _, value) = saved.iter().find(|it| it.0.ends_with("hook/a")).unwrap();
        let Ok(BackupEntry::Destination(saved)) = BackupEntry::read(name, value) else {
            panic!("the record is a destination");
        };
        *saved
    }

    fn hook(password: &str) -> Hook {
        Hook(password.to_owned())
    }

    #[tokio::test]
    async fn a_definition_is_sealed_and_only_replaced_on_request() {
        let catalog = OneNode::default().catalog();
        let (hooks, all) = (catalog.destinations::<Hook>(), Offer::AllAccounts);
        assert_eq!(hooks.create("a", &all, &hook("swordfish")).await, Ok(true));
        assert_eq!(hooks.create("a", &all, &hook("other")).await, Ok(false));
        let (first, definition) = hooks.open("a").await.unwrap().unwrap();
        assert_eq!(definition, hook("swordfish"));
        let stored = catalog.registers.read_raw("secret/destination/hook/a");
        let stored = stored.await.unwrap().unwrap().1;
        assert!(!stored.windows(9).any(|window| window == b"swordfish"));

        assert_eq!(hooks.put("a", &all, &hook("other")).await, Ok(false));
        assert_ne!(hooks.list().await.unwrap()[0].revision, first.revision);
        assert_eq!(hooks.remove("a").await, Ok(true));
        assert_eq!(hooks.list().await, Ok(Vec::new()));
    }

    #[tokio::test]
    async fn bad_names_unknown_accounts_and_large_definitions_are_refused() {
        let catalog = OneNode::default().catalog();
        let nobody = Offer::Accounts(vec!["nobody".to_owned()]);
        for (name, offer, length) in [
            ("a/b", &Offer::AllAccounts, 1),
            ("", &Offer::AllAccounts, 1),
            ("a", &nobody, 1),
            ("a", &Offer::AllAccounts, RECORD_BYTES_MAX),
        ] {
            let definition = hook(&"x".repeat(length));
            let made = catalog
                .destinations()
                .create(name, offer, &definition)
                .await;
            assert!(matches!(made, Err(CatalogError::Invalid(_))), "{made:?}");
        }
    }

    #[tokio::test]
    async fn a_backup_restores_a_destination_under_another_master_key() {
        let (old, new) = (OneNode::default().catalog(), OneNode::default().catalog());
        let offer = Offer::Accounts(vec!["root".to_owned()]);
        let hooks = old.destinations();
        hooks.create("a", &offer, &hook("swordfish")).await.unwrap();
        let saved = backup_of_a(&old).await;
        assert_eq!(new.restore_destination(&saved).await, Ok(true));
        assert_eq!(new.destinations().open("a").await, hooks.open("a").await);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_forced_rotation_the_old_key_or_a_backup_brings_a_definition_back() {
        let node = OneNode::default();
        let (old, new) = (node.catalog_with_keys(&[1]), node.catalog_with_keys(&[2]));
        let (hooks, all) = (old.destinations(), Offer::AllAccounts);
        hooks.create("a", &all, &hook("swordfish")).await.unwrap();
        let (before, saved) = (hooks.open("a").await, backup_of_a(&old).await);
        let session_key = old.session_key().await.unwrap();
        new.restore_destination(&saved).await.unwrap_err();

        let master = ringfort_kms::KeyName::master();
        new.kms().rotate(&master, None, true).await.unwrap();
        let unreadable = new.reseal_credentials().await.unwrap();
        new.discard_token_keys(&unreadable).await.unwrap();
        assert_ne!(new.session_key().await.unwrap(), session_key);
        let with_both = node.catalog_with_keys(&[1, 2]);
        assert_eq!(with_both.destinations().open("a").await, before);

        assert_eq!(with_both.restore_destination(&saved).await, Ok(false));
        assert_eq!(new.restore_destination(&saved).await, Ok(true));
        assert_eq!(new.destinations().open("a").await, before);
    }
}
