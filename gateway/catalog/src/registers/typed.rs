//! Registers with a type. This layer is compiled once for each record, so it only encodes and decodes.

use super::{ATTEMPTS_MAX, Registers};
use crate::error::CatalogError;
use crate::error::corrupt;
use crate::record::{self, Record, Stored, StoredValue};
use bytes::Bytes;
use ringfort_jobs::Interrupted;
use ringfort_ring::ballot::Ballot;
use ringfort_types::extensions::Extension;
use serde::de::DeserializeOwned;
use std::future::ready;

/// A register, as this process last read or wrote it.
///
/// Every write is a compare-and-set. It returns `false`, and writes nothing, if somebody else has changed the register since.
pub struct Register<T> {
    registers: Registers,
    name: String,
    /// The ballot that wrote the record.
    pub(crate) version: Option<Ballot>,
    /// When it was written, in milliseconds since 1970. Outside the system bucket, the replicas' clocks vouch for it.
    pub(crate) written_ms: u64,
    /// What it holds.
    pub record: Option<T>,
}

/// What [`Registers::update`] does with a register, and what it then returns.
pub enum Update<T, R> {
    Keep(R),
    /// Also if the record is the same, so a holder of the old version loses it.
    Set(T, R),
    Remove(R),
}

impl Registers {
    /// A register that is assumed to be empty, without a read.
    pub(crate) fn vacant<T>(&self, name: &str) -> Register<T> {
        Register {
            registers: self.clone(),
            name: name.to_owned(),
            version: None,
            written_ms: 0,
            record: None,
        }
    }

    /// A linearizable read.
    pub async fn read<T: Record>(&self, name: &str) -> Result<Register<T>, CatalogError> {
        let Some((head, body)) = self.read_head(name, true).await? else {
            return Ok(self.vacant(name));
        };
        Ok(Register {
            version: Some(head.version),
            written_ms: head.modified_ms,
            record: Some(decode(name, &body)?),
            ..self.vacant(name)
        })
    }

    /// Changes a register atomically. `decide` gets its record, and is called again whenever another writer was faster.
    pub async fn update<T: Record, R, E: From<CatalogError>>(
        &self,
        name: &str,
        decide: impl Fn(Option<T>) -> Result<Update<T, R>, E>,
    ) -> Result<R, E> {
        self.update_async(name, move |found| ready(decide(found)))
            .await
    }

    /// Like `update`, for a decision that has to wait for something.
    pub(crate) async fn update_async<T, R, E, F>(
        &self,
        name: &str,
        decide: impl Fn(Option<T>) -> F,
    ) -> Result<R, E>
    where
        T: Record,
        E: From<CatalogError>,
        F: Future<Output = Result<Update<T, R>, E>>,
    {
        for attempt in 0..ATTEMPTS_MAX {
            let mut found = self.read::<T>(name).await?;
            let (next, result) = match decide(found.record.take()).await? {
                Update::Keep(result) => return Ok(result),
                Update::Set(record, result) => (Some(record), result),
                Update::Remove(result) => (None, result),
            };
            if found.swap(next.as_ref()).await? {
                return Ok(result);
            }
            self.back_off(attempt).await;
        }
        Err(CatalogError::Busy.into())
    }
}

pub(crate) fn decode<T: Record>(name: &str, body: &[u8]) -> Result<T, CatalogError> {
    record::decode(body).map_err(|source| corrupt(name, source))
}

impl<T: Record> Register<T> {
    /// Writes a record or a tombstone. The next write needs a new read.
    pub async fn swap(&self, new: Option<&T>) -> Result<bool, CatalogError> {
        let body = new.map(|record| Bytes::from(record::encode(record)));
        let written = self.registers.write(&self.name, self.version, body).await?;
        Ok(written.is_some())
    }

    /// Removes the record.
    pub async fn remove(self) -> Result<bool, CatalogError> {
        self.swap(None).await
    }

    /// Writes a record, and stays ready for the next write.
    pub async fn replace(&mut self, new: T) -> Result<bool, CatalogError> {
        self.replace_in(self.registers.clone(), new).await
    }

    /// Like `replace`, but for a job: if another writer has changed the register, the job ends with `Superseded`.
    pub async fn save(&mut self, new: T) -> Result<(), Interrupted> {
        let is_saved = self.replace(new).await?;
        is_saved.then_some(()).ok_or(Interrupted::Superseded)
    }

    async fn replace_in(&mut self, registers: Registers, new: T) -> Result<bool, CatalogError> {
        let body = Bytes::from(record::encode(&new));
        let written = registers.write(&self.name, self.version, Some(body));
        let Some((version, written_ms)) = written.await? else {
            return Ok(false);
        };
        (self.version, self.written_ms, self.record) = (Some(version), written_ms, Some(new));
        Ok(true)
    }
}

impl<T: StoredValue> Register<Stored<T>> {
    /// Its value, if it has one.
    pub fn value(&self) -> Option<&T> {
        self.record.as_ref().map(|stored| &stored.value)
    }

    /// An extension beside its value. One that cannot be decoded counts as absent.
    pub fn extension<E: DeserializeOwned>(&self, key: Extension<E>) -> Option<E> {
        self.record.as_ref()?.extensions.get(key).ok()?
    }

    /// The record that has another value and the same extensions.
    pub fn with_value(&self, value: T) -> Stored<T> {
        let before = self.record.as_ref();
        let extensions = before.map(|it| it.extensions.clone()).unwrap_or_default();
        Stored { value, extensions }
    }

    /// Replaces the value.
    pub async fn set(&mut self, value: T) -> Result<bool, CatalogError> {
        self.replace(self.with_value(value)).await
    }

    /// Like `set`, but fails with `Full` rather than use the reserve of full disks.
    pub async fn set_outside_reserve(&mut self, value: T) -> Result<bool, CatalogError> {
        let registers = self.registers.outside_reserve();
        self.replace_in(registers, self.with_value(value)).await
    }
}
