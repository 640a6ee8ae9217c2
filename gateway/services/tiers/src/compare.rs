//! Finds the bodies that versions need, and that a tier's store has lost. It only reports: nothing is deleted or moved because of it.
//!
//! The store's listing clears a body, but never convicts one, because a listing may be incomplete. A loss needs two reads that fail
//! with the store's own word, and a version that still has the body afterwards.

use super::Tiers;
use super::ledger::{EntryVerdict, LedgerEntry, retry_conflicts};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_admin_api::damage::DamageCause;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ReadError;
use ringfort_jobs::report;
use ringfort_objects::damage::LoggedDamage;
use ringfort_objects::tier_store::{RemoteBody, TierClient};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{ChunkRef, ObjectHead};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const AT_ONCE: usize = 16;
/// A scan reads back so many bodies, and of each at least one chunk and about so many bytes.
const SAMPLES_MAX: u64 = 16;
const SAMPLE_BYTES: u64 = 4 << 20;
const EXAMPLES_MAX: usize = 16;
/// How long a loss waits for room in the queue of the damage log.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);

/// What a scan has found out about the bodies that versions need.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Comparison {
    /// The ledger's entries that it has covered. It is fewer than all if a part of the scan compared nothing.
    pub(super) entries: u64,
    pub(super) intact: u64,
    pub(super) sampled: u64,
    /// Without the losses that an operator has accepted.
    pub(super) missing: u64,
    /// The id and size of the first missing ones.
    pub(super) examples: Vec<(UploadId, u64)>,
    /// The store's refusal to show its lifecycle rules.
    pub(super) hidden_rules: Option<String>,
}

/// A body that a version had when its entry was judged.
pub(super) struct NeededBody {
    pub(super) entry: LedgerEntry,
    pub(super) head: Box<ObjectHead>,
}

/// What has become of the losses that a scan has found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LossState {
    /// The damage log has one of them, and checks it.
    Logged,
    /// One still counts, but the log does not have it: it is on its way there, or the body is back.
    Unlogged,
    /// All examples were deleted or accepted.
    Settled,
}

/// How much of a body is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// Nothing, if the listing shows its objects.
    Listing,
    Sample,
    Whole,
}

enum BodyState {
    Intact,
    Lost,
    /// It was deleted, moved or accepted as lost.
    Excused,
}

type ListedSizes = BTreeMap<String, u64>;

impl Tiers {
    /// Compares a page of bodies with the store. `population` is about how many the tier has; `None` takes no samples. Returns why
    /// bodies could not be checked.
    pub(super) async fn compare(
        &self,
        client: &Arc<TierClient>,
        bodies: &[NeededBody],
        population: Option<u64>,
        comparison: &mut Comparison,
    ) -> Vec<OperationError> {
        // The versions were read first, so the store had all their objects before this listing.
        let (opened, sizes) = match open_and_list(client, bodies).await {
            Ok(found) => found,
            Err(error) => return vec![error.into()],
        };
        let environment = self.coordinator().environment();
        let mut checks = Vec::new();
        for (body, opened) in bodies.iter().zip(opened) {
            let is_sampled = comparison.sampled < SAMPLES_MAX
                && population.is_some_and(|it| environment.random_below(it.max(1)) < SAMPLES_MAX);
            comparison.sampled += u64::from(is_sampled);
            let depth = match is_sampled {
                true => Depth::Sample,
                false => Depth::Listing,
            };
            checks.push(self.check_body(client, body, opened, &sizes, depth).boxed());
        }
        let states: Vec<_> = stream::iter(checks).buffered(AT_ONCE).collect().await;
        let mut errors = Vec::new();
        for (body, state) in bodies.iter().zip(states) {
            match state {
                Ok(BodyState::Intact) => comparison.intact += 1,
                Ok(BodyState::Lost) => comparison.note_loss(body),
                Ok(BodyState::Excused) => {}
                Err(error) => errors.push(error),
            }
        }
        errors
    }

    /// Asks only the cluster, so it costs the store nothing.
    pub(super) async fn follow_losses(
        &self,
        tier: &str,
        comparison: &Comparison,
    ) -> Result<LossState, OperationError> {
        for &(id, size) in &comparison.examples {
            let Some(entry) = self.entry(tier, id, size).await?.value().cloned() else {
                continue;
            };
            if let EntryVerdict::Needed(head) = self.judge(&entry).await? {
                match self.logged(&NeededBody { entry, head }).await? {
                    Some(LoggedDamage::Accepted) => {}
                    Some(LoggedDamage::Open(_)) => return Ok(LossState::Logged),
                    None => return Ok(LossState::Unlogged),
                }
            }
        }
        Ok(LossState::Settled)
    }

    async fn check_body(
        &self,
        client: &Arc<TierClient>,
        body: &NeededBody,
        opened: Option<RemoteBody>,
        sizes: &ListedSizes,
        depth: Depth,
    ) -> Result<BodyState, OperationError> {
        let depth = match self.logged(body).await? {
            Some(LoggedDamage::Accepted) => return Ok(BodyState::Excused),
            // A reader may have met damage that no listing shows.
            Some(LoggedDamage::Open(DamageCause::TieredBodyLost | DamageCause::Suspected)) => {
                Depth::Whole
            }
            Some(LoggedDamage::Open(_)) | None => depth,
        };
        let start = self.coordinator().environment().random_below(u64::MAX);
        let mut outcome = self
            .examine(client, body, opened, sizes, (depth, start))
            .await;
        if matches!(outcome, Err(ReadError::Corrupt(_))) {
            // Bytes can also be damaged on their way here.
            outcome = self
                .examine(client, body, None, sizes, (depth, start))
                .await;
        }
        match outcome {
            Ok(()) => {
                if depth == Depth::Whole {
                    // The log's own check ends the record.
                    self.report_suspicion(body).await;
                }
                Ok(BodyState::Intact)
            }
            Err(ReadError::Corrupt(_)) => {
                // A deletion or a move takes the objects with it.
                let verdict = retry_conflicts(|| self.judge(&body.entry).boxed()).await?;
                if !matches!(verdict, EntryVerdict::Needed(_)) {
                    return Ok(BodyState::Excused);
                }
                self.report_suspicion(body).await;
                Ok(BodyState::Lost)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// `start` is a random number, which places the sample.
    async fn examine(
        &self,
        client: &Arc<TierClient>,
        body: &NeededBody,
        opened: Option<RemoteBody>,
        sizes: &ListedSizes,
        (depth, start): (Depth, u64),
    ) -> Result<(), ReadError> {
        let remote = match opened {
            Some(remote) => remote,
            None => open(client, body).await?,
        };
        let segments = remote.segment_sizes();
        let is_listed = |(key, len): &(String, u64)| sizes.get(key) == Some(len);
        if !segments.iter().all(is_listed) {
            remote.probe().await?;
        }
        // An object that is too long passes the probe, but somebody has replaced it.
        let is_replaced = segments.iter().any(|it| sizes.get(&it.0) > Some(&it.1));
        let indexes = match depth {
            _ if is_replaced => 0..remote.list.chunks.len(),
            Depth::Whole => 0..remote.list.chunks.len(),
            Depth::Sample => sample(&remote.list.chunks, start),
            Depth::Listing => return Ok(()),
        };
        let mut chunks = remote.chunks(self.coordinator(), indexes);
        while chunks.try_next().await?.is_some() {
            report::note_progress();
        }
        Ok(())
    }

    async fn logged(&self, body: &NeededBody) -> Result<Option<LoggedDamage>, OperationError> {
        let address = &body.entry.address;
        let logged = self
            .objects
            .logged_damage(address.bucket_id, &address.key, &body.head);
        Ok(logged.await?)
    }

    async fn report_suspicion(&self, body: &NeededBody) {
        let (coordinator, address) = (self.coordinator(), &body.entry.address);
        let room = coordinator.room_for_suspicion(FoundBy::TierScan);
        // A queue that overflows makes the cluster verify all versions.
        let _ = tokio::time::timeout(ROOM_TIMEOUT, room).await;
        coordinator.suspect_damage(Suspicion::of_version(
            address.bucket_id,
            &address.key,
            body.head.version,
            FoundBy::TierScan,
        ));
    }
}

impl Comparison {
    /// Whether every missing body is among the examples.
    pub(super) fn names_all_losses(&self) -> bool {
        self.missing <= self.examples.len() as u64
    }

    fn note_loss(&mut self, body: &NeededBody) {
        self.missing += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push((body.entry.name.id, body.head.size));
        }
    }
}

/// Opens each body, and looks its segments up in the listing. A body whose list is damaged is `None`.
async fn open_and_list(
    client: &Arc<TierClient>,
    bodies: &[NeededBody],
) -> Result<(Vec<Option<RemoteBody>>, ListedSizes), ReadError> {
    let opening: Vec<_> = bodies.iter().map(|it| open(client, it).boxed()).collect();
    let mut opening = stream::iter(opening).buffered(AT_ONCE);
    let (mut opened, mut folders) = (Vec::new(), BTreeMap::<String, BTreeSet<String>>::new());
    for body in bodies {
        let remote = match opening.next().await {
            Some(Err(ReadError::Corrupt(_))) | None => None,
            Some(remote) => Some(remote?),
        };
        let name = body.entry.name;
        let keys = folders
            .entry(client.folder(name.cluster, name.era))
            .or_default();
        keys.extend(
            remote
                .iter()
                .flat_map(RemoteBody::segment_sizes)
                .map(|it| it.0),
        );
        opened.push(remote);
    }
    let mut sizes = ListedSizes::new();
    for (folder, keys) in &folders {
        sizes.extend(client.listed_sizes(folder, keys).await?);
    }
    Ok((opened, sizes))
}

async fn open(client: &Arc<TierClient>, body: &NeededBody) -> Result<RemoteBody, ReadError> {
    let no_body = || ReadError::Corrupt("the version has no body in a tier".to_owned());
    let tiered = body.head.tiered().ok_or_else(no_body)?;
    client.open_uncached(&tiered, body.head.size).await
}

/// Consecutive chunks around the one that a random number picks: all of a small body, and at least one.
fn sample(chunks: &[ChunkRef], random: u64) -> Range<usize> {
    let longest = chunks.iter().map(|it| u64::from(it.len)).max().unwrap_or(0);
    let count = usize::try_from(SAMPLE_BYTES / longest.max(1)).map_or(1, |it| it.max(1));
    let count = count.min(chunks.len());
    let starts = (chunks.len() - count + 1) as u64;
    let start = usize::try_from(random % starts).unwrap_or(0);
    start..start + count
}
