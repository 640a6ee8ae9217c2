//! Checks that every version can be read, by following each version to its chunks. This finds chunks that are missing from all
//! disks. A disk scrub cannot find those, because it reads only what a disk holds.
//!
//! Every version that exists for the whole run is checked, and findings go to the damage log. The work is divided into pages, and
//! a page may end in the middle of a large object. The caller keeps the cursor, so any process can handle the next page.
//!
//! Open uploads are not checked. The number of replicas of each chunk is left to the repair sweeps.

pub(crate) mod version;

use crate::Objects;
use crate::damage::wrong_parity;
use crate::walk::{Position, VersionWalk, WalkedVersion};
use futures_util::future::join_all;
use ringfort_admin_api::verify::{
    UncheckedBucket, UnreadableVersion, VerifyPage, VerifyReport, VerifyRequest,
};
use ringfort_catalog::CatalogError;
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_coordinator::{Loss, ReadError};
use ringfort_kms::KmsError;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;
use version::{CheckError, CheckOutcome, Depth, VersionChecker, VersionToCheck};

/// Versions up to this size are checked several at a time.
const SMALL_BYTES: u64 = 1 << 20;
const SMALL_AT_ONCE: usize = 32;
/// The number of versions per page in the scheduled verification. It is small, to spread the load evenly over time.
const SCHEDULED_PAGE: usize = 128;
const SCHEDULED_BUDGET: Duration = Duration::from_millis(500);

/// Why a page could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The cursor is invalid: it did not come from a previous page.
    #[error("the cursor is not valid: send the `next` of the previous page, or none")]
    Cursor,
    /// The named bucket does not exist, or the buckets cannot be listed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

/// How far the check has got.
#[derive(Serialize, Deserialize)]
struct Cursor {
    bucket: String,
    /// The listing continues after this version.
    after: Option<Position>,
    /// A partly checked version. The next page begins with its remaining chunks.
    unfinished: Option<VersionToCheck>,
}

#[cfg(test)]
ringfort_pins::pin!("verify-cursor", types: [Cursor]);

impl Cursor {
    fn start_of(bucket: String) -> Self {
        Self {
            bucket,
            after: None,
            unfinished: None,
        }
    }

    fn encode(&self) -> String {
        let bytes = postcard::to_vec(self);
        hex::encode(bytes.expect("serialising plain data to a vector does not fail"))
    }

    fn decode(text: &str) -> Option<Self> {
        postcard::from_bytes(&hex::decode(text).ok()?).ok()
    }
}

/// Checks the next versions of one bucket for about `budget`. Always makes some progress, however short the budget is.
///
/// # Errors
/// See [`VerifyError`]. Unreadable versions are not errors: the page reports them.
#[boxed]
pub async fn verify_page(
    objects: &Objects,
    request: &VerifyRequest,
    budget: Duration,
) -> Result<VerifyPage, VerifyError> {
    let depth = match request.is_quick {
        true => Depth::Quick,
        false => Depth::Full,
    };
    scan_page(objects, request, depth, budget).await
}

/// Checks one page for the scheduled verification. Bodies in tiers (remote stores) are skipped, because each tier has its own
/// scan.
pub(crate) async fn scheduled_page(
    objects: &Objects,
    cursor: Option<String>,
) -> Result<VerifyPage, VerifyError> {
    let request = VerifyRequest {
        cursor,
        ..VerifyRequest::default()
    };
    scan_page(objects, &request, Depth::Local, SCHEDULED_BUDGET).await
}

#[boxed]
async fn scan_page(
    objects: &Objects,
    request: &VerifyRequest,
    depth: Depth,
    budget: Duration,
) -> Result<VerifyPage, VerifyError> {
    let catalog = &objects.catalog;
    let cursor = match (&request.cursor, &request.bucket) {
        (Some(text), _) => Some(Cursor::decode(text).ok_or(VerifyError::Cursor)?),
        (None, Some(bucket)) => Some(Cursor::start_of(bucket.clone())),
        (None, None) => catalog.bucket_after(None).await?.map(Cursor::start_of),
    };
    let Some(cursor) = cursor else {
        return Ok(VerifyPage::default());
    };

    let mut scan = Scan {
        cursor,
        is_versioned: false,
        report: VerifyReport::default(),
    };
    let has_more = match scan.run(objects, depth, budget).await {
        Ok(has_more) => has_more,
        Err(CatalogError::Read(ReadError::BucketChanged)) => true,
        // The bucket was deleted during the verification, so go on to the next one.
        Err(CatalogError::NoSuchBucket) if request.cursor.is_some() || request.bucket.is_none() => {
            false
        }
        Err(error @ CatalogError::NoSuchBucket) => return Err(error.into()),
        // The schedule would wait at this bucket for ever. The damage log names its record instead.
        Err(error) if depth == Depth::Local && error.damage().is_some() => {
            ringfort_jobs::report::error(format_args!("bucket {}: {error}", scan.cursor.bucket));
            false
        }
        Err(error) => {
            scan.report.unchecked.push(UncheckedBucket {
                bucket: scan.cursor.bucket.clone(),
                reason: error.to_string(),
            });
            false
        }
    };

    let next = if has_more {
        Some(scan.cursor)
    } else if request.bucket.is_none() {
        let next = catalog.bucket_after(Some(&scan.cursor.bucket)).await?;
        next.map(Cursor::start_of)
    } else {
        None
    };
    Ok(VerifyPage {
        report: scan.report,
        next: next.as_ref().map(Cursor::encode),
    })
}

/// The state of verifying one page. `report` always covers exactly the versions before `cursor`, even after an error.
struct Scan {
    cursor: Cursor,
    is_versioned: bool,
    report: VerifyReport,
}

impl Scan {
    /// Checks the bucket's next versions for about `budget`. Returns whether the bucket has more to check.
    async fn run(
        &mut self,
        objects: &Objects,
        depth: Depth,
        budget: Duration,
    ) -> Result<bool, CatalogError> {
        let catalog = &objects.catalog;
        let bucket = catalog.require_bucket(&self.cursor.bucket).await?;
        self.is_versioned = bucket.versioning != Versioning::Unversioned;
        let checker = VersionChecker {
            coordinator: catalog.coordinator(),
            keys: &catalog.kms().verifier(),
            tiers: objects.tier_stores(),
            bucket: bucket.reference,
            depth,
            budget,
        };
        let has_more = match self.cursor.unfinished.clone() {
            Some(to_check) => self.check(&checker, &[to_check]).await.map(|()| true),
            None => self.list_and_check(&checker).await,
        };
        has_more.map_err(CatalogError::Read)
    }

    async fn list_and_check(&mut self, checker: &VersionChecker<'_>) -> Result<bool, ReadError> {
        let limit = match checker.depth {
            Depth::Local => SCHEDULED_PAGE,
            _ => usize::MAX,
        };
        let walk = VersionWalk::new(checker.coordinator, checker.bucket.with_hidden(), limit);
        let (listed, next) = walk.objects(self.cursor.after.clone()).await?;
        let began = Instant::now();
        for batch in batches(listed) {
            self.check(checker, &batch).await?;
            if self.cursor.unfinished.is_some() || began.elapsed() >= checker.budget {
                return Ok(true);
            }
        }
        self.cursor.after = next;
        Ok(self.cursor.after.is_some())
    }

    /// Checks a batch of versions concurrently, and advances the cursor to the first one that is unfinished.
    async fn check(
        &mut self,
        checker: &VersionChecker<'_>,
        batch: &[VersionToCheck],
    ) -> Result<(), ReadError> {
        let checks: Vec<_> = batch
            .iter()
            .map(|to_check| checker.check(to_check))
            .collect();
        let outcomes = join_all(checks).await;

        for (to_check, outcome) in batch.iter().zip(outcomes) {
            let mut unfinished = None;
            if let Some(suspicion) = suspicion(checker, to_check, &outcome) {
                let coordinator = checker.coordinator;
                if checker.depth == Depth::Local {
                    coordinator.room_for_suspicion(FoundBy::Verify).await;
                }
                coordinator.suspect_damage(suspicion);
            }

            match outcome {
                Ok(CheckOutcome::Gone) => {}
                Ok(CheckOutcome::Read {
                    bytes,
                    parity_samples,
                    next_chunk,
                }) => {
                    self.report.parity_samples += parity_samples;
                    self.report.bytes_read += bytes;
                    self.report.versions += u64::from(next_chunk.is_none());
                    unfinished = next_chunk.map(|first_chunk| VersionToCheck {
                        first_chunk,
                        ..to_check.clone()
                    });
                }
                Ok(CheckOutcome::Undecryptable(error)) => {
                    self.add_unreadable(to_check, error.to_string())
                }
                Ok(CheckOutcome::WrongParity(chunk)) => {
                    let version = self.count_faulty(to_check, wrong_parity(chunk));
                    self.report.parity_samples += 1;
                    self.report.wrong_parity.push(version);
                }
                Err(CheckError {
                    error: ReadError::BucketChanged,
                    ..
                }) => return Err(ReadError::BucketChanged),
                Err(failure) => self.add_unreadable(to_check, failure.error.to_string()),
            }

            self.cursor.after = Some((to_check.key.clone(), to_check.version.id));
            self.cursor.unfinished = unfinished;
            if self.cursor.unfinished.is_some() {
                break;
            }
        }
        Ok(())
    }

    fn add_unreadable(&mut self, to_check: &VersionToCheck, reason: String) {
        let version = self.count_faulty(to_check, reason);
        self.report.unreadable.push(version);
    }

    /// Counts a faulty version as checked, and returns a description of it for the caller to add to the report.
    fn count_faulty(&mut self, to_check: &VersionToCheck, reason: String) -> UnreadableVersion {
        let mut version = to_check.version;
        // A lost key is listed as a null version, but `null` may name an intact one.
        version.is_null &= !(self.is_versioned && reason.contains(Loss::Value.reason()));
        let id = VersionId::of(version, to_check.original_id.as_deref());
        self.report.versions += 1;
        UnreadableVersion {
            bucket: self.cursor.bucket.clone(),
            key: to_check.key.as_str().to_owned(),
            version_id: id.as_str().to_owned(),
            reason,
        }
    }
}

/// Returns the report for the damage log, if the outcome of a check calls for one.
fn suspicion(
    checker: &VersionChecker<'_>,
    to_check: &VersionToCheck,
    outcome: &Result<CheckOutcome, CheckError>,
) -> Option<Suspicion> {
    let chunk = match outcome {
        Ok(CheckOutcome::Undecryptable(KmsError::KeyMissing(_) | KmsError::Corrupt(_))) => None,
        Ok(CheckOutcome::WrongParity(chunk)) => Some(*chunk),
        Ok(_) => return None,
        Err(failure) => match failure.error {
            ReadError::Corrupt(_) => failure.chunk,
            // Too few replicas responded. The scheduled verification does not retry, so report the version as suspect, and the
            // damage log will recheck it later.
            ReadError::NotEnoughReplicas(_) if checker.depth == Depth::Local => None,
            _ => return None,
        },
    };
    let bucket = checker.bucket.id;
    let id = to_check.version.id;
    Some(Suspicion {
        chunk,
        ..Suspicion::of_version(bucket, &to_check.key, id, FoundBy::Verify)
    })
}

/// Groups the listed objects into batches, in order. Consecutive small objects share a batch, and each large one gets its own.
fn batches(entries: Vec<WalkedVersion>) -> Vec<Vec<VersionToCheck>> {
    let mut batches = Vec::<Vec<VersionToCheck>>::new();
    let mut was_small = false;
    for entry in entries {
        let is_small = entry.size() <= SMALL_BYTES;
        let to_check = VersionToCheck {
            key: entry.key,
            version: entry.version,
            original_id: entry.original_id,
            first_chunk: 0,
        };
        match batches.last_mut() {
            Some(batch) if is_small && was_small && batch.len() < SMALL_AT_ONCE => {
                batch.push(to_check)
            }
            _ => batches.push(vec![to_check]),
        }
        was_small = is_small;
    }
    batches
}
