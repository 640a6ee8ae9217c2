//! Rewinds a versioned bucket to an earlier time or to a snapshot, one page of keys at a time.
//!
//! A rewind only adds versions, so a second rewind can undo it. Repeating a page changes nothing. If a key's version from that
//! time no longer exists, the key is reported and left alone.

mod clone;
mod cursor;
mod key;
pub(crate) mod past;

use crate::history::{HistoryPage, KeyHistory, Moment};
use crate::quota::UsageDelta;
use crate::{ATTEMPTS_MAX, Actor, Objects};
use cursor::{Pass, RewindCursor};
use futures_util::{FutureExt as _, StreamExt as _, future, stream};
use key::KeyOutcome;
use ringfort_admin_api::bucket_restore::{BucketRestorePage, BucketRestoreRequest};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::WriteError;
use ringfort_ring::id::Generation;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::operation::Operation;
use ringfort_s3::time::iso8601;
use ringfort_s3::versioning::Versioning;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The actor of a rewind. Events report its new versions as CopyObject.
struct Rewinder;

impl Actor for Rewinder {
    fn operation(&self) -> Operation {
        Operation::CopyObject
    }
}

const KEYS_AT_ONCE: usize = 16;
const OVER_QUOTA: &str = "the copies exceed a quota, so the restore changes nothing: raise the quota, or restore a smaller prefix";
const OVER_SPACE: &str = "the copies exceed the free space, so the restore changes nothing: add disks, or restore a smaller prefix";
const UNKNOWN_SPACE: &str =
    "the free space is unknown, so the copies may not fit: see `ringfort status`";

impl Objects {
    /// Rewinds the next page of keys. No further keys are started once the time `budget` is used up. A key that fails does not
    /// stop the others.
    ///
    /// `free_bytes` is the cluster's free space. It is needed only for the first page, and is then kept in the cursor.
    #[boxed]
    pub async fn rewind_page(
        &self,
        bucket: &Bucket,
        request: &BucketRestoreRequest,
        budget: Duration,
        free_bytes: Option<u64>,
    ) -> Result<BucketRestorePage, OperationError> {
        self.check_rewind(bucket, request)?;
        let snapshot = snapshot_of(bucket, request);
        let reader = format!("/{}", request.prefix);
        let pinned = snapshot.filter(|_| !request.is_preview);
        if let Some(it) = pinned {
            self.catalog.pin_snapshot(bucket, it, &reader, true).await?;
        }

        let room = self.quotas().fresh_reservation(bucket).await;
        let mut cursor =
            (request.after.as_deref()).map_or_else(RewindCursor::default, RewindCursor::decode);
        let free_bytes = cursor.free_bytes.or(free_bytes);
        cursor.free_bytes = free_bytes;
        let lack = |(objects, bytes): (i64, i64)| {
            let is_over = free_bytes.is_some_and(|it| it < bytes.unsigned_abs());
            let quota = (!room.fits(UsageDelta { objects, bytes })).then_some(OVER_QUOTA);
            quota.or(is_over.then_some(OVER_SPACE))
        };
        if request.after.is_none() && !request.is_preview && lack((i64::MAX, i64::MAX)).is_some() {
            cursor.pass = Pass::Check;
        }

        let mut page = BucketRestorePage::default();
        let is_first = cursor.after.is_none();
        let all = bucket.with_hidden();
        let after = cursor.after.as_deref();
        let listed = self.histories(&all, &request.prefix, after).await?;
        loop {
            let pass = self.rewind_keys(bucket, request, &listed, budget, &mut cursor, &mut page);
            let copied = pass.await;
            let is_over = cursor.after.is_none();
            if let Some(why) = lack(cursor.copies).filter(|_| cursor.pass == Pass::Check) {
                let key = copied.unwrap_or_else(|| request.prefix.clone());
                page.fail(key, why.to_owned(), false);
                return Ok(page);
            }

            match cursor.pass {
                _ if !is_over => {}
                Pass::Check => cursor.pass = Pass::Copies,
                Pass::Copies if !request.is_preview && !cursor.lacks_room => {
                    cursor.pass = Pass::Markers
                }
                Pass::Copies | Pass::Markers => break,
            }
            // If all keys fit into this one listing, reuse the listing for the next pass. Otherwise return a cursor, with which
            // the client asks for the next page.
            if !(is_first && is_over) {
                page.next = Some(cursor.encode());
                return Ok(page);
            }
        }

        if request.is_preview {
            let unknown = free_bytes.is_none().then_some(UNKNOWN_SPACE);
            page.total_bytes = u64::try_from(cursor.copies.1).ok();
            page.warning = lack(cursor.copies).or(unknown).map(str::to_owned);
        } else if cursor.lacks_room {
            page.warning = Some("no key was deleted, because some copies lacked room".to_owned());
        } else if let Some(it) = pinned.filter(|_| !cursor.has_failed)
            && let Err(error) = self.catalog.pin_snapshot(bucket, it, &reader, false).await
        {
            tracing::warn!(%error, "cannot unpin a snapshot; it stays for another day");
        }
        Ok(page)
    }

    /// Runs the cursor's current pass over the listed keys. Sets `cursor.after` to `None` at the end of the pass. Returns the
    /// last key that the pass changes, or would change.
    async fn rewind_keys(
        &self,
        bucket: &Bucket,
        request: &BucketRestoreRequest,
        listed: &HistoryPage,
        budget: Duration,
        cursor: &mut RewindCursor,
        page: &mut BucketRestorePage,
    ) -> Option<String> {
        let then =
            snapshot_of(bucket, request).map_or(Moment::Date(request.to_ms), Moment::Snapshot);
        let mut keys = Vec::from_iter(&listed.keys);
        let is_marker_pass = cursor.pass == Pass::Markers;
        keys.retain(|it| {
            let needs_marker = it.object_at(then).is_none();
            request.is_preview || needs_marker == is_marker_pass
        });

        let mut request = request.clone();
        let began = Instant::now();
        request.is_preview |= cursor.pass == Pass::Check;
        let results = stream::iter(0..keys.len())
            .take_while(|index| future::ready(*index == 0 || began.elapsed() < budget))
            .map(|index| self.rewind_key(bucket, keys[index], &request).boxed())
            .buffered(KEYS_AT_ONCE)
            .boxed();
        let results: Vec<_> = results.collect().await;

        let last = match results.len() < keys.len() {
            true => keys[..results.len()].last().copied(),
            false => listed.keys.last().filter(|_| listed.is_truncated),
        };
        cursor.after = last.map(|it| it.key.to_string());

        let mut changed = None;
        for (history, result) in keys.iter().zip(results) {
            if let Ok(KeyOutcome::Changed { change, .. }) = &result {
                let (objects, bytes) = &mut cursor.copies;
                *objects = objects.saturating_add(change.version_id.is_some().into());
                *bytes = bytes.saturating_add_unsigned(change.bytes);
                changed = Some(change.key.clone());
            }

            let key = history.key.to_string();
            match result {
                _ if cursor.pass == Pass::Check => {}
                Ok(KeyOutcome::Unchanged) => page.unchanged += 1,
                Ok(KeyOutcome::Changed {
                    change,
                    modified_ms,
                }) => {
                    let before_ms = modified_ms.map(|it| it.saturating_sub(1));
                    page.undo_ms = page.undo_ms.into_iter().chain(before_ms).min();
                    page.changes.push(change);
                }
                Ok(KeyOutcome::Gone(reason)) => page.fail(key, reason.to_owned(), true),
                Err(error) => {
                    cursor.has_failed = true;
                    cursor.lacks_room |= matches!(error, OperationError::Write(WriteError::Full))
                        || matches!(&error, OperationError::Refused(it) if it.code == ErrorCode::QuotaExceeded);
                    page.fail(key, error.describe(), false);
                }
            }
        }
        changed
    }

    /// Rewinds one key. Retries if the bucket's settings change. That is likely, because rewinds tend to run while operators are
    /// responding to an incident.
    async fn rewind_key(
        &self,
        bucket: &Bucket,
        history: &KeyHistory,
        request: &BucketRestoreRequest,
    ) -> Result<KeyOutcome, OperationError> {
        let mut reloaded: Option<Arc<Bucket>> = None;
        let snapshot = snapshot_of(bucket, request);
        for _ in 0..ATTEMPTS_MAX {
            let object = self.object(
                &Rewinder,
                reloaded.as_deref().unwrap_or(bucket),
                &history.key,
            );
            match object.rewind(history, request, snapshot).await {
                Err(OperationError::BucketChanged) => {}
                result => return result,
            }

            let current = self.catalog.bucket_fresh(&bucket.name).await?;
            let current = current
                .filter(|it| it.reference.id == bucket.reference.id)
                .ok_or(CatalogError::NoSuchBucket)?;
            self.check_rewind(&current, request)?;
            reloaded = Some(current);
        }
        Err(OperationError::BucketChanged)
    }

    /// Whether the bucket's history reaches back to the request's time. Rewinding to an earlier time would put a delete marker on
    /// every object.
    ///
    /// The history can begin before the bucket was created, because imported and replicated versions keep their dates. For such
    /// an early time, this function looks for a version that is old enough. It gives up after `budget`.
    #[boxed]
    pub async fn reaches_back(
        &self,
        bucket: &Bucket,
        request: &BucketRestoreRequest,
        budget: Duration,
    ) -> Result<bool, OperationError> {
        if request.snapshot.is_some() || request.to_ms >= bucket.created_ms {
            return Ok(true);
        }

        let began = Instant::now();
        let mut after: Option<String> = None;
        loop {
            let page = self
                .histories(bucket, &request.prefix, after.as_deref())
                .await?;
            let is_old = |key: &KeyHistory| {
                key.versions
                    .iter()
                    .any(|it| it.modified_ms <= request.to_ms)
            };
            if page.keys.iter().any(is_old) {
                return Ok(true);
            }
            if !page.is_truncated || began.elapsed() > budget {
                return Ok(false);
            }
            after = page.keys.last().map(|it| it.key.to_string());
        }
    }

    /// Checks that the bucket can be rewound to the request's time or snapshot.
    pub fn check_rewind(
        &self,
        bucket: &Bucket,
        request: &BucketRestoreRequest,
    ) -> Result<(), CatalogError> {
        let now_ms = self.coordinator().environment().now_ms();
        let why = if bucket.versioning == Versioning::Unversioned {
            "the bucket has no versioning, so it keeps nothing to restore from".to_owned()
        } else if bucket.versioning == Versioning::Suspended {
            "enable the bucket's versioning first: while it is suspended, a restore would overwrite versions".to_owned()
        } else if bucket.is_being_cloned() {
            "the bucket is being cloned: wait until that is complete".to_owned()
        } else if bucket.is_closed() {
            "the bucket is being imported: finish the import first".to_owned()
        } else if !bucket.accepts_writes() {
            "the bucket is read-only at this site: restore it at the primary".to_owned()
        } else if request.snapshot.is_some() == (request.to_ms != 0) {
            "choose either a time or a snapshot".to_owned()
        } else if request.snapshot.is_some() && snapshot_of(bucket, request).is_none() {
            "the bucket has no such snapshot: `ringfort snapshot list` shows them".to_owned()
        } else if request.to_ms > now_ms {
            format!("choose a time in the past: it is now {}", iso8601(now_ms))
        } else if request.snapshot.is_none()
            && request.to_ms < bucket.created_ms
            && !bucket.has_foreign_versions()
        {
            format!(
                "choose a time after the bucket was created, at {}",
                iso8601(bucket.created_ms)
            )
        } else if request.prefix.contains('\0') {
            "no key contains a NUL character: choose another prefix".to_owned()
        } else {
            return Ok(());
        };

        Err(CatalogError::Invalid(why))
    }
}

fn snapshot_of(bucket: &Bucket, request: &BucketRestoreRequest) -> Option<Generation> {
    let name = request.snapshot.as_deref()?;
    Some(bucket.snapshots.named(name)?.generation)
}
