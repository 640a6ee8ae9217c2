//! Stores damage records in the ledger, a part of the cluster's catalog that can be written even when disks are full. A record
//! stays in this process's memory if the ledger has no quorum.

use super::DamageLog;
use super::record::{DamageRecord, OPEN};
use ringfort_catalog::CatalogError;
use ringfort_coordinator::WriteError;
use ringfort_wire::task::boxed;
use std::ops::Bound;
use std::sync::atomic::Ordering;

/// The most damage records that a process keeps in memory while it cannot store them. They take at most 20 MB.
const UNSAVED_MAX: usize = 10_000;
/// The most damage records that a process writes while disks are full. Such writes use the free space that disks hold in reserve,
/// which deletions need too.
const IN_RESERVE_MAX: usize = 1_000;

impl DamageLog {
    #[boxed]
    pub(super) async fn get(&self, name: &str) -> Result<Option<DamageRecord>, CatalogError> {
        let unsaved = self.local().unsaved.lock().get(name).cloned();
        if unsaved.is_some() {
            return Ok(unsaved);
        }
        let register = self.objects.catalog.ledger_register(name.to_owned());
        Ok(register.await?.value().cloned())
    }

    /// Stores a record. If that fails, the record stays in this process's memory and is stored later.
    #[boxed]
    pub(super) async fn put(&self, name: &str, record: &DamageRecord) -> Result<(), CatalogError> {
        {
            let mut unsaved = self.local().unsaved.lock();
            if unsaved.len() < UNSAVED_MAX || unsaved.contains_key(name) {
                unsaved.insert(name.to_owned(), record.clone());
            }
        }
        self.write(name, record).await?;
        self.local().unsaved.lock().remove(name);
        Ok(())
    }

    async fn write(&self, name: &str, record: &DamageRecord) -> Result<(), CatalogError> {
        for _ in 0..crate::ATTEMPTS_MAX {
            if self.try_write(name, record).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    /// Makes one attempt to store a record. Returns `false` if a concurrent check of the same version wrote first.
    async fn try_write(&self, name: &str, record: &DamageRecord) -> Result<bool, CatalogError> {
        let register = self.objects.catalog.ledger_register(name.to_owned());
        let mut register = register.await?;
        if register.value() == Some(record) {
            return Ok(true);
        }
        if register.value().is_none() && name.starts_with(OPEN) {
            let in_reserve = &self.local().in_reserve;
            match register.set_outside_reserve(record.clone()).await {
                Err(CatalogError::Write(WriteError::Full))
                    if in_reserve.fetch_add(1, Ordering::Relaxed) < IN_RESERVE_MAX => {}
                written => return written,
            }
        }
        register.set(record.clone()).await
    }

    #[boxed]
    pub(super) async fn remove(&self, name: &str) -> Result<(), CatalogError> {
        self.local().unsaved.lock().remove(name);
        let catalog = &self.objects.catalog;
        for _ in 0..crate::ATTEMPTS_MAX {
            let register = catalog.ledger_register::<DamageRecord>(name.to_owned());
            let register = register.await?;
            if register.value().is_none() || register.remove().await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    /// Returns the next names of damage records that start with `prefix`, in byte order, and whether more follow.
    #[boxed]
    pub(super) async fn names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        // List the records in memory before the stored ones. A record leaves memory only after it is stored, so this order misses
        // no record.
        let mut unsaved = self.unsaved_names(prefix, after, limit + 1);
        let (mut names, has_more) = self
            .objects
            .catalog
            .ledger_names(prefix, after, limit)
            .await?;
        unsaved.retain(|name| !has_more || names.last().is_some_and(|last| name < last));
        names.append(&mut unsaved);
        names.sort_unstable();
        names.dedup();
        let has_more = has_more || names.len() > limit;
        names.truncate(limit);
        Ok((names, has_more))
    }

    pub(super) fn unsaved_names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<String> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let unsaved = self.local().unsaved.lock();
        let names = unsaved.range::<str, _>((from, Bound::Unbounded));
        let names = names.map(|(name, _)| name.clone());
        let names = names.take_while(|name| name.starts_with(prefix));
        names.take(limit).collect()
    }
}
