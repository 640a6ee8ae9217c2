//! The pages of a metadata backup, and the messages that load it.

use crate::client::{AdminClient, AdminError, REMOTE_TIMEOUT};
use crate::endpoint::Endpoint as _;
use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Exports the layout.
    pub GetBackupLayout: GET "/admin/v1/backup/layout",
        response: SavedLayout;

    /// Exports a page of buckets, users and keys, secrets included.
    pub PostBackupRegisters: POST "/admin/v1/backup/registers",
        body: PageRequest, response: RegisterPage;

    /// Exports a page of a bucket's object metadata.
    pub PostBackupObjects(name): POST "/admin/v1/backup/objects/{name}",
        body: PageRequest, response: ObjectPage;

    /// Loads buckets, users and keys.
    pub PostBackupLoad: POST "/admin/v1/backup/restore",
        body: RestoreRequest, response: Restored;

    /// Loads versions whose bodies are in tiers.
    pub PostTieredLoad: POST "/admin/v1/backup/restore-tiered",
        body: RestoreTiered, response: RestoredTiered, timeout: REMOTE_TIMEOUT;
}

/// Registers travel in batches, both ways, because a cluster has any number of them. A batch ends with the register that takes it
/// past this size.
const BATCH_BYTES: usize = 16 << 20;
/// Keeps the loading of a batch within the time for one request.
const BATCH_REGISTERS_MAX: usize = 2_000;

/// How many of these registers make the first batch.
pub fn first_batch_len(registers: &[SavedRegister]) -> usize {
    let mut bytes = 0;
    let fitting = registers.iter().take_while(|it| {
        let has_room = bytes < BATCH_BYTES;
        bytes += it.name.len() + it.ballot.len() + it.record.len();
        has_room
    });
    fitting.take(BATCH_REGISTERS_MAX).count()
}

/// The layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SavedLayout {
    /// The cluster's id.
    pub cluster_id: String,
    /// The release of the process that answers.
    pub release: String,
    /// Its clock, milliseconds since 1970.
    pub at_ms: u64,
    /// The layout's era.
    pub era: u32,
    /// Its version.
    pub version: u64,
    /// The layout, as hexadecimal of its postcard form.
    pub layout: String,
}

/// Where a page continues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PageRequest {
    /// Behind this name; `None`: at the beginning.
    #[serde(default)]
    pub after: Option<String>,
}

/// A register of the system bucket. It may hold a secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, derive_more::Debug)]
// Without the value: a log is no place for it.
#[debug("SavedRegister({name})")]
pub struct SavedRegister {
    /// Its name.
    pub name: String,
    /// The ballot that wrote it.
    pub ballot: String,
    /// Its value, hexadecimal.
    pub record: String,
}

/// Registers, by rising name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegisterPage {
    /// They.
    pub registers: Vec<SavedRegister>,
    /// Where the next page starts; `None`: this was the last.
    pub next: Option<String>,
}

/// An object's key and value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SavedObject {
    /// Its key.
    pub key: String,
    /// The ballot at which its value is chosen.
    pub ballot: String,
    /// Its value (KeyState), hexadecimal.
    pub state: String,
}

/// Objects, by rising key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObjectPage {
    /// They.
    pub objects: Vec<SavedObject>,
    /// Where the next page starts; `None`: this was the last.
    pub next: Option<String>,
}

/// Buckets and access keys to bring back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreRequest {
    /// Their registers.
    pub registers: Vec<SavedRegister>,
}

/// What was loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restored {
    /// Buckets that were made.
    pub buckets_made: u64,
    /// Buckets that their account has already.
    pub buckets_there: u64,
    /// Access keys that were made.
    pub keys_made: u64,
    /// Access keys that were there already, the same.
    pub keys_there: u64,
    /// What could not be loaded, and why.
    pub problems: Vec<String>,
}

impl Restored {
    /// Adds the outcome of another request.
    fn add(&mut self, more: Self) {
        self.buckets_made += more.buckets_made;
        self.buckets_there += more.buckets_there;
        self.keys_made += more.keys_made;
        self.keys_there += more.keys_there;
        self.problems.extend(more.problems);
    }
}

/// Versions of one bucket to bring back.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreTiered {
    /// The bucket, which must have been loaded.
    pub bucket: String,
    /// The account that it must belong to.
    pub owner: String,
    /// Each key at most once.
    pub keys: Vec<SavedHistory>,
}

/// Some versions of a key.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedHistory {
    /// The key.
    pub key: String,
    /// Their values (KeyState), hexadecimal, oldest first. They may hold data keys.
    pub states: Vec<String>,
}

/// What became of versions whose bodies are in tiers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoredTiered {
    /// The versions that were loaded.
    pub versions_made: u64,
    /// The versions that were there already.
    pub versions_skipped: u64,
    /// The versions that were left out, because their key has a newer version.
    pub versions_superseded: u64,
    /// The versions whose bodies have left their tier since the backup.
    pub versions_missing: u64,
    /// Of those that were loaded or there already, the ones whose KMS key is missing.
    #[serde(default)]
    pub versions_without_key: u64,
    /// What could not be loaded, and why.
    pub problems: Vec<String>,
}

impl RestoredTiered {
    /// Adds the outcome of another request.
    pub fn add(&mut self, more: Self) {
        self.versions_made += more.versions_made;
        self.versions_skipped += more.versions_skipped;
        self.versions_superseded += more.versions_superseded;
        self.versions_missing += more.versions_missing;
        self.versions_without_key += more.versions_without_key;
        self.problems.extend(more.problems);
    }
}

impl AdminClient {
    /// Loads buckets and access keys from a backup, batch by batch. Safe to repeat.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn load_backup(&self, mut left: &[SavedRegister]) -> Result<Restored, AdminError> {
        let mut total = Restored::default();
        loop {
            let (batch, rest) = left.split_at(first_batch_len(left));
            let body = RestoreRequest {
                registers: batch.to_vec(),
            };
            // Each record takes a few rounds of its own.
            let timeout = PostBackupLoad::TIMEOUT + Duration::from_secs(batch.len() as u64);
            total.add(self.call_within(timeout, PostBackupLoad { body }).await?);
            if rest.is_empty() {
                return Ok(total);
            }
            left = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_by_count_or_by_size_and_is_never_empty() {
        let register = |bytes| SavedRegister {
            name: String::new(),
            ballot: String::new(),
            record: "0".repeat(bytes),
        };
        for (count, bytes, expected) in [
            (0, 1, 0),
            (3, 1, 3),
            (5_000, 1, BATCH_REGISTERS_MAX),
            (5, BATCH_BYTES / 4, 4),
            (2, BATCH_BYTES + 1, 1),
        ] {
            assert_eq!(first_batch_len(&vec![register(bytes); count]), expected);
        }
    }
}
