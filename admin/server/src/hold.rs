//! Previews what the deletion hold keeps, and releases the hold.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::evidence::deadline::{STATUS_TIMEOUT, in_time};
use crate::lifecycle::PAGE_BUDGET;
use futures_util::{FutureExt as _, TryFutureExt as _, TryStreamExt as _};
use ringfort_admin_api::hold::{DueDeletions, HoldEvidence, PostJobsRelease, ReleasePage};
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::DeletionHold;
use ringfort_kms::Freshness;
use ringfort_lifecycle::{ExpiryKind, ExpiryScan, ScanCursor};
use ringfort_ring::change::{Change, UNCHANGED};
use ringfort_ring::id::Era;
use ringfort_s3::lifecycle::LifecycleDay;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

/// How far a preview has got.
#[derive(Default, Serialize, Deserialize)]
struct ReleaseCursor {
    era: u32,
    /// How many deletions the earlier pages have counted.
    counted: u64,
    /// The last bucket that is finished.
    after: Option<String>,
    /// The bucket that is under way, and its encoded [`ScanCursor`].
    within: Option<(String, Vec<u8>)>,
}

#[cfg(test)]
ringfort_pins::pin!("release-cursor", types: [ReleaseCursor]);

impl ReleaseCursor {
    fn start(era: Era) -> Self {
        Self {
            era: era.0,
            ..Self::default()
        }
    }

    fn parse(place: &str) -> Result<Self, ApiError> {
        let bytes = hex::decode(place).ok();
        let cursor = bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        cursor.ok_or_else(|| ApiError::invalid("`place` must be the previous page's `next`"))
    }
}

pub(crate) async fn release(
    state: AdminState,
    caller: Caller,
    PostJobsRelease { body }: PostJobsRelease,
) -> Result<ReleasePage, ApiError> {
    let layout = state.coordinator.layout();
    let layout = layout.ok_or_else(ApiError::not_formed)?;
    let mut cursor = match &body.place {
        Some(place) => ReleaseCursor::parse(place)?,
        None => ReleaseCursor::start(body.era.map_or(layout.era, Era)),
    };
    let checked = layout.check_release(Era(cursor.era));
    checked.map_err(|why| ApiError::refused(why.to_string()))?;

    let mut page = ReleasePage {
        era: cursor.era,
        ..ReleasePage::default()
    };
    if layout.deletions_held_since_ms.is_some() {
        page = preview(&state, &mut cursor, body.uncounted, PAGE_BUDGET).await?;
        if page.next.is_some() || body.up_to.is_none_or(|limit| cursor.counted > limit) {
            return Ok(page);
        }
        let changed = state.layout_changer()?(Change::ReleaseDeletions(layout.era)).await;
        if let Some(why) = changed.err().filter(|why| why != UNCHANGED) {
            return Err(ApiError::refused(why));
        }
        let era = format!("era {}", cursor.era);
        caller.changed("", "ReleaseDeletions", &era, &cursor.counted.to_string());
        page.is_held = false;
    }
    page.is_held_by_pin = state.coordinator.deletion_hold().await == Some(DeletionHold::BootedPin);
    Ok(page)
}

/// The hold, for the health report. Other findings name the nodes that do not answer.
#[boxed]
pub(crate) async fn evidence(state: &AdminState, freshness: Freshness) -> Option<HoldEvidence> {
    let layout = state.coordinator.layout()?;
    let Some(since_ms) = layout.deletions_held_since_ms else {
        let hold = state.coordinator.deletion_hold().await?;
        return (hold == DeletionHold::BootedPin).then_some(HoldEvidence::BootedPin);
    };
    let mut cursor = ReleaseCursor::start(layout.era);
    let preview = match freshness {
        Freshness::Now => {
            let page = preview(state, &mut cursor, Vec::new(), STATUS_TIMEOUT / 2);
            in_time(page.map_err(|error| error.message).boxed()).await
        }
        Freshness::Recent => Err("scraping metrics lists no buckets".to_owned()),
    };
    Some(HoldEvidence::Unreleased { since_ms, preview })
}

/// Counts for about as long as `budget`. A bucket that cannot be read fails the preview, because anything may be due there.
#[boxed]
async fn preview(
    state: &AdminState,
    cursor: &mut ReleaseCursor,
    uncounted: Vec<String>,
    budget: Duration,
) -> Result<ReleasePage, ApiError> {
    let deadline = Instant::now() + budget;
    let mut page = ReleasePage {
        era: cursor.era,
        is_held: true,
        uncounted,
        ..ReleasePage::default()
    };
    let mut names = state.catalog.bucket_names("", cursor.after.as_deref());
    let mut next = names.try_next().await?;
    while let Some(name) = &next {
        let within = cursor.within.take().filter(|it| it.0 == name.as_str());
        let from = within.map(|(_, scan)| ScanCursor::decode(&scan));
        let failed = |error| unreadable(name.as_str(), error);
        if !page.uncounted.iter().any(|it| it == name.as_str())
            && let Some(bucket) = state.catalog.bucket_fresh(name).await.map_err(failed)?
            && let Some(scan) = count(state, &bucket, from, &mut page)
                .await
                .map_err(failed)?
        {
            cursor.within = Some((name.to_string(), scan.encode()));
        } else {
            cursor.after = Some(name.to_string());
            next = names.try_next().await?;
        }
        if Instant::now() >= deadline {
            break;
        }
    }
    cursor.counted = cursor.counted.saturating_add(page.total());
    page.next = next.map(|_| hex::encode(ringfort_types::extensions::encode(&*cursor)));
    Ok(page)
}

fn unreadable(bucket: &str, error: CatalogError) -> ApiError {
    let mut error = ApiError::from(error);
    error.message = format!(
        "cannot count what is due in the bucket {bucket}: {}. Repair that first. If you cannot, add `--uncounted {bucket}` to \
         `jobs release`: the bucket's rules may then delete what you have not seen",
        error.message
    );
    error
}

/// Adds one listing of a bucket to `page`, and returns where its scan goes on.
async fn count(
    state: &AdminState,
    bucket: &Bucket,
    from: Option<ScanCursor>,
    page: &mut ReleasePage,
) -> Result<Option<ScanCursor>, CatalogError> {
    let one = |what: &str| DueDeletions {
        bucket: bucket.name.to_string(),
        what: what.to_owned(),
        count: 1,
        ..DueDeletions::default()
    };

    // Lifecycle rules will also remove versions that are protected only by snapshots due to be pruned.
    let pruned = state.catalog.preview_pruning(bucket).await?;
    if from.is_none() {
        for _ in pruned.snapshots.list.len()..bucket.snapshots.list.len() {
            page.add(one("snapshot"));
        }
    }
    let Some(lifecycle) = &bucket.lifecycle else {
        return Ok(None);
    };
    let scan = ExpiryScan {
        coordinator: &state.coordinator,
        bucket: &pruned,
        lifecycle,
        day: LifecycleDay::lasting(state.lifecycle_day),
        until_ms: state.now_ms(),
    };
    let scanned = scan.page(from.unwrap_or(ScanCursor::START)).await;
    let scanned = scanned.map_err(CatalogError::Read)?;
    for found in scanned.found {
        if found.what != ExpiryKind::Transition {
            page.add(DueDeletions {
                rule: Some(found.rule),
                bytes: found.bytes,
                ..one(found.what.name())
            });
        }
    }
    Ok(scanned.next)
}
