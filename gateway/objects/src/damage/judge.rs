//! Checks whether the version in a damage record can be read, and updates the log with the result.
//!
//! A version counts as lost only if every disk that should hold it has answered or has been written off. If the read fails for
//! another reason, such as an unreachable node, the check is inconclusive.

use super::DamageLog;
use super::record::{Cause, DamageRecord};
use crate::history::{ReplicationState, destination_id};
use crate::verify::version::{CheckError, CheckOutcome, Depth, VersionChecker, VersionToCheck};
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::ReadError;
use ringfort_kms::{Envelope, EnvelopeVerifier, KmsError};
use ringfort_ring::layout::DiskStanding;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_types::damage::{FoundBy, SuspectedVersion, Suspicion};
use ringfort_types::id::{BucketId, ChunkId, RowKey};
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time after which a check of one version starts no further reads. The next check continues where this one stopped.
const READ_BUDGET: Duration = Duration::from_secs(2);

/// What a check has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The version is readable or has been deleted, so its damage record can be removed.
    Ended,
    /// The version is lost. Holds the kind of loss, and an explanation for the operator.
    Lost(Cause, String),
    /// The log already records this loss, so nothing was read.
    Known(Cause),
    /// Everything read so far is intact, but there is more to read.
    Unfinished,
    /// The version still exists, but this check did not try to read its body.
    Skipped,
    /// The check was inconclusive, for this reason.
    Unsure(String),
}

/// A cache of bucket names by id. Storage nodes know only the id when they report damage.
#[derive(Default)]
pub(super) struct BucketNames {
    by_id: BTreeMap<BucketId, BucketName>,
    /// When the listing that filled the cache began.
    listed: Option<Instant>,
}

/// The version that a damage record refers to.
pub(super) struct Found {
    bucket: Arc<Bucket>,
    pub(super) head: Box<ObjectHead>,
    to_check: VersionToCheck,
}

/// The result of rechecking a damage record.
pub(super) struct Rechecked {
    /// The updated record, or `None` if it is no longer in the log.
    pub(super) record: Option<DamageRecord>,
    pub(super) is_unfinished: bool,
}

impl DamageLog {
    /// Rechecks the damage record `name`, and updates the log. A body in a tier (a remote store) is read only if `may_read_tier`
    /// is set, because the remote store charges for requests.
    #[boxed]
    pub(super) async fn recheck(
        &self,
        name: &str,
        keys: &EnvelopeVerifier,
        may_read_tier: bool,
    ) -> Result<Rechecked, CatalogError> {
        let Some(mut record) = self.get(name).await? else {
            return Ok(Rechecked {
                record: None,
                is_unfinished: false,
            });
        };
        let verdict = self.judge(&mut record, keys, may_read_tier).await;
        let is_unfinished = verdict == Verdict::Unfinished;
        Ok(Rechecked {
            record: self.apply(name, record, verdict).await?,
            is_unfinished,
        })
    }

    /// Checks whether the record's version can be read, and fills in the record's details along the way.
    #[boxed]
    pub(super) async fn judge(
        &self,
        record: &mut DamageRecord,
        keys: &EnvelopeVerifier,
        may_read_tier: bool,
    ) -> Verdict {
        let unsure = |error: CatalogError| Verdict::Unsure(error.to_string());
        if record.is_of_catalog() {
            return self.judge_catalog(record).await.unwrap_or_else(unsure);
        }
        let found = match self.find(record).await {
            Ok(Some(found)) => found,
            Ok(None) => return Verdict::Ended,
            Err(error) if error.is_lost() => {
                return self.judge_lost_row(record).await.unwrap_or_else(unsure);
            }
            Err(error) => return Verdict::Unsure(error.to_string()),
        };

        let body_cause = Cause::of_body(&found.head);
        let it = &record.suspicion;
        let is_about_disks = it.chunk.is_some()
            || matches!(
                it.found_by,
                FoundBy::Rebuild | FoundBy::Scrub | FoundBy::Sweep
            );
        if record.cause == Cause::Suspected && body_cause != Cause::Body && is_about_disks {
            // Damage on our disks cannot lose a body that is in a remote store. The disks hold at most a temporary copy, and
            // readers fall back to the remote store.
            return Verdict::Ended;
        }
        if record.cause == Cause::Suspected && self.is_recorded(record, &body_cause).await {
            return Verdict::Known(body_cause);
        }

        let needs_key_first = match record.cause {
            Cause::Suspected => record.suspicion.chunk.is_none(),
            Cause::Key(_) => true,
            Cause::Body | Cause::Parity | Cause::Tier(_) => false,
        };
        if needs_key_first && let Some(verdict) = judge_key(record, &found.head, keys).await {
            return verdict;
        }
        if matches!(record.cause, Cause::Tier(_)) && record.cause == body_cause && !may_read_tier {
            return Verdict::Skipped;
        }

        let verdict = match self.judge_body(record, &found, keys).await {
            Ok(verdict) => verdict,
            Err(CheckError {
                error: ReadError::Corrupt(why),
                chunk,
            }) => {
                record.suspicion.chunk = chunk;
                Verdict::Lost(body_cause, why)
            }
            Err(failure) => Verdict::Unsure(failure.error.to_string()),
        };

        if matches!(verdict, Verdict::Lost(Cause::Body, _))
            && record.cause != Cause::Body
            && record.suspicion.disks.is_empty()
            && let Some(layout) = self.coordinator().layout()
        {
            // A failed read cannot tell which disks used to hold the chunk, so name all disks that the cluster has given up on.
            let disks = layout.disks.iter();
            let out = disks.filter(|disk| disk.standing == DiskStanding::Out);
            record.add_disks(out.map(|disk| disk.id));
        }
        verdict
    }

    /// Reads the current metadata of the version that a damage record names, and updates the record from it. Returns `None` if
    /// the version or its bucket is gone.
    pub(super) async fn find(
        &self,
        record: &mut DamageRecord,
    ) -> Result<Option<Found>, CatalogError> {
        let Some(bucket) = self.bucket_of(record).await? else {
            return Ok(None);
        };
        let state = self.read_suspected(&bucket, &record.suspicion).await?;
        let state = state.unwrap_or_default();
        let (Some(version), Some(head)) = (state.versions().newest, state.head.clone()) else {
            return Ok(None);
        };

        let key = record.suspicion.key.clone();
        let original_id = state.original_id();
        record.suspicion.version = SuspectedVersion::Id(version.id);
        bucket.name.as_str().clone_into(&mut record.bucket);
        (VersionId::of(version, original_id).as_str()).clone_into(&mut record.version_id);
        record.remotes = remotes_of(&bucket, &head);

        let read = match record.progress {
            Some((owner, read)) if owner == head.owner => read,
            // A rewrite has replaced the version's chunks, so the check starts over.
            Some(_) => {
                record.suspicion.chunk = None;
                0
            }
            None => 0,
        };
        record.progress = Some((head.owner, read));

        Ok(Some(Found {
            to_check: VersionToCheck {
                key,
                version,
                original_id: original_id.map(str::to_owned),
                first_chunk: usize::try_from(read).unwrap_or(0),
            },
            bucket,
            head,
        }))
    }

    pub(super) async fn bucket_of(
        &self,
        record: &DamageRecord,
    ) -> Result<Option<Arc<Bucket>>, CatalogError> {
        let id = record.suspicion.bucket;
        let name = match BucketName::parse(&record.bucket) {
            Ok(name) => Some(name),
            Err(_) => self.bucket_name(id).await?,
        };
        let Some(name) = name else {
            return Ok(None);
        };
        self.objects.catalog.bucket_with_id(name.as_str(), id).await
    }

    /// Looks up a bucket's name by its id. Returns `None` if the bucket does not exist.
    ///
    /// A cache miss lists the buckets afresh, so `None` is never based on stale data. Concurrent callers share one listing.
    async fn bucket_name(&self, id: BucketId) -> Result<Option<BucketName>, CatalogError> {
        let asked = Instant::now();
        let mut known = self.local().buckets.lock().await;
        if !known.by_id.contains_key(&id) && known.listed.is_none_or(|began| began <= asked) {
            let began = Instant::now();
            let buckets = self.objects.catalog.list_buckets().await?;
            let names = buckets.iter().map(|it| (it.reference.id, it.name.clone()));
            known.by_id = names.collect();
            known.listed = Some(began);
        }
        Ok(known.by_id.get(&id).cloned())
    }

    async fn read_suspected(
        &self,
        bucket: &Bucket,
        suspicion: &Suspicion,
    ) -> Result<Option<KeyState>, ReadError> {
        let coordinator = self.coordinator();
        let bucket = bucket.reference;
        let key = &suspicion.key;
        let bucket = bucket.with_hidden();
        let id = match suspicion.version {
            SuspectedVersion::Newest => {
                let row = RowKey::object(bucket.id, key.clone());
                return Ok(coordinator.read(bucket, &row, false).await?.state);
            }
            SuspectedVersion::Id(id) => Some(id),
            SuspectedVersion::OwnedBy(owner) => coordinator.version_of(bucket, key, owner).await?,
        };
        match id {
            Some(id) => coordinator.read_version(bucket, key, id).await,
            None => Ok(None),
        }
    }

    /// Whether the damage log already lists this version as lost for `cause`, even if an operator has accepted the loss. Returns
    /// `false` if the log cannot be read, so that the version gets checked.
    async fn is_recorded(&self, record: &DamageRecord, cause: &Cause) -> bool {
        let lost = DamageRecord {
            cause: cause.clone(),
            ..record.clone()
        };
        matches!(self.get(&lost.name()).await, Ok(Some(_))) || self.is_accepted(&lost).await
    }

    async fn is_accepted(&self, record: &DamageRecord) -> bool {
        match record.accepted_name() {
            Some(name) => matches!(self.get(&name).await, Ok(Some(_))),
            None => false,
        }
    }

    /// Checks whether the version's body is readable.
    ///
    /// If `record` names a chunk, that chunk is read first. One good read of the chunk clears a suspicion or a parity error. In
    /// all other cases, the rest of the body is checked too.
    async fn judge_body(
        &self,
        record: &mut DamageRecord,
        found: &Found,
        keys: &EnvelopeVerifier,
    ) -> Result<Verdict, CheckError> {
        let coordinator = self.coordinator();
        let bucket = found.bucket.reference;
        let is_inline = found.head.inline_len() > 0;
        if is_inline {
            let id = found.to_check.version.id;
            let row = coordinator
                .row_holding(bucket, &found.to_check.key, Some(id))
                .await?;
            if let Some(loss) = coordinator.find_loss(bucket, &row).await? {
                return Err(ReadError::from(loss).into());
            }
        }

        let checker = |depth| VersionChecker {
            coordinator,
            keys,
            tiers: self.objects.tier_stores(),
            bucket,
            depth,
            budget: READ_BUDGET,
        };
        let mut depths: Vec<Depth> = Vec::from_iter(record.suspicion.chunk.map(Depth::Chunk));
        match record.cause {
            Cause::Suspected | Cause::Parity if !depths.is_empty() => {}
            Cause::Key(_) => depths.push(Depth::Local),
            _ if is_inline => depths.push(Depth::Local),
            _ => depths.push(Depth::Full),
        }

        for depth in depths {
            let outcome = checker(depth).check(&found.to_check).await?;
            if let Some(verdict) = body_verdict(record, &found.head, outcome) {
                return Ok(verdict);
            }
        }
        Ok(Verdict::Ended)
    }

    /// Updates the damage record `name` with the result of a check. Returns the updated record, or `None` if it was removed from
    /// the log.
    #[boxed]
    pub(super) async fn apply(
        &self,
        name: &str,
        mut record: DamageRecord,
        verdict: Verdict,
    ) -> Result<Option<DamageRecord>, CatalogError> {
        let is_judged = matches!(verdict, Verdict::Lost(..) | Verdict::Known(_));
        let is_only_known = matches!(verdict, Verdict::Known(_));
        match verdict {
            Verdict::Ended => return self.remove(name).await.map(|()| None),
            Verdict::Lost(cause, reason) => (record.cause, record.reason) = (cause, reason),
            Verdict::Known(cause) => record.cause = cause,
            Verdict::Unsure(why) if record.cause == Cause::Suspected => record.reason = why,
            Verdict::Unsure(_) | Verdict::Unfinished | Verdict::Skipped => {}
        }

        let is_in_accepted = record.accepted_name().is_some_and(|it| it == name);
        if !is_in_accepted && self.is_accepted(&record).await {
            return self.remove(name).await.map(|()| None);
        }
        let new_name = record.name();
        if !is_judged || is_in_accepted || new_name == name {
            return self.put(name, &record).await.map(|()| Some(record));
        }

        match self.get(&new_name).await {
            Ok(Some(mut known)) => {
                known.add_disks(record.suspicion.disks);
                record = known;
            }
            // The check skipped the body, because the damage log already listed the version as lost. That log entry is now gone
            // or unreadable. With no proof of the loss, store the record as a suspicion.
            _ if is_only_known => {
                record.cause = Cause::Suspected;
                return self.put(name, &record).await.map(|()| Some(record));
            }
            _ => {
                let key = &record.suspicion.key;
                let version = &record.version_id;
                tracing::error!(bucket = %record.bucket, %key, %version, why = %record.reason, "a version is damaged; see `ringfort damage list`");
            }
        }
        self.put(&new_name, &record).await?;
        self.remove(name).await.map(|()| Some(record))
    }
}

/// Checks that the version's data key can be unwrapped. Returns `None` if no problem was found.
async fn judge_key(
    record: &DamageRecord,
    head: &ObjectHead,
    keys: &EnvelopeVerifier,
) -> Option<Verdict> {
    let encoded = head.body.envelope()?;
    let opened = match Envelope::decode(encoded) {
        // The damage record says that the KMS key is missing, and a success here can remove the record. `verify` is too lenient
        // for that: it succeeds on a node that has no access to the key store. So really unwrap the data key, with `open`.
        Ok(envelope) if matches!(record.cause, Cause::Key(_)) => keys.open(&envelope).await,
        _ => keys.verify(encoded).await,
    };
    key_verdict(record, head, opened.err()?)
}

/// Turns the outcome of a check into a verdict. Returns `None` if everything that was checked is intact.
fn body_verdict(
    record: &mut DamageRecord,
    head: &ObjectHead,
    outcome: CheckOutcome,
) -> Option<Verdict> {
    match outcome {
        CheckOutcome::Gone => Some(Verdict::Ended),
        CheckOutcome::Undecryptable(error) => key_verdict(record, head, error),
        CheckOutcome::WrongParity(chunk) => {
            record.suspicion.chunk = Some(chunk);
            Some(Verdict::Lost(Cause::Parity, wrong_parity(chunk)))
        }
        CheckOutcome::Read {
            next_chunk: Some(next),
            ..
        } => {
            record.progress = Some((head.owner, next as u64));
            Some(Verdict::Unfinished)
        }
        CheckOutcome::Read {
            parity_samples: 0, ..
        } if record.cause == Cause::Parity && record.suspicion.chunk.is_some() => Some(
            Verdict::Unsure("too few fragments answer to check the parity".to_owned()),
        ),
        CheckOutcome::Read { .. } => None,
    }
}

/// Turns a KMS error into a verdict. Returns `None` if the error says nothing about the damage that `record` describes.
fn key_verdict(record: &DamageRecord, head: &ObjectHead, error: KmsError) -> Option<Verdict> {
    let envelope = head
        .body
        .envelope()
        .and_then(|it| Envelope::decode(it).ok());
    match (error, envelope.as_ref().and_then(Envelope::key)) {
        (KmsError::KeyMissing(why), Some(key)) => {
            let cause = Cause::Key(format!("{}:{}", key.name, key.generation));
            Some(Verdict::Lost(cause, why))
        }
        (KmsError::Corrupt(why), _) => Some(Verdict::Lost(Cause::Body, why)),
        (error, _) => {
            matches!(record.cause, Cause::Key(_)).then(|| Verdict::Unsure(error.to_string()))
        }
    }
}

/// The text that reports a chunk with wrong parity.
pub(crate) fn wrong_parity(chunk: ChunkId) -> String {
    format!("the parity of chunk {chunk} does not decode to its data")
}

/// Returns the replication destinations that have received this version, each as `REMOTE/BUCKET`.
fn remotes_of(bucket: &Bucket, head: &ObjectHead) -> Vec<String> {
    let Some(rules) = bucket.settings.replication.as_deref() else {
        return Vec::new();
    };
    let state = ReplicationState::of(&head.extensions);
    let destinations = rules.destinations().into_iter().filter(|destination| {
        let delivery = state.delivery(destination_id(destination));
        delivery.is_some_and(|it| it.labels.is_some())
    });
    destinations.map(ToString::to_string).collect()
}
