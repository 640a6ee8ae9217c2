//! The client for one tier's remote store. It keeps a hanging store from tying up all of the gateway's requests. Objects in the
//! store are named as follows:
//!
//! ```text
//! PREFIX CLUSTER / TIER / ERA / first two digits of ID / ID . SEGMENT
//!                                                        ID . list
//! ```

use super::{TierDefinition, TierStores};
use crate::metrics;
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use ringfort_catalog::{AllowedAccounts, CatalogError, DefinitionError, DefinitionHead};
use ringfort_coordinator::ReadError;
use ringfort_remote::{ObjectBody, ObjectRef, Payload, RemoteError, RemoteStore, Retention};
use ringfort_ring::id::{ClusterId, Era};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_s3::storage_class::STORAGE_CLASS;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::BodyList;
use ringfort_types::tier::RemoteName;
use ringfort_wire::cause::FailureCause::Tier;
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::{Timeline, Wait};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// The timeout for the first bytes of a read.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a download may stall once its first bytes have arrived. This leaves the S3 client time to notice the stall, and to
/// request the remaining bytes again.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How many concurrent reads may wait for the whole `ANSWER_TIMEOUT`. Further reads give up as soon as the store seems to hang.
const PATIENT_READS: usize = 16;
/// The minimum time that a remote store must be silent before it is assumed to hang. For a slow store, the threshold rises to
/// twice its recent latency.
const SILENCE_MIN: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long uploads to a remote store pause after the store warns that its lifecycle rules will delete a body.
const EXPIRY_PAUSE: Duration = Duration::from_secs(60);

/// A client for a tier's store, built from one revision of the tier's definition.
pub struct TierClient {
    name: String,
    /// The accounts that may store bodies in this tier.
    pub accounts: AllowedAccounts,
    /// The tier's location and settings.
    pub definition: TierDefinition,
    store: RemoteStore,
    patient_reads: Semaphore,
    health: Mutex<StoreHealth>,
    /// A cache of the chunk lists that were recently read from the store, oldest first.
    pub(super) lists: Mutex<VecDeque<(UploadId, Arc<BodyList>)>>,
}

#[derive(Default)]
struct StoreHealth {
    answered: Option<Instant>,
    /// The error of the last failed call, not counting missing or truncated objects. The next successful call clears it.
    error: Option<String>,
    /// How long the slowest of the recent reads has waited for its first bytes.
    latency: Duration,
    /// The remote store's last warning that its lifecycle rules will delete or archive one of our bodies. Holds the time of the
    /// warning, and the error message to show.
    expiry: Option<(Instant, String)>,
}

impl StoreHealth {
    /// Whether the store seems to hang. Only silence after `began`, the start of the waiting read, counts.
    fn is_silent(&self, began: Instant) -> bool {
        let since = self.answered.map_or(began, |at| at.max(began));
        since.elapsed() >= SILENCE_MIN.max(2 * self.latency)
    }

    fn note_latency(&mut self, latency: Duration) {
        self.latency = latency.max(self.latency * 7 / 8);
    }
}

/// One of the objects in the remote store that together hold a body.
#[derive(Clone, Copy)]
pub enum Piece {
    /// An object that holds a run of consecutive chunks. The number is the segment's index within the body.
    Segment(usize),
    /// An object that holds the body's chunk list. It exists only if the list is too long for the version's metadata.
    List,
}

impl TierStores {
    /// Returns the client for the tier with this storage class, if there is one. Looks up its definition by a linearizable read.
    #[boxed]
    pub async fn client(&self, name: &str) -> Result<Option<Arc<TierClient>>, CatalogError> {
        if !TRANSITION_CLASSES.contains(&name) {
            return Ok(None);
        }
        let connect = |head: DefinitionHead, tier| self.new_client(head.name, head.accounts, tier);
        let definitions = self.catalog.definitions();
        match self
            .shared
            .clients
            .current(definitions, name, None, connect)
            .await
        {
            Ok(client) => Ok(Some(client)),
            Err(DefinitionError::NotFound(..)) => Ok(None),
            Err(DefinitionError::Catalog(error)) => Err(error),
            Err(error) => Err(CatalogError::Invalid(error.to_string())),
        }
    }

    /// Returns the tier of this storage class, if it currently accepts new bodies from `account`.
    pub async fn accepting(
        &self,
        class: &str,
        account: &str,
    ) -> Result<Option<Arc<TierClient>>, CatalogError> {
        let found = self.client(class).await?;
        Ok(found.filter(|it| !it.definition.is_draining && it.accounts.includes(account)))
    }

    /// Whether the tier `name` exists and accepts new bodies, that is, it is not being emptied or removed.
    pub async fn is_open(&self, name: &str) -> Result<bool, CatalogError> {
        let found = self.client(name).await?;
        Ok(found.is_some_and(|it| !it.definition.is_draining))
    }

    /// Returns a client for reading from a tier. If the tier's current settings cannot be looked up, cached ones are good enough,
    /// because every byte that is read gets verified.
    #[boxed]
    pub async fn readable(&self, name: &str) -> Result<Arc<TierClient>, ReadError> {
        let unavailable = |why: String| ReadError::TierUnavailable(format!("{Tier} {name} {why}"));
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

    /// Returns the client that this process last used for a tier, without checking that its definition is current.
    pub fn cached_client(&self, name: &str) -> Option<Arc<TierClient>> {
        self.shared.clients.last_known(name)
    }

    /// Builds a client for a definition, which need not be in the catalog. Sends no request.
    pub fn new_client(
        &self,
        name: String,
        accounts: AllowedAccounts,
        definition: TierDefinition,
    ) -> Result<TierClient, DefinitionError> {
        Ok(TierClient {
            store: self.connect(&definition)?,
            name,
            accounts,
            definition,
            patient_reads: Semaphore::new(PATIENT_READS),
            health: Mutex::default(),
            lists: Mutex::default(),
        })
    }
}

impl TierClient {
    /// The tier's name, which is also its storage class.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns why the remote store was last found unavailable, or `None` if a call has succeeded since.
    pub fn last_error(&self) -> Option<String> {
        self.health.lock().error.clone()
    }

    /// Returns the key prefix under which `cluster` stores bodies in this tier. Nothing else is stored under that prefix.
    ///
    /// `era` is a counter that rises with each run of `unsafe-recover`, so a recovered cluster writes under a new prefix.
    pub fn folder(&self, cluster: ClusterId, era: Era) -> String {
        let prefix = &self.definition.prefix;
        let tier = self.name();
        format!("{prefix}{cluster}/{tier}/{}/", era.0)
    }

    /// Returns the object key under which the remote store holds one segment of a body, or its chunk list.
    pub fn key_of(&self, name: RemoteName, piece: Piece) -> String {
        let folder = self.folder(name.cluster, name.era);
        let id = name.id;
        let [first, ..] = id.0;
        match piece {
            Piece::Segment(number) => format!("{folder}{first:02x}/{id}.{number}"),
            Piece::List => format!("{folder}{first:02x}/{id}.list"),
        }
    }

    /// Begins to read a range, and waits for its first bytes.
    pub async fn get(
        self: &Arc<Self>,
        key: String,
        range: Range<u64>,
    ) -> Result<Download, ReadError> {
        let patience = self.patient_reads.try_acquire().ok();
        if let Some(why) = self.last_error().filter(|_| patience.is_none()) {
            return Err(ReadError::TierUnavailable(why));
        }

        let _wait = Timeline::current().map(|it| it.begin(Wait::Tier));
        let mut opening = async {
            let opened = self.store.get_range_and_expiry(self.object(&key), range);
            let (mut body, expiry) = opened.await?;
            let first = body.try_next().await?;
            Ok::<_, RemoteError>((body, first.unwrap_or_default(), expiry))
        }
        .boxed();

        let began = Instant::now();
        let opened = loop {
            if let Ok(opened) = timeout(LOOK_EVERY, &mut opening).await {
                break opened;
            }
            let is_silent = self.health.lock().is_silent(began);
            if began.elapsed() >= ANSWER_TIMEOUT || (is_silent && patience.is_none()) {
                break Err(no_answer());
            }
        };
        drop(opening);

        let (body, received, expiry) = self.note(&key, opened)?;
        self.health.lock().note_latency(began.elapsed());
        Ok(Download {
            client: Arc::clone(self),
            key,
            body,
            received,
            expiry,
        })
    }

    /// Uploads an object, without retrying. If the remote store reports that a lifecycle rule will delete the object, returns
    /// that expiry notice.
    #[boxed]
    pub async fn put(&self, key: &str, payload: Payload) -> Result<Option<String>, RemoteError> {
        let mut headers = HeaderMap::new();
        if let Some(class) = &self.definition.storage_class {
            let invalid = |_| RemoteError::Config("its storage class is not valid".to_owned());
            headers.insert(
                STORAGE_CLASS,
                HeaderValue::from_bytes(class.as_bytes()).map_err(invalid)?,
            );
        }
        let length = payload.length;
        let stored = self
            .store
            .put_object_and_expiry(self.object(key), &headers, payload);
        let (_, expiry) = stored.await?;
        metrics::tier_transferred(self.name(), "sent", length);
        Ok(expiry)
    }

    /// Deletes an object from the remote store. Succeeds even if it does not exist.
    #[boxed]
    pub async fn delete(&self, key: &str) -> Result<(), ReadError> {
        let deleted = if self.definition.purges_versions {
            self.store
                .purge_key(&self.definition.bucket, key)
                .await
                .map(drop)
        } else {
            self.store.delete_object(self.object(key)).await
        };
        match deleted {
            Err(error) if is_missing(&error) => Ok(()),
            outcome => self.note(key, outcome),
        }
    }

    /// Fails if `expiry` is set, which means that a lifecycle rule of the remote store will delete the object. The cluster must
    /// then keep its own copy of the body.
    pub fn check_kept(&self, expiry: Option<&str>) -> Result<(), ReadError> {
        expiry.map_or(Ok(()), |it| {
            Err(self.lifecycle_rule_error(&format!("expires the bodies ({it})")))
        })
    }

    /// Fails if a lifecycle rule of the remote bucket would expire or archive objects in `folder`.
    ///
    /// If the rules cannot be read, falls back to checking the expiry headers of two objects. The fallback is weaker, because
    /// those headers reveal only some rules. `Ok(Some(reason))` means that the fallback was used, and says why.
    pub async fn check_rules(self: &Arc<Self>, folder: &str) -> Result<Option<String>, ReadError> {
        let retention = self.store.retention(&self.definition.bucket, folder);
        let refusal = match self.note(folder, retention.await)? {
            Retention::Kept => return Ok(None),
            Retention::TakenAway => {
                return Err(self.lifecycle_rule_error("expires or archives the bodies"));
            }
            Retention::Unknown(refusal) => refusal,
        };
        let (keys, _) = self.list(folder, "").await?;
        for key in [keys.first(), keys.last()].into_iter().flatten() {
            match self.get(key.clone(), 0..1).await {
                // The object was deleted after it was listed.
                Err(ReadError::Corrupt(_)) => {}
                download => download?.check_kept()?,
            }
        }
        Ok(Some(refusal))
    }

    fn lifecycle_rule_error(&self, effect: &str) -> ReadError {
        let tier = self.name();
        let bucket = &self.definition.bucket;
        let why = format!(
            "{Tier} {tier}: a lifecycle rule of the remote bucket {bucket} {effect}, which are the only copies: remove that rule"
        );
        metrics::tier_failed(tier);
        self.health.lock().expiry = Some((Instant::now(), why.clone()));
        ReadError::TierUnavailable(why)
    }

    /// Checks that the remote store is usable, so that callers can fail early.
    ///
    /// Fails if the store has recently announced that its lifecycle rules will delete one of our bodies. Otherwise, if the
    /// previous request to the store failed, probes the store with a listing.
    #[boxed]
    pub async fn check_answers(&self) -> Result<(), ReadError> {
        let expiry = self.health.lock().expiry.clone();
        if let Some((_, why)) = expiry.filter(|(at, _)| at.elapsed() < EXPIRY_PAUSE) {
            return Err(ReadError::TierUnavailable(why));
        }
        if self.last_error().is_none() {
            return Ok(());
        }
        let nothing = self.folder(ClusterId::default(), Era::default());
        let listed = self.store.list_keys(&self.definition.bucket, &nothing, "");
        let listed = timeout(ANSWER_TIMEOUT, listed.boxed()).await;
        let listed = listed.unwrap_or_else(|_| Err(no_answer()));
        self.note(&nothing, listed).map(drop)
    }

    /// Lists the remote store's next keys under the prefix `folder`, and returns whether more follow.
    pub async fn list(&self, folder: &str, after: &str) -> Result<(Vec<String>, bool), ReadError> {
        let listed = self.store.list_keys(&self.definition.bucket, folder, after);
        self.note(folder, listed.await)
    }

    /// Looks up the sizes of `keys` by listing the remote store, jumping over the stretches between the wanted keys. Keys that
    /// the store does not list are omitted.
    #[boxed]
    pub async fn listed_sizes(
        &self,
        folder: &str,
        keys: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, u64>, ReadError> {
        let mut sizes = BTreeMap::new();
        let mut after = String::new();
        for key in keys {
            if *key <= after {
                continue;
            }
            // Keys have the form `ID.SUFFIX`. Continue the listing at `ID`, which sorts just before all objects of that body.
            let name = key.rsplit_once('.').map_or("", |(name, _)| name);
            after = after.max(name.to_owned());

            while after < *key {
                let listed = self
                    .store
                    .list_sizes(&self.definition.bucket, folder, &after);
                let (listed, has_more) = self.note(folder, listed.await)?;
                let last = listed.last().filter(|_| has_more).map(|it| it.0.clone());
                let wanted = listed.into_iter().filter(|it| keys.contains(&it.0));
                sizes.extend(wanted.filter_map(|(key, size)| Some((key, size?))));
                match last {
                    Some(last) => after = last,
                    None => return Ok(sizes),
                }
            }
        }
        Ok(sizes)
    }

    /// Updates the store's health from the outcome of a call for `key`, and translates its error.
    pub fn note<T>(&self, key: &str, outcome: Result<T, RemoteError>) -> Result<T, ReadError> {
        let tier = self.name();
        let error = match outcome {
            Ok(value) => {
                let mut health = self.health.lock();
                health.answered = Some(Instant::now());
                health.error = None;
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
        let why = format!("{Tier} {tier}: {error}");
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
        ObjectRef::current(&self.definition.bucket, key)
    }
}

/// A running download of a byte range from the remote store. Its bytes are not verified yet.
pub struct Download {
    client: Arc<TierClient>,
    key: String,
    body: ObjectBody,
    received: Bytes,
    expiry: Option<String>,
}

impl Download {
    /// Fails if the remote store has reported that a lifecycle rule will delete this object.
    pub(super) fn check_kept(&self) -> Result<(), ReadError> {
        self.client.check_kept(self.expiry.as_deref())
    }

    /// Reads exactly the next `len` bytes.
    pub(super) async fn take(&mut self, len: usize) -> Result<Bytes, ReadError> {
        let mut taken = BytesMut::with_capacity(len);
        loop {
            let usable = self.received.len().min(len - taken.len());
            taken.extend_from_slice(&self.received.split_to(usable));
            if taken.len() == len {
                metrics::tier_transferred(self.client.name(), "received", len as u64);
                return Ok(taken.freeze());
            }
            let next = timeout(STALL_TIMEOUT, Wait::Tier.on(self.body.try_next())).await;
            let next = next.unwrap_or_else(|_| Err(no_answer()));
            let next = self.client.note(&self.key, next)?;
            self.received = next.ok_or_else(|| self.client.damaged(&self.key, "is too short"))?;
        }
    }

    pub(super) fn damaged(&self) -> ReadError {
        self.client.damaged(&self.key, "is damaged")
    }
}

/// Extracts the body's id from a key that [`TierClient::key_of`] has made. Returns `None` for other keys, or keys outside
/// `folder`.
pub fn id_in(folder: &str, key: &str) -> Option<UploadId> {
    let (digits, rest) = key.strip_prefix(folder)?.split_once('/')?;
    let (id, piece) = rest.split_once('.')?;
    let is_piece = piece == "list" || piece.parse::<usize>().is_ok();
    UploadId::parse(id).filter(|_| is_piece && id.get(..2) == Some(digits))
}

/// Whether the store says that the object does not exist. Other 404s, for a missing bucket or from a proxy, do not count.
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
