//! The one timestamp for which the directory has confirmed all people of an account (docs/internals/design/people.md).
//!
//! It has a register of its own, so a check that finds no change writes no user, and leaves the keys' epoch alone.

use crate::model::person::{Person, Provider};
use crate::record::{self, Stored, read_extension};
use crate::registers::Update;
use crate::{Catalog, CatalogError, Identity, IdentityRecord};
use ringfort_ring::id::{ClusterId, Era};
use ringfort_types::extensions::{Extension, Extensions};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Followed by the account's name. A paired site copies these registers.
pub(crate) const PREFIX: &str = "directory/";
/// The register of the job that checks. Each site has its own.
pub const DIRECTORY_JOB_REGISTER: &str = "directory-job";
/// It is never exported, so it is no difference between two sites.
const OWN_CHECK: Extension<OwnCheck> = Extension::new(ExtensionTag::optional(1));

/// The last check that the directory has answered to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryCheck {
    /// When it began, in milliseconds since 1970.
    pub began_ms: u64,
    /// How long people's keys work after that.
    pub keys_last_ms: u64,
    /// The people about whom the directory gave no complete answer, by their user's id. Each keeps the time at which their keys
    /// were going to pause, so one broken entry does not stop everybody.
    pub unchecked: BTreeMap<String, u64>,
    /// The cluster that stored the check, and its era.
    origin: (ClusterId, Era),
    /// What this site has found since, if it follows another. It is stored beside the other fields.
    #[serde(skip)]
    pub own: OwnCheck,
}

/// What a follower has found while its leader's check was late. It can only pause keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnCheck {
    /// When the last attempt began, in milliseconds since 1970.
    pub began_ms: u64,
    /// Whether the directory has answered that attempt to the end.
    pub is_complete: bool,
    /// The ids of the users about whom the directory no longer says what the leader has stored.
    pub paused: BTreeSet<String>,
}

#[cfg(test)]
ringfort_pins::pin!("catalog-directory-check", types: [DirectoryCheck, OwnCheck], extensions: [OWN_CHECK]);

impl DirectoryCheck {
    /// When the keys of the people whom it confirmed pause, unless another check follows.
    pub const fn until_ms(&self) -> u64 {
        self.began_ms.saturating_add(self.keys_last_ms)
    }
}

impl Person {
    /// When the keys of this person's user pause, in milliseconds since 1970. Returns 0 if the person is suspended, or waits for a
    /// check.
    pub fn keys_pause_ms(&self, user_id: &str, check: Option<&DirectoryCheck>) -> u64 {
        match (&self.provider, check) {
            _ if self.suspension.is_some() => 0,
            (Provider::OpenId(_), _) => self.signed_in_ms.saturating_add(self.keys_last_ms),
            (Provider::Ldap, None) => 0,
            (Provider::Ldap, Some(check)) if check.own.paused.contains(user_id) => 0,
            (Provider::Ldap, Some(check)) => {
                let own = check.unchecked.get(user_id).copied();
                own.unwrap_or_else(|| check.until_ms())
            }
        }
    }
}

impl Catalog {
    /// The last check of an account's people. Returns `None` if there was none since this cluster's last restore or recovery, which
    /// may have undone a suspension.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn directory_check(
        &self,
        account: &str,
    ) -> Result<Option<DirectoryCheck>, CatalogError> {
        let name = format!("{PREFIX}{account}");
        let found = self.registers.read::<Stored<DirectoryCheck>>(&name).await?;
        let origin = self.origin()?;
        let Some(mut check) = found.record.filter(|it| it.value.origin == origin) else {
            return Ok(None);
        };
        let own = read_extension(&check.extensions, OWN_CHECK, "its pauses");
        let own = own.map_err(|it| crate::error::corrupt(&name, it))?;
        check.value.own = own.unwrap_or_default();
        Ok(Some(check.value))
    }

    /// The last check as a paired site gets it: without its origin, so that it reads the same at both sites.
    pub(crate) async fn export_check(
        &self,
        account: &str,
    ) -> Result<Option<Vec<u8>>, CatalogError> {
        Ok(self.directory_check(account).await?.map(|mut value| {
            value.origin = (ClusterId::from_u128(0), Era(0));
            let extensions = Extensions::new();
            record::encode(&Stored { value, extensions })
        }))
    }

    /// Turns the paired site's check into one of this site. That site has not checked the users in the registers `differing` as
    /// they are here, so their keys get no more time.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn adopt_check(
        &self,
        sent: &mut IdentityRecord,
        differing: &[&str],
    ) -> Result<(), CatalogError> {
        let decoded = record::decode::<Stored<DirectoryCheck>>(&sent.bytes);
        let mut check = decoded.map_err(|it| crate::error::corrupt(PREFIX, it))?;
        check.value.origin = self.origin()?;
        let last = self.directory_check(&sent.account).await?;
        for register in differing {
            if let Some(user) = self.registers.read::<Identity>(register).await?.record
                && let Some(person) = user.person()?.filter(|it| it.provider == Provider::Ldap)
            {
                let pause_ms = person.keys_pause_ms(&user.id, last.as_ref());
                check.value.unchecked.insert(user.id, pause_ms);
            }
        }
        // A check that began before this site's own does not end its pauses.
        let later = check.value.began_ms..=self.coordinator.environment().now_ms();
        let own = last.map(|it| it.own);
        let own = own.filter(|it| later.contains(&it.began_ms));
        check.extensions.set(OWN_CHECK, own.as_ref());
        sent.bytes = record::encode(&check);
        Ok(())
    }

    /// The account whose people were checked last, if any were.
    ///
    /// # Errors
    /// If the registers could not be read.
    #[boxed]
    pub async fn checked_account(&self) -> Result<Option<String>, CatalogError> {
        let mut checked = Vec::new();
        for account in self.registers.names_below(PREFIX).await? {
            let check = self.directory_check(&account).await?;
            checked.push((check.map(|it| it.began_ms), account));
        }
        Ok(checked.into_iter().max().map(|(_, account)| account))
    }

    /// Starts the record of a check. Call this before reading any person.
    ///
    /// # Errors
    /// If the cluster has not formed.
    pub fn begin_directory_check(&self, keys_last_ms: u64) -> Result<DirectoryCheck, CatalogError> {
        Ok(DirectoryCheck {
            began_ms: self.coordinator.environment().now_ms(),
            keys_last_ms,
            unchecked: BTreeMap::new(),
            origin: self.origin()?,
            own: OwnCheck::default(),
        })
    }

    /// Stores a check whose findings have all been stored.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn finish_directory_check(
        &self,
        account: &str,
        check: &DirectoryCheck,
    ) -> Result<(), CatalogError> {
        let set = |_: Option<Stored<DirectoryCheck>>| {
            let (value, extensions) = (check.clone(), Extensions::new());
            Ok(Update::Set(Stored { value, extensions }, ()))
        };
        let name = format!("{PREFIX}{account}");
        self.registers.update(&name, set).await
    }

    /// Stores a follower's own check beside its leader's. The caller finally calls [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn store_own_check(&self, account: &str, own: &OwnCheck) -> Result<(), CatalogError> {
        let set = |found: Option<Stored<DirectoryCheck>>| {
            let mut check = found.ok_or(CatalogError::Busy)?;
            check.extensions.set(OWN_CHECK, Some(own));
            Ok(Update::Set(check, ()))
        };
        let name = format!("{PREFIX}{account}");
        self.registers.update(&name, set).await
    }

    fn origin(&self) -> Result<(ClusterId, Era), CatalogError> {
        let layout = self.coordinator.layout().ok_or(CatalogError::Busy)?;
        Ok((layout.cluster, layout.era))
    }
}
