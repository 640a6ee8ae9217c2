//! Sends the cluster those versions of a backup whose bodies are in tiers.

use super::file::{self, Object, Section};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use ringfort_admin_api::backup::{PostTieredLoad, RestoreTiered, RestoredTiered, SavedHistory};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_catalog::BackupEntry;
use ringfort_kms::SecretKey;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::KeyState;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tokio::sync::mpsc;

const BATCH_VERSIONS: usize = 200;

/// Loads them from a file that has been verified. Only one key's versions are in memory at a time.
pub(super) async fn load(
    client: &AdminClient,
    path: PathBuf,
    key: Option<SecretKey>,
) -> Result<RestoredTiered, Failure> {
    let (sender, mut batches) = mpsc::channel(1);
    let reader = ringfort_wire::blocking::spawn_blocking(move || {
        let mut batcher = Batcher::new(|batch| {
            let sent = sender.blocking_send(batch);
            sent.map_err(|_| Failure::failed("the restore has ended"))
        });
        let read = file::read(&path, key.as_ref(), |section| batcher.take(section));
        read.and_then(|()| batcher.end_bucket())
            .map_err(|failure| failure.message)
    });
    let (mut total, mut refused) = (RestoredTiered::default(), None);
    while let Some(batch) = batches.recv().await {
        if refused.as_ref() == Some(&batch.bucket) {
            continue;
        }
        let send = || async {
            let body = batch.clone();
            match client.call(PostTieredLoad { body }).await {
                Err(AdminError::Refused {
                    status: 400 | 404,
                    problem,
                }) => Ok(Err(problem.message)),
                sent => sent.map(Ok),
            }
        };
        match retry_outages(send).await? {
            Ok(restored) => total.add(restored),
            Err(why) => {
                total
                    .problems
                    .push(format!("the objects of {}: {why}", batch.bucket));
                refused = Some(batch.bucket);
            }
        }
    }
    reader
        .await
        .map_err(Failure::failed)?
        .map_err(Failure::failed)?;
    let advice = advice(&total);
    total.problems.extend(advice);
    Ok(total)
}

/// What to do about the versions that were left out. The cluster has named each.
fn advice(total: &RestoredTiered) -> Vec<String> {
    let mut advice = Vec::new();
    if total.versions_superseded > 0 {
        advice.push(format!(
            "versions whose keys have been written since: {}. Keep their bodies, and restore the backup into another cluster to read them",
            total.versions_superseded
        ));
    }
    if total.versions_without_key > 0 {
        advice.push(format!(
            "versions whose KMS keys are missing: {}. Run `ringfort kms import` with a later export, or bring the keys back to their file or Vault",
            total.versions_without_key
        ));
    }
    if total.versions_missing > 0 {
        advice.push(format!(
            "versions whose bodies are gone: {}. They were deleted, encrypted or moved after this backup: try a later one",
            total.versions_missing
        ));
        if total.versions_made + total.versions_skipped == 0 {
            let why = "no body was found: check with `ringfort tier list` that the tiers lead to the right store";
            advice.push(why.to_owned());
        }
    }
    advice
}

/// Turns the sections of a file, in which the versions of a key are adjacent, into requests.
struct Batcher<F> {
    send: F,
    owners: BTreeMap<String, String>,
    batch: RestoreTiered,
    batch_versions: usize,
    key: String,
    versions: Vec<KeyState>,
}

impl<F: FnMut(RestoreTiered) -> Result<(), Failure>> Batcher<F> {
    fn new(send: F) -> Self {
        Self {
            send,
            owners: BTreeMap::new(),
            batch: RestoreTiered::default(),
            batch_versions: 0,
            key: String::new(),
            versions: Vec::new(),
        }
    }

    fn take(&mut self, section: Section) -> Result<(), Failure> {
        match section {
            Section::Register(register) => {
                if let Ok(BackupEntry::Bucket(it)) =
                    BackupEntry::read(&register.name, &register.record)
                {
                    self.owners.insert(it.name.as_str().to_owned(), it.owner);
                }
            }
            Section::Bucket(head) => {
                self.end_bucket()?;
                self.batch.owner = self.owners.remove(&head.name).unwrap_or_default();
                self.batch.bucket = head.name;
            }
            Section::Objects(objects) => objects.iter().try_for_each(|it| self.add(it))?,
            Section::About(_) | Section::Layout(_) => {}
        }
        Ok(())
    }

    fn add(&mut self, object: &Object) -> Result<(), Failure> {
        let parsed = ObjectKey::parse_row(&object.key).zip(KeyState::decode(&object.state).ok());
        let malformed = || Failure::failed(format!("{:?} is malformed", object.key));
        let (row, state) = parsed.ok_or_else(malformed)?;
        let key = row.without_version();
        if key.as_str() != self.key {
            self.end_key()?;
            self.key = key.into();
        }
        self.versions.push(state);
        Ok(())
    }

    /// Of a key with a tiered version, also keeps the delete markers and the newest version. If that is lost, the cluster puts a
    /// delete marker in its place, so that no older version passes for the current one.
    fn end_key(&mut self) -> Result<(), Failure> {
        let mut versions = std::mem::take(&mut self.versions);
        if !versions.iter().any(is_tiered) {
            return Ok(());
        }
        let position = |state: &KeyState| state.versions().newest.map(|it| it.id);
        versions.sort_by_cached_key(position);
        versions.dedup_by_key(|state| position(state));
        let newest = versions.pop();
        versions.retain(|state| is_tiered(state) || state.is_marked());
        versions.extend(newest);
        // A full piece ends its batch, so no batch has two pieces of a key.
        for piece in versions.chunks(BATCH_VERSIONS) {
            self.batch.keys.push(SavedHistory {
                key: self.key.clone(),
                states: piece.iter().map(|it| hex::encode(it.encode())).collect(),
            });
            self.batch_versions += piece.len();
            if self.batch_versions >= BATCH_VERSIONS {
                self.end_batch()?;
            }
        }
        Ok(())
    }

    fn end_batch(&mut self) -> Result<(), Failure> {
        let keys = std::mem::take(&mut self.batch.keys);
        self.batch_versions = 0;
        if keys.is_empty() {
            return Ok(());
        }
        (self.send)(RestoreTiered {
            keys,
            ..self.batch.clone()
        })
    }

    fn end_bucket(&mut self) -> Result<(), Failure> {
        self.end_key()?;
        self.end_batch()
    }
}

pub(super) fn is_tiered(state: &KeyState) -> bool {
    state.head.as_ref().is_some_and(|it| it.tiered().is_some())
}
