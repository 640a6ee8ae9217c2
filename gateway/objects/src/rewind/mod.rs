//! Makes the keys of a versioned bucket show what they showed at an earlier time or in a snapshot, a page at a time.
//!
//! It only adds versions, so a second rewind undoes it. Repeating a page changes nothing. A key whose version of that time
//! is gone is named and left alone.

mod clone;
mod key;
mod past;

use crate::history::KeyHistory;
use crate::{ATTEMPTS_MAX, Actor, Objects};
use futures_util::{FutureExt as _, StreamExt as _, future, stream};
use key::KeyOutcome;
use ringfort_admin_api::bucket_restore::{BucketRestorePage, BucketRestoreRequest, UnrestoredKey};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_ring::id::Generation;
use ringfort_s3::operation::Operation;
use ringfort_s3::time::iso8601;
use ringfort_s3::versioning::Versioning;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Its new versions are copies.
struct Rewinder;

impl Actor for Rewinder {
    fn operation(&self) -> Operation {
        Operation::CopyObject
    }
}

const KEYS_AT_ONCE: usize = 16;

impl Objects {
    /// Rewinds the next keys. After `budget`, it begins no more of them. A key that fails does not stop the others.
    #[boxed]
    pub async fn rewind_page(
        &self,
        bucket: &Bucket,
        request: &BucketRestoreRequest,
        budget: Duration,
    ) -> Result<BucketRestorePage, OperationError> {
        self.check_rewind(bucket, request)?;
        let listed = self
            .histories(bucket, &request.prefix, request.after.as_deref())
            .await?;
        let began = Instant::now();
        let mut results = stream::iter(0..listed.keys.len())
            .take_while(|index| future::ready(*index == 0 || began.elapsed() < budget))
            .map(|index| {
                self.rewind_key(bucket, &listed.keys[index], request)
                    .boxed()
            })
            .buffered(KEYS_AT_ONCE)
            .boxed();
        let (mut page, mut histories) = (BucketRestorePage::default(), listed.keys.iter());
        while let Some(result) = results.next().await
            && let Some(history) = histories.next()
        {
            let key = history.key.to_string();
            page.next = (listed.is_truncated || histories.len() > 0).then(|| key.clone());
            match result {
                Ok(KeyOutcome::Unchanged) => page.unchanged += 1,
                Ok(KeyOutcome::Changed {
                    change,
                    modified_ms,
                }) => {
                    let before_ms = modified_ms.map(|it| it.saturating_sub(1));
                    page.undo_ms = page.undo_ms.into_iter().chain(before_ms).min();
                    page.changes.push(change);
                }
                Ok(KeyOutcome::Gone(reason)) => page.failures.push(UnrestoredKey {
                    key,
                    reason: reason.to_owned(),
                    is_version_gone: true,
                }),
                Err(error) => page.failures.push(UnrestoredKey {
                    key,
                    reason: error.describe(),
                    is_version_gone: false,
                }),
            }
        }
        Ok(page)
    }

    /// Goes on if the bucket's settings change, as they may well during an incident.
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

    /// Whether the bucket's history begins before that time. Imported versions and replicas can be older than their bucket, so it
    /// looks for one until `budget` is over. A rewind to an earlier time would hide every object.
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
        let (began, mut after) = (Instant::now(), None::<String>);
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

    /// Checks that the bucket can be rewound to that time or snapshot.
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
        } else if let Err(refusal) = self
            .catalog
            .require(ExtensionTag::REWRITES, "`bucket restore`")
        {
            refusal.to_string()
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
