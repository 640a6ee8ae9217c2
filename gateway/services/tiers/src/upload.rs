//! Moves a version's body into a tier: enters it in the ledger, copies its ciphertext, reads that back, and swaps it in.

use super::ledger::{LedgerEntry, NamedVersion};
use crate::{TierHandle, metrics};
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{
    BodyStream, BodySwap, ClassChange, Coordinator, ReadError, SuspectBody, WriteError,
    inline_as_chunk,
};
use ringfort_http_client::HttpError;
use ringfort_objects::swap::{RewriteOutcome, backlogged};
use ringfort_objects::tier_store::{Piece, RemoteBody, SEGMENT_CHUNKS, TierClient, stored_len};
use ringfort_objects::{ObjectVersion, stored_chunks};
use ringfort_remote::{Payload, RemoteError};
use ringfort_types::data_key::StoredKey;
use ringfort_types::id::{ChunkId, UploadId};
use ringfort_types::labels;
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, ObjectHead};
use ringfort_types::tier::{RemoteName, TieredBody, TieredList};
use ringfort_wire::seal::seal_inline;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Between the attempts to store one segment, in milliseconds. One failure must not cost hours of copying.
const PAUSES_MS: [u64; 4] = [100, 1_000, 4_000, 10_000];

/// The ciphertext of a version, wherever it is now.
#[derive(Clone)]
struct Ciphertext {
    coordinator: Coordinator,
    key: StoredKey,
    list: Arc<BodyList>,
    source: Source,
}

#[derive(Clone)]
enum Source {
    /// The frames of its only chunk.
    Inline(Bytes),
    Nodes,
    Tier(RemoteBody),
}

impl TierHandle<'_> {
    /// Moves a version to a tier, and gives it that tier's class. The version must have been found with its body.
    pub(crate) async fn move_to_tier(
        &self,
        mut version: ObjectVersion,
        tier: &TierClient,
        class_change: Option<ClassChange>,
    ) -> Result<RewriteOutcome, OperationError> {
        // Each attempt leaves an entry, which only a store that answers can clear.
        tier.check_answers().await?;
        if version.head.body.key().is_none() && !version.head.body.is_inline() {
            version = self.seal_in_place(version).await?;
        }
        let coordinator = self.coordinator();
        let row = self.object.row();
        let opened = coordinator.open_rewrite(
            self.object.bucket.reference,
            &row,
            version.head.version,
            false,
        );
        let Some(upload @ BodyOwner::Upload(id)) = opened.await? else {
            return Err(backlogged().into());
        };
        let (cluster, era) = self.tiers.incarnation()?;
        let name = RemoteName { cluster, era, id };
        let moved = async {
            let staging = self.stage_in_tier(&version, tier.name(), name).boxed();
            let new = self.object.while_open(upload, staging).await?;
            let swap = BodySwap {
                old: &version.head,
                new: &new,
                inline: Bytes::new(),
                class_change,
            };
            Ok::<_, OperationError>(self.object.swap_and_release(&swap, upload).await??)
        };
        let moved = moved.await;
        match &moved {
            Ok(_) => metrics::tier_handled(tier.name(), "moved"),
            // Even a refused swap may have been applied by an earlier attempt, so the ledger decides.
            Err(_) => coordinator.suspect_tiered(SuspectBody {
                tier: tier.name().to_owned(),
                id,
                size: version.head.size,
                era,
            }),
        }
        moved
    }

    /// Seals chunks that are stored as plaintext, and returns the version as it is then.
    async fn seal_in_place(&self, version: ObjectVersion) -> Result<ObjectVersion, OperationError> {
        let position = version.head.version;
        let extensions = version.head.extensions.clone();
        let staged = self.object.stage_relocation(version).await?;
        let owner = staged.new.owner;
        self.object.swap_in(staged).await?;
        // The caller has decided by the labels that it saw.
        let is_same = |head: &ObjectHead| {
            head.owner == owner && extensions.iter().all(|it| head.extensions.contains(it))
        };
        let sealed = self.object.find_at(position, true).await?;
        Ok(sealed
            .filter(|it| is_same(&it.head))
            .ok_or(WriteError::Conflict)?)
    }

    /// Returns the version as it will be stored.
    async fn stage_in_tier(
        &self,
        version: &ObjectVersion,
        tier: &str,
        name: RemoteName,
    ) -> Result<ObjectHead, OperationError> {
        let tiers = self.tiers;
        let old = &*version.head;
        let source = self.ciphertext(version).await?;
        let (list, sealed_list) = source.list_for_tier();
        let body = TieredBody {
            tier: tier.to_owned(),
            name,
            list,
        };
        let segments = source.list.chunks.len().div_ceil(SEGMENT_CHUNKS);
        let named = NamedVersion::Stored(old.version);
        let entry = LedgerEntry::new(&self.object, named, (&body, segments), Some(name.era));
        tiers.enter(tier, old.size, entry).await?;
        // Read after the entry is written, so that the tier cannot be removed from here on.
        let client = tiers
            .stores()
            .accepting(tier, &self.object.bucket.owner)
            .await?;
        let client = client.ok_or(WriteError::Conflict)?;

        for number in 0..segments {
            let start = number * SEGMENT_CHUNKS;
            let indexes = start..source.list.chunks.len().min(start + SEGMENT_CHUNKS);
            let length = stored_len(&source.list.chunks[indexes.clone()]);
            let source = source.clone();
            let key = client.key_of(name, Piece::Segment(number));
            store(&client, &key, length, move || {
                let limiter = source.coordinator.rewrite_limiter();
                limiter.paced(length, source.chunks(indexes.clone()))
            })
            .await?;
        }
        if let Some(bytes) = sealed_list {
            let key = client.key_of(name, Piece::List);
            let length = bytes.len() as u64;
            store(&client, &key, length, move || once(bytes.clone())).await?;
        }

        client
            .read_back(self.coordinator(), &body, old.size)
            .await?;
        // The operator may have changed the endpoint meanwhile, and readers will use the new one.
        let now = tiers
            .stores()
            .accepting(tier, &self.object.bucket.owner)
            .await?;
        let is_same = now.is_some_and(|it| it.definition.place() == client.definition.place());
        if !is_same || tiers.era()? != name.era {
            return Err(WriteError::Conflict.into());
        }
        let mut new = self.without_chunks(old, source.key);
        new.set_tiered(Some(&body));
        labels::set_storage_class(&mut new.extensions, tier);
        Ok(new)
    }

    /// A version with a new owner, and only a key in its place.
    pub(crate) fn without_chunks(&self, head: &ObjectHead, key: StoredKey) -> ObjectHead {
        ObjectHead {
            owner: BodyOwner::Upload(UploadId(self.coordinator().environment().random_id())),
            body: BodyPlace::chunks(BodyList::default(), Some(key)),
            ..head.clone()
        }
    }

    async fn ciphertext(&self, version: &ObjectVersion) -> Result<Ciphertext, ReadError> {
        let coordinator = self.coordinator();
        let head = &*version.head;
        if head.body.is_inline() {
            return Ciphertext::of_inline(coordinator, head, &version.inline);
        }
        let (list, source) = match self.object.remote_body(head).await? {
            Some(body) => (Arc::clone(&body.list), Source::Tier(body)),
            None => (
                Arc::new(coordinator.body_list(&head.body).await?),
                Source::Nodes,
            ),
        };
        Ok(Ciphertext {
            coordinator: Coordinator::clone(coordinator),
            key: head.body.key().cloned().ok_or_else(not_sealed)?,
            list,
            source,
        })
    }
}

impl Ciphertext {
    /// Seals the body, unless it is sealed.
    fn of_inline(
        coordinator: &Coordinator,
        head: &ObjectHead,
        inline: &Bytes,
    ) -> Result<Self, ReadError> {
        let (key, sealed) = match head.body.key() {
            Some(key) => (key.clone(), inline.clone()),
            None => {
                let key = coordinator.new_data_key();
                let sealed = coordinator.seal_inline(&key, inline, head.packed_size().is_some());
                (StoredKey::Bare(key), sealed)
            }
        };
        let head = ObjectHead {
            body: BodyPlace::sealed_inline(key.clone()),
            ..head.clone()
        };
        let mut list = BodyList::default();
        let mut frames = Bytes::new();
        if head.size > 0 {
            let chunk;
            (chunk, frames) = inline_as_chunk(&head, &sealed)?;
            list.chunks.push(chunk);
        }
        Ok(Self {
            coordinator: coordinator.clone(),
            key,
            list: Arc::new(list),
            source: Source::Inline(frames),
        })
    }

    /// The list for the manifest and, if it is long, the bytes to store beside the body.
    fn list_for_tier(&self) -> (TieredList, Option<Bytes>) {
        let mut list = BodyList::clone(&self.list);
        for chunk in &mut list.chunks {
            chunk.id = ChunkId::default();
        }
        let encoded = list.encode();
        if encoded.len() <= TieredList::EMBEDDED_MAX_BYTES {
            return (TieredList::Embedded(list), None);
        }
        let key = self.coordinator.new_data_key();
        let sealed = seal_inline(&key, self.coordinator.environment().random_id(), &encoded);
        let len = sealed.len() as u64;
        (TieredList::Remote { key, len }, Some(sealed))
    }

    fn chunks(&self, indexes: Range<usize>) -> BodyStream {
        match &self.source {
            Source::Inline(frames) => once(frames.clone()),
            Source::Tier(body) => body.clone().chunks(&self.coordinator, indexes),
            Source::Nodes => {
                stored_chunks::whole(&self.coordinator, self.list.chunks[indexes].to_vec())
            }
        }
    }
}

/// Stores one object. An attempt can land after the read-back, so each sends the same bytes, and their MD5.
async fn store(
    client: &TierClient,
    key: &str,
    length: u64,
    open: impl Fn() -> BodyStream + Send + Sync + 'static,
) -> Result<(), ReadError> {
    let mut pauses = PAUSES_MS.into_iter().map(Duration::from_millis);
    let md5 = loop {
        match Payload::md5_of(open()).await {
            Ok(md5) => break md5,
            Err(error @ ReadError::Corrupt(_)) => return Err(error),
            Err(error) => tokio::time::sleep(pauses.next().ok_or(error)?).await,
        }
    };
    // To the HTTP client, a body that cannot be read looks like a store that is down.
    let unreadable = Arc::new(Mutex::new(None::<ReadError>));
    let shared = Arc::clone(&unreadable);
    let payload = Payload {
        length,
        md5: Some(md5),
        open: Arc::new(move || {
            let shared = Arc::clone(&shared);
            let body = open().map_err(move |error| {
                HttpError::Unreachable(shared.lock().insert(error).to_string())
            });
            body.boxed()
        }),
    };
    loop {
        let stored = client.put(key, payload.clone()).await;
        let unread = unreadable.lock().take();
        let pause = pauses.next();
        let is_transient = match &unread {
            Some(error) => !matches!(error, ReadError::Corrupt(_)),
            None => matches!(stored, Err(RemoteError::Unavailable(_))),
        };
        match pause.filter(|_| is_transient) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => {
                let expiry = unread.map_or_else(|| client.note(key, stored), Err)?;
                return client.check_kept(expiry.as_deref());
            }
        }
    }
}

fn once(bytes: Bytes) -> BodyStream {
    Box::pin(stream::iter([Ok(bytes)]))
}

fn not_sealed() -> ReadError {
    ReadError::Corrupt("the body is not sealed as its head says".to_owned())
}
