//! Reaches one tier's store, and keeps a store that hangs from occupying the gateway's requests.
//!
//! ```text
//! PREFIX CLUSTER / TIER / ERA / first two digits of ID / ID . SEGMENT
//!                                                        ID . list
//! ```

use super::{TierDefinition, TierError, Tiers};
use crate::metrics;
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use ringfort_catalog::{CatalogError, Destination};
use ringfort_coordinator::ReadError;
use ringfort_remote::{ObjectBody, ObjectRef, Payload, RemoteError, RemoteStore};
use ringfort_ring::id::{ClusterId, Era};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_s3::storage_class::STORAGE_CLASS;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::BodyList;
use ringfort_types::tier::RemoteName;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// For the first bytes of a read.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// For later bytes. It leaves time to resume a stalled download.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// So many reads wait for the whole timeout. Further ones wait only while the store answers others.
const PATIENT_READS: usize = 16;
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// One revision of a tier's definition, ready for use.
pub(crate) struct TierClient {
    pub(super) destination: Destination,
    pub(super) definition: TierDefinition,
    store: RemoteStore,
    patient_reads: Semaphore,
    health: Mutex<Health>,
    /// The long lists that were read last, oldest first.
    pub(super) lists: Mutex<VecDeque<(UploadId, Arc<BodyList>)>>,
}

#[derive(Default)]
struct Health {
    answered: Option<Instant>,
    /// Set until the store answers again.
    error: Option<String>,
}

/// One of the objects that hold a body.
#[derive(Clone, Copy)]
pub(super) enum Piece {
    Segment(usize),
    List,
}

impl Tiers {
    /// The tier of a storage class, by a linearizable read.
    pub(super) async fn client(&self, name: &str) -> Result<Option<Arc<TierClient>>, CatalogError> {
        if !TRANSITION_CLASSES.contains(&name) {
            return Ok(None);
        }
        let Some(found) = self.definitions().get(name).boxed().await? else {
            self.shared.clients.lock().remove(name);
            return Ok(None);
        };
        let cached = self.cached_client(name);
        if let Some(cached) = cached.filter(|it| it.destination.revision == found.revision) {
            return Ok(Some(cached));
        }
        let Some((found, definition)) = self.definitions().open(name).boxed().await? else {
            return Ok(None);
        };
        let client = self.new_client(found, definition);
        let client = Arc::new(client.map_err(|why| CatalogError::Invalid(why.to_string()))?);
        let mut clients = self.shared.clients.lock();
        clients.insert(name.to_owned(), Arc::clone(&client));
        Ok(Some(client))
    }

    /// The tier that takes an account's bodies of this class, if any does.
    pub(crate) async fn accepting(
        &self,
        class: &str,
        account: &str,
    ) -> Result<Option<Arc<TierClient>>, CatalogError> {
        let found = self.client(class).await?;
        Ok(found.filter(|it| !it.definition.is_draining && it.destination.offer.includes(account)))
    }

    /// Whether a tier exists, and is neither being brought home nor removed.
    pub(crate) async fn is_open(&self, name: &str) -> Result<bool, CatalogError> {
        let found = self.client(name).await?;
        Ok(found.is_some_and(|it| !it.definition.is_draining))
    }

    /// A tier to read from. Any definition will do for that, because every byte is verified.
    pub(crate) async fn readable(&self, name: &str) -> Result<Arc<TierClient>, ReadError> {
        let unavailable =
            |why: String| ReadError::TierUnavailable(format!("the tier {name} {why}"));
        match self.client(name).await {
            Ok(Some(client)) => Ok(client),
            Ok(None) => Err(unavailable(
                "is not defined: add it again, or restore it from a backup".to_owned(),
            )),
            Err(error) => self
                .cached_client(name)
                .ok_or_else(|| unavailable(format!("cannot be looked up: {error}"))),
        }
    }

    pub(super) fn cached_client(&self, name: &str) -> Option<Arc<TierClient>> {
        self.shared.clients.lock().get(name).cloned()
    }

    pub(super) fn new_client(
        &self,
        destination: Destination,
        definition: TierDefinition,
    ) -> Result<TierClient, TierError> {
        Ok(TierClient {
            store: self.connect(&definition)?,
            destination,
            definition,
            patient_reads: Semaphore::new(PATIENT_READS),
            health: Mutex::default(),
            lists: Mutex::default(),
        })
    }
}

impl TierClient {
    pub(crate) fn name(&self) -> &str {
        &self.destination.name
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.health.lock().error.clone()
    }

    /// Holds everything that a cluster has written to this tier in one era, and nothing else.
    pub(super) fn folder(&self, (cluster, era): (ClusterId, Era)) -> String {
        let (prefix, tier) = (&self.definition.prefix, self.name());
        format!("{prefix}{cluster}/{tier}/{}/", era.0)
    }

    pub(super) fn key_of(&self, name: RemoteName, piece: Piece) -> String {
        let (folder, id) = (self.folder((name.cluster, name.era)), name.id);
        let [first, ..] = id.0;
        match piece {
            Piece::Segment(number) => format!("{folder}{first:02x}/{id}.{number}"),
            Piece::List => format!("{folder}{first:02x}/{id}.list"),
        }
    }

    /// Begins to read a range, and waits for its first bytes.
    pub(super) async fn get(
        self: &Arc<Self>,
        key: String,
        range: Range<u64>,
    ) -> Result<Download, ReadError> {
        let patience = self.patient_reads.try_acquire().ok();
        if let Some(why) = self.last_error().filter(|_| patience.is_none()) {
            return Err(ReadError::TierUnavailable(why));
        }
        let mut opening = async {
            let mut body = self.store.get_range(self.object(&key), range).await?;
            let first = body.try_next().await?;
            Ok::<_, RemoteError>((body, first.unwrap_or_default()))
        }
        .boxed();
        let began = Instant::now();
        let opened = loop {
            if let Ok(opened) = timeout(SILENCE_MAX, &mut opening).await {
                break opened;
            }
            let answered = self.health.lock().answered;
            let is_silent = answered.is_none_or(|at| at.elapsed() >= SILENCE_MAX);
            if began.elapsed() >= ANSWER_TIMEOUT || (is_silent && patience.is_none()) {
                break Err(no_answer());
            }
        };
        drop(opening);
        let (body, received) = self.note(&key, opened)?;
        Ok(Download {
            client: Arc::clone(self),
            key,
            body,
            received,
        })
    }

    /// Tried once.
    pub(super) async fn put(&self, key: &str, payload: Payload) -> Result<(), RemoteError> {
        let mut headers = HeaderMap::new();
        if let Some(class) = &self.definition.storage_class {
            let invalid = |_| RemoteError::Config("its storage class is not valid".to_owned());
            headers.insert(
                STORAGE_CLASS,
                HeaderValue::from_str(class).map_err(invalid)?,
            );
        }
        let length = payload.length;
        let stored = self.store.put_object(self.object(key), &headers, payload);
        stored.boxed().await?;
        metrics::tier_transferred(self.name(), "sent", length);
        Ok(())
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), ReadError> {
        match self.store.delete_object(self.object(key)).boxed().await {
            Err(error) if is_missing(&error) => Ok(()),
            outcome => self.note(key, outcome),
        }
    }

    /// Fails quickly if the last call has failed, and the store still does not answer.
    pub(super) async fn check_answers(&self) -> Result<(), ReadError> {
        if self.last_error().is_none() {
            return Ok(());
        }
        let nothing = self.folder(Default::default());
        let listed = self.store.list_keys(&self.definition.bucket, &nothing, "");
        let listed = timeout(ANSWER_TIMEOUT, listed.boxed()).await;
        let listed = listed.unwrap_or_else(|_| Err(no_answer()));
        self.note(&nothing, listed).map(drop)
    }

    /// The next keys in a folder, and whether more follow.
    pub(super) async fn list(
        &self,
        folder: &str,
        after: &str,
    ) -> Result<(Vec<String>, bool), ReadError> {
        let listed = self.store.list_keys(&self.definition.bucket, folder, after);
        self.note(folder, listed.boxed().await)
    }

    /// Records how a call about `key` has ended.
    pub(super) fn note<T>(
        &self,
        key: &str,
        outcome: Result<T, RemoteError>,
    ) -> Result<T, ReadError> {
        let tier = self.name();
        let error = match outcome {
            Ok(value) => {
                *self.health.lock() = Health {
                    answered: Some(Instant::now()),
                    error: None,
                };
                return Ok(value);
            }
            Err(error) => error,
        };
        if is_missing(&error) {
            return Err(self.damaged(key, "is missing"));
        }
        if matches!(error, RemoteError::Refused { status: 416, .. }) {
            return Err(self.damaged(key, "is too short"));
        }
        metrics::tier_failed(tier);
        let why = format!("the tier {tier}: {error}");
        self.health.lock().error = Some(why.clone());
        Err(ReadError::TierUnavailable(why))
    }

    pub(super) fn damaged(&self, key: &str, how: &str) -> ReadError {
        metrics::tier_failed(self.name());
        ReadError::Corrupt(format!(
            "the object {key} in the tier {} {how}",
            self.name()
        ))
    }

    fn object<'a>(&'a self, key: &'a str) -> ObjectRef<'a> {
        ObjectRef {
            bucket: &self.definition.bucket,
            key,
            version_id: None,
        }
    }
}

/// A range of one of the store's objects. Its bytes are not verified yet.
pub(super) struct Download {
    client: Arc<TierClient>,
    key: String,
    body: ObjectBody,
    received: Bytes,
}

impl Download {
    /// Exactly the next `len` bytes.
    pub(super) async fn take(&mut self, len: usize) -> Result<Bytes, ReadError> {
        let mut taken = BytesMut::with_capacity(len);
        loop {
            let usable = self.received.len().min(len - taken.len());
            taken.extend_from_slice(&self.received.split_to(usable));
            if taken.len() == len {
                metrics::tier_transferred(self.client.name(), "received", len as u64);
                return Ok(taken.freeze());
            }
            let next = timeout(STALL_TIMEOUT, self.body.try_next()).await;
            let next = next.unwrap_or_else(|_| Err(no_answer()));
            let next = self.client.note(&self.key, next)?;
            self.received = next.ok_or_else(|| self.client.damaged(&self.key, "is too short"))?;
        }
    }

    pub(super) fn damaged(&self) -> ReadError {
        self.client.damaged(&self.key, "is damaged")
    }
}

/// The id in a key that [`TierClient::key_of`] has made for this folder.
pub(super) fn id_in(folder: &str, key: &str) -> Option<UploadId> {
    let (digits, rest) = key.strip_prefix(folder)?.split_once('/')?;
    let (id, piece) = rest.split_once('.')?;
    let is_piece = piece == "list" || piece.parse::<usize>().is_ok();
    UploadId::parse(id).filter(|_| is_piece && id.get(..2) == Some(digits))
}

/// A missing bucket or a proxy's 404 says nothing about an object.
fn is_missing(error: &RemoteError) -> bool {
    matches!(error, RemoteError::Refused { status: 404, code, .. } if code == "NoSuchKey")
}

fn no_answer() -> RemoteError {
    RemoteError::Unavailable("it does not answer in time".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_of_the_folders_own_form_have_an_id() {
        let id = UploadId([0xab; 16]);
        let found = |key: String| id_in("f/0/", &key);
        assert_eq!(found(format!("f/0/ab/{id}.12")), Some(id));
        assert_eq!(found(format!("f/0/ab/{id}.list")), Some(id));
        assert_eq!(found(format!("f/1/ab/{id}.0")), None);
        assert_eq!(found(format!("f/0/cd/{id}.0")), None);
        assert_eq!(found(format!("f/0/ab/{id}.0.copy")), None);
        assert_eq!(found("f/0/ab/notes.0".to_owned()), None);
    }
}
