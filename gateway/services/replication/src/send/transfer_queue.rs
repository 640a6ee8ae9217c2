//! The keys that a link's runs have left to the background.
//!
//! Each piece of work has a register, whose name is a *ticket*: it tells what the work holds up, so one listing serves the status. Only
//! a run adds work, and it sends nothing of a key that has a ticket. A transfer deletes the work that it has done. If it fails, it adds
//! a ticket that says so, and the next run moves the key into the retry queue.

use crate::Replicator;
use crate::link::key::KeyWork;
use crate::send::retry_queue::{RECORD_BYTES_MAX, RetryEntry, split};
use crate::state::record::{LinkIncarnation, LinkName, hash_of};
use parking_lot::Mutex;
use ringfort_admin_api::feed::FeedPosition;
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};

/// With more keys, a pass waits, so that it leaves room for events.
const CROWDED_KEYS: usize = 1_000;
/// With more, a run sends even a large key itself.
const KEYS_MAX: usize = 10_000;
/// Further work on a key joins one of its tickets, and its bytes are not counted.
const TICKETS_PER_KEY: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(
    "{hash}-{}-{}-{}-{since_ms}-{}-{bytes}-{page}",
    u8::from(*has_failed), position.era, position.batch, u8::from(*is_copy)
)]
pub(crate) struct Ticket {
    /// Of the key.
    hash: String,
    /// It sorts last, and so it is deleted last.
    has_failed: bool,
    /// It holds up no event before this position, and no change that was acknowledged before this time.
    pub(crate) position: FeedPosition,
    pub(crate) since_ms: u64,
    /// Whether a full copy waits for it.
    is_copy: bool,
    pub(crate) bytes: u64,
    /// Tells the registers of work that needs several.
    page: u64,
}

impl Ticket {
    pub(crate) fn new(
        key: &ObjectKey,
        (since_ms, position): (u64, FeedPosition),
        is_copy: bool,
    ) -> Self {
        Self {
            hash: hash_of(key),
            has_failed: false,
            position,
            since_ms,
            is_copy,
            bytes: 0,
            page: 0,
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let (hash, numbers) = name.split_once('-')?;
        let numbers = numbers.split('-').map(|it| it.parse::<u64>().ok());
        let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
        let [has_failed, era, batch, since_ms, is_copy, bytes, page] = numbers[..] else {
            return None;
        };
        let era = era.try_into().ok()?;
        Some(Self {
            hash: hash.to_owned(),
            has_failed: has_failed == 1,
            position: FeedPosition { era, batch },
            since_ms,
            is_copy: is_copy == 1,
            bytes,
            page,
        })
    }

    /// Whether it holds up all that the other does.
    fn covers(&self, other: &Self) -> bool {
        self.position <= other.position
            && self.since_ms <= other.since_ms
            && (self.is_copy || !other.is_copy)
            && !self.has_failed
    }
}

/// A link's tickets, by the hash of their key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tickets(pub(crate) BTreeMap<String, BTreeSet<Ticket>>);

impl Tickets {
    fn all(&self) -> impl Iterator<Item = &Ticket> {
        self.0.values().flatten()
    }

    fn insert(&mut self, ticket: Ticket) {
        self.0
            .entry(ticket.hash.clone())
            .or_default()
            .insert(ticket);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// They hold up no change that was acknowledged before this time.
    pub(crate) fn since_ms(&self) -> u64 {
        self.all().map(|it| it.since_ms).min().unwrap_or(u64::MAX)
    }

    pub(crate) fn position(&self) -> Option<FeedPosition> {
        self.all().map(|it| it.position).min()
    }

    pub(crate) fn is_copying(&self) -> bool {
        self.all().any(|it| it.is_copy)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.values().any(has_failed)
    }

    /// Whether their bytes may be fewer than those of their work.
    pub(crate) fn is_partial(&self) -> bool {
        self.0.values().any(|it| it.len() >= TICKETS_PER_KEY)
    }
}

pub(crate) fn has_failed(tickets: &BTreeSet<Ticket>) -> bool {
    tickets.iter().any(|it| it.has_failed)
}

pub(crate) fn bytes_of(tickets: &BTreeSet<Ticket>) -> u64 {
    tickets
        .iter()
        .fold(0, |sum, it| it.bytes.saturating_add(sum))
}

/// The work of one key, as it was read.
pub(crate) struct Claim {
    /// `None` if it is done, or was for an earlier bucket with this name.
    pub(crate) work: Option<KeyWork>,
    /// Why the key has last failed; empty if it has not.
    pub(crate) error: String,
    pub(crate) since_ms: u64,
    entries: Vec<(Ticket, RetryEntry)>,
}

pub(crate) struct TransferQueue<'a> {
    catalog: &'a Catalog,
    folder: String,
    index: Mutex<Tickets>,
    /// The keys that this run has moved into the retry queue.
    parked: Mutex<Vec<Claim>>,
}

impl Replicator {
    /// A link's queue. It seems empty until it is [loaded](TransferQueue::load).
    pub(crate) fn transfer_queue(&self, link: &LinkName) -> TransferQueue<'_> {
        TransferQueue {
            catalog: &self.catalog,
            folder: format!("transfer/{link}/"),
            index: Mutex::default(),
            parked: Mutex::default(),
        }
    }
}

impl TransferQueue<'_> {
    pub(crate) async fn list(&self) -> Result<Tickets, CatalogError> {
        self.list_from("").await
    }

    /// The tickets of one key. A listing is no snapshot, and later work must not be seen without the earlier: that would leave a gap
    /// in the key's history. So this lists them until they are those of the listing before.
    #[boxed]
    pub(crate) async fn confirm(
        &self,
        hash: &str,
        mut listed: BTreeSet<Ticket>,
    ) -> Result<BTreeSet<Ticket>, CatalogError> {
        loop {
            let again = self
                .list_from(hash)
                .await?
                .0
                .remove(hash)
                .unwrap_or_default();
            if again == listed {
                return Ok(again);
            }
            listed = again;
        }
    }

    #[boxed]
    async fn list_from(&self, prefix: &str) -> Result<Tickets, CatalogError> {
        let mut tickets = Tickets::default();
        let folder = format!("{}{prefix}", self.folder);
        let names = self.catalog.replication_records(&folder).await?;
        for ticket in names
            .iter()
            .filter_map(|it| Ticket::parse(&format!("{prefix}{it}")))
        {
            tickets.insert(ticket);
        }
        Ok(tickets)
    }

    pub(crate) async fn load(&self) -> Result<(), CatalogError> {
        let tickets = self.list().await?;
        *self.index.lock() = tickets;
        Ok(())
    }

    pub(crate) fn has(&self, hash: &str) -> bool {
        self.index.lock().0.contains_key(hash)
    }

    pub(crate) fn has_room(&self) -> bool {
        self.index.lock().0.len() < KEYS_MAX
    }

    pub(crate) fn is_crowded(&self) -> bool {
        self.index.lock().0.len() >= CROWDED_KEYS
    }

    /// The tickets of each key whose transfer has failed.
    pub(crate) fn failed(&self) -> Vec<BTreeSet<Ticket>> {
        let index = self.index.lock();
        index
            .0
            .values()
            .filter(|it| has_failed(it))
            .cloned()
            .collect()
    }

    #[boxed]
    pub(crate) async fn add(
        &self,
        mut ticket: Ticket,
        entry: RetryEntry,
    ) -> Result<(), CatalogError> {
        let known = self
            .index
            .lock()
            .0
            .get(&ticket.hash)
            .cloned()
            .unwrap_or_default();
        if known.len() >= TICKETS_PER_KEY {
            let covering = known.into_iter().rfind(|it| it.covers(&ticket));
            ticket = covering.unwrap_or(ticket);
        }
        for work in split(entry.work.clone()) {
            let entry = RetryEntry {
                work,
                ..entry.clone()
            };
            while !self.join(&ticket, &entry).await? {
                (ticket.bytes, ticket.page) = (0, ticket.page + 1);
            }
            self.index.lock().insert(ticket.clone());
        }
        Ok(())
    }

    /// Adds work to a ticket's register, if it fits. Its date then differs, so that a transfer which has read it does not delete it.
    async fn join(&self, ticket: &Ticket, entry: &RetryEntry) -> Result<bool, CatalogError> {
        let join = |slot: &mut Option<RetryEntry>| {
            let mut joined = entry.clone();
            if let Some(found) = slot.clone() {
                joined.failed_ms = joined.failed_ms.max(found.failed_ms + 1);
                if let Some(work) = found.into_work(entry.link_incarnation) {
                    joined.work = merge(joined.work, work);
                }
            }
            let fits = slot.is_none() || encode(&joined).len() <= RECORD_BYTES_MAX;
            if fits {
                *slot = Some(joined);
            }
            fits
        };
        self.catalog
            .update_replication_record(&self.register(ticket), join)
            .await
    }

    /// Reads the tickets of one key.
    #[boxed]
    pub(crate) async fn read(
        &self,
        tickets: &BTreeSet<Ticket>,
        link: LinkIncarnation,
    ) -> Result<Claim, CatalogError> {
        let (mut work, mut error, mut entries) = (None, String::new(), Vec::new());
        for ticket in tickets {
            let register = self.register(ticket);
            let Some(entry) = self
                .catalog
                .replication_record::<RetryEntry>(&register)
                .await?
            else {
                continue;
            };
            if let Some(more) = entry.clone().into_work(link) {
                if !entry.error.is_empty() {
                    error.clone_from(&entry.error);
                }
                if !ticket.has_failed {
                    work = work.into_iter().chain([more]).reduce(merge);
                }
            }
            entries.push((ticket.clone(), entry));
        }
        let since_ms = entries.iter().map(|it| it.0.since_ms).min().unwrap_or(0);
        Ok(Claim {
            work,
            error,
            since_ms,
            entries,
        })
    }

    /// Deletes what was read. Work that has joined it since stays.
    #[boxed]
    pub(crate) async fn remove(&self, claim: &Claim) -> Result<(), CatalogError> {
        for (ticket, read) in &claim.entries {
            let remove = |slot: &mut Option<RetryEntry>| drop(slot.take_if(|it| *it == *read));
            self.catalog
                .update_replication_record(&self.register(ticket), remove)
                .await?;
        }
        Ok(())
    }

    /// Leaves only the deletions of what was read. Work that has joined it since stays.
    #[boxed]
    pub(crate) async fn note_versions_sent(&self, claim: &Claim) -> Result<(), CatalogError> {
        for (ticket, read) in &claim.entries {
            let note = |slot: &mut Option<RetryEntry>| {
                if let Some(entry) = slot.as_mut().filter(|it| **it == *read) {
                    entry.work.changed = Some(BTreeSet::new());
                }
            };
            let register = self.register(ticket);
            let noted = self.catalog.update_replication_record(&register, note);
            noted.await?;
        }
        Ok(())
    }

    /// Asks the next run to move a key into the retry queue.
    #[boxed]
    pub(crate) async fn fail(&self, claim: &Claim, error: String) -> Result<(), CatalogError> {
        let Some((ticket, entry)) = claim.entries.first().cloned() else {
            return Ok(());
        };
        let ticket = Ticket {
            has_failed: true,
            bytes: 0,
            ..ticket
        };
        let work = KeyWork::new(entry.work.key.clone(), entry.work.reason);
        self.join(
            &ticket,
            &RetryEntry {
                work,
                error,
                ..entry
            },
        )
        .await
        .map(drop)
    }

    pub(crate) fn note_parked(&self, claim: Claim) {
        self.parked.lock().push(claim);
    }

    /// Call it only once the link's record counts those keys.
    #[boxed]
    pub(crate) async fn remove_parked(&self) -> Result<(), CatalogError> {
        let parked = std::mem::take(&mut *self.parked.lock());
        for claim in &parked {
            self.remove(claim).await?;
        }
        Ok(())
    }

    /// Deletes the work of a link that has ended.
    #[boxed]
    pub(crate) async fn clear(&self, tickets: Tickets) -> Result<(), CatalogError> {
        for ticket in tickets.0.into_values().flatten() {
            let clear = |slot: &mut Option<RetryEntry>| *slot = None;
            self.catalog
                .update_replication_record(&self.register(&ticket), clear)
                .await?;
        }
        Ok(())
    }

    fn register(&self, ticket: &Ticket) -> String {
        format!("{}{ticket}", self.folder)
    }
}

/// The work of both, in whichever order they came.
fn merge(mut one: KeyWork, other: KeyWork) -> KeyWork {
    let changed =
        Option::zip(one.changed.as_ref(), other.changed.as_ref()).map(|(one, other)| one | other);
    let marker = one.marker.max(other.marker);
    one.add_queued(other);
    (one.changed, one.marker) = (changed, marker);
    one
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::link::reason::SyncReason;
    use ringfort_catalog::testing::OneNode;
    use ringfort_ring::id::Generation;
    use ringfort_types::id::BucketId;

    const LINK: LinkIncarnation = LinkIncarnation {
        bucket: BucketId([1; 16]),
        since: Generation(0),
    };

    async fn add(queue: &TransferQueue<'_>, batch: u64, removed: usize) {
        let key = ObjectKey::parse("key").unwrap();
        let ticket = Ticket::new(&key, (batch, FeedPosition { era: 0, batch }), false);
        let mut work = KeyWork::new(key, SyncReason::Change);
        work.changed = None;
        work.removed = (0..removed)
            .map(|it| (format!("{batch}-{it:032}"), None))
            .collect();
        let entry = RetryEntry {
            link_incarnation: LINK,
            work,
            error: String::new(),
            failed_ms: 0,
        };
        queue.add(ticket, entry).await.unwrap();
    }

    async fn claim(queue: &TransferQueue<'_>) -> Claim {
        let tickets = queue.list().await.unwrap().0.into_values().next();
        queue.read(&tickets.unwrap(), LINK).await.unwrap()
    }

    fn queue_in(catalog: &Catalog) -> TransferQueue<'_> {
        TransferQueue {
            catalog,
            folder: "transfer/link/".to_owned(),
            index: Mutex::default(),
            parked: Mutex::default(),
        }
    }

    #[tokio::test]
    async fn work_that_comes_during_a_transfer_outlives_it() {
        let catalog = OneNode::default().catalog();
        let queue = queue_in(&catalog);
        add(&queue, 1, 0).await;
        let read = claim(&queue).await;
        add(&queue, 1, 0).await;
        queue.remove(&read).await.unwrap();
        queue.remove(&claim(&queue).await).await.unwrap();
        assert!(queue.list().await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_version_that_comes_during_a_transfer_does_not_count_as_sent() {
        let catalog = OneNode::default().catalog();
        let queue = queue_in(&catalog);
        add(&queue, 1, 1).await;
        let stale = claim(&queue).await;
        add(&queue, 1, 0).await;
        for (read, is_sent) in [(stale, false), (claim(&queue).await, true)] {
            queue.note_versions_sent(&read).await.unwrap();
            assert_eq!(
                claim(&queue).await.work.unwrap().has_only_deletions(),
                is_sent
            );
        }
    }

    #[tokio::test]
    async fn a_busy_key_has_few_tickets_and_loses_no_deletion() {
        let catalog = OneNode::default().catalog();
        let queue = queue_in(&catalog);
        add(&queue, 0, 1_000).await;
        for batch in 1..=30 {
            add(&queue, batch, 1).await;
        }
        let claim = claim(&queue).await;
        assert_eq!((claim.entries.len(), claim.since_ms), (TICKETS_PER_KEY, 0));
        assert_eq!(claim.work.unwrap().removed.len(), 1_030);
    }
}
