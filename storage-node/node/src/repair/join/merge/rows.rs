//! Merges the rows of disks that were restored from backups. It scans all of them in key order, and keeps the newest value of
//! each row.

use super::{DAMAGED, Merge, MergeResult, PIECE, Survey, any};
use futures_util::future::try_join_all;
use ringfort_coordinator::RegisterState as _;
use ringfort_engine::compare::row_order_key;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::restore::{ANY_EPOCH, is_perhaps_deleted};
use ringfort_ring::salvage::may_hide_deletion;
use ringfort_types::catalog::{UNCONFIRMED_PREFIX as ASIDE, set_aside};
use ringfort_types::id::{BucketId, Payload, RowKey};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{FetchRowsRequest, FetchedRow, RestoreMark, ScanRowsRequest};
use std::collections::BTreeMap;

const FETCHED_AT_ONCE: usize = 64;

/// A row, and the disks that hold it, lowest ballot first.
struct Listed {
    key: RowKey,
    partition: PartitionId,
    held: Vec<(Ballot, DiskId)>,
}

impl Listed {
    fn request(&self, disk: DiskId) -> FetchRowsRequest {
        let rows = vec![(any(disk), self.partition, ANY_EPOCH, self.key.clone())];
        FetchRowsRequest { rows }
    }
}

impl Merge<'_> {
    pub(super) async fn merge_rows(&self, survey: &Survey) -> MergeResult<()> {
        let scans = survey.scans(|id, _| {
            // Equal checksums show equal ballots, but not that this disk can read the rows that a former member will delete.
            let former = survey.former_with_rows(id).fold(0, |all, it| all | it.rows);
            let copies = survey.copies[&id].iter();
            copies.fold(former, |all, it| {
                all | survey.differing[&(id, it.disk)].rows
            })
        });
        // The scan that is furthest behind comes first.
        let mut cursors = BTreeMap::from_iter(scans.keys().map(|disk| ((None, *disk), None)));
        let mut listed: BTreeMap<_, Listed> = BTreeMap::new();

        while let Some(((_, disk), after)) = cursors.pop_first() {
            let wanted = scans[&disk].clone();
            let limit = PIECE;
            let request = ScanRowsRequest {
                wanted,
                after,
                limit,
            };
            let (reply, _) = self.ask(disk, request).await?;
            for (key, partition, ballot) in reply.rows {
                let entry = listed.entry(Some(row_order_key(&key)));
                let Listed { held, .. } = entry.or_insert(Listed {
                    key,
                    partition,
                    held: Vec::new(),
                });
                held.push((ballot, disk));
                held.sort_unstable();
            }
            if let Some(last) = reply.examined {
                cursors.insert((Some(row_order_key(&last)), disk), Some(last));
            }

            // Take the rows up to the position of the slowest disk's scan. For each of these rows, all disks that hold it are now
            // known.
            let rest = cursors.keys().next().map(|it| listed.split_off(&it.0));
            let passed = std::mem::replace(&mut listed, rest.unwrap_or_default());
            let passed = Vec::from_iter(passed.into_values());

            // A row is doubted if it may have been deleted between one disk's backup and another's. The evidence is that a disk
            // lacks the row. But once members have finished merging, former members start to discard their rows, and every row
            // would look deleted. So confirm any doubt with a fresh survey, which doubts nothing if a member has finished.
            let fresh = match passed.iter().any(|row| self.is_doubted(survey, row)) {
                true => self.survey().await?,
                false => Survey::default(),
            };
            for some in passed.chunks(FETCHED_AT_ONCE) {
                self.take_rows(some, [survey, &fresh]).await?;
            }
        }
        Ok(())
    }

    async fn take_rows(&self, rows: &[Listed], surveys: [&Survey; 2]) -> MergeResult<()> {
        let is_doubted = |row: &Listed| surveys.iter().all(|it| self.is_doubted(it, row));
        let fetches = rows
            .iter()
            .map(|it| self.fetch(surveys[0], it, is_doubted(it)));
        let fetched = try_join_all(Vec::from_iter(fetches)).await?;

        let mut doubted = Vec::new();
        let mut stores = Vec::new();
        for (listed, fetched) in rows.iter().zip(fetched) {
            let key = &listed.key;
            let to = self.partitions.get(&listed.partition);
            let (Some((mut row, mut body)), Some(to)) = (fetched, to) else {
                continue;
            };
            let is_live = || KeyState::decode(&row.state).is_ok_and(|it| it.head.is_some());
            if is_doubted(listed) && key.part.is_none() && is_live() {
                tracing::warn!(bucket = %key.bucket, key = ?key.key.split().0, "restoring a key that was perhaps deleted");
                doubted.push(RowKey::object(key.bucket, key.key.without_version()));
                if let Some(aside) = set_aside(key) {
                    let body = std::mem::take(&mut body);
                    self.disk.copy_row(to, aside, row.clone(), body).await?;
                    // The row is a credential that may have been deleted, so it has just been copied to the key `aside`. Replace
                    // the original with a tombstone. Derive the tombstone's ballot from the row's ballot, so that all members
                    // write the same tombstone.
                    row.accepted = Ballot::last_at(row.accepted.time);
                    row.state = KeyState::default().encode();
                }
            }
            stores.push(self.disk.copy_row(to, key.clone(), row, body));
        }

        // Save the `doubted` keys, which may have been deleted, before storing their rows. The only evidence for a deletion may
        // be that this disk lacks the row. If the rows were stored first, a crash could leave neither that evidence nor the list.
        let listed = self.disk.start().mark.lock().perhaps_deleted.len();
        if !doubted.is_empty() && listed < RestoreMark::LISTED_MAX {
            let list = |mark: &mut RestoreMark| mark.perhaps_deleted.extend(doubted);
            self.disk.change_mark(list).await?;
            self.disk.start().note_doubts();
        }
        Ok(try_join_all(stores).await.map(drop)?)
    }

    /// Fetches the newest readable value of a row from the disks that list the row. Returns `None` if no value is readable, or if
    /// this disk already has that value. A value that is damaged on all disks is returned as it is, so that
    /// no older one takes its place.
    ///
    /// `is_doubted` means that the row may have been deleted. A doubted row is fetched even if this disk already has it, because
    /// the caller needs the value to decide whether to report the row.
    async fn fetch(
        &self,
        survey: &Survey,
        listed: &Listed,
        is_doubted: bool,
    ) -> MergeResult<Option<(FetchedRow, Payload)>> {
        let Listed { key, held, .. } = listed;
        let former = Vec::from_iter(survey.former_with_rows(listed.partition).map(|it| it.disk));
        let mut damaged: Option<FetchedRow> = None;
        for holders in held.chunk_by(|one, other| one.0 == other.0).rev() {
            let ballot = holders[0].0;
            let is_own = !is_doubted && holders.contains(&(ballot, self.disk.id()));
            // The members can repair each other later, but a former member's copy is gone by then.
            if is_own && (former.is_empty() || self.can_read(key).await?) {
                break;
            }

            let mut sources = Vec::from_iter(holders.iter().rev().map(|it| it.1));
            sources.sort_by_key(|it| former.contains(it));
            for disk in sources {
                let (mut reply, body) = self.ask(disk, listed.request(disk)).await?;
                if let Some(row) = reply.rows.pop().flatten() {
                    if is_whole(key, &row) {
                        // A full disk leaves a member's copy to later repair, so that the partition can still open.
                        let can_wait =
                            is_own && !former.contains(&disk) && !self.disk.has_room_for_copies();
                        return Ok((!can_wait).then_some((row, body)));
                    }
                    damaged = damaged.filter(|it| !is_lost(&it.state)).or(Some(row));
                }
                tracing::error!(%disk, ?key, "a restored row cannot be read; trying its other copies");
            }

            // A former member that the merge leaves out has not listed its rows. A ballot identifies its value, so taking this
            // one from there brings back nothing stale.
            for &disk in former
                .iter()
                .filter(|it| !holders.contains(&(ballot, **it)))
            {
                if let Some((mut reply, body)) =
                    self.ask_unless(DAMAGED, disk, listed.request(disk)).await?
                    && let Some(row) = reply.rows.pop().flatten()
                    && row.accepted == ballot
                    && is_whole(key, &row)
                {
                    return Ok(Some((row, body)));
                }
            }

            // This disk's own damaged record stays, because a bad sector may recover.
            if is_own {
                return Ok(None);
            }
            if damaged.is_some() {
                break;
            }
        }
        Ok(damaged.map(|row| (row, Payload::new())))
    }

    /// Whether this disk can read all of its value of a row.
    async fn can_read(&self, key: &RowKey) -> MergeResult<bool> {
        let engine = self.disk.engine();
        let Some(row) = engine.look_up(|it| it.row(key)).await? else {
            return Ok(false);
        };
        let Ok(body) = engine.body(&row).await else {
            return Ok(false);
        };
        let own = FetchedRow {
            accepted: row.ballot,
            state: row.state,
            body_len: u32::try_from(body.len())?,
        };
        Ok(is_whole(key, &own))
    }

    fn is_doubted(&self, survey: &Survey, listed: &Listed) -> bool {
        let Listed { key, held, .. } = listed;
        let is_aside = key.bucket == BucketId::SYSTEM && key.key.as_str().starts_with(ASIDE);
        let is_internal =
            is_aside || key.bucket.is_feed_log() || key.bucket == BucketId::TIER_LEDGER;
        let copies = survey.copies.get(&listed.partition);
        !is_internal
            && copies.is_some_and(|copies| match self.salvaging_members(listed.partition) {
                Some(members) => may_hide_deletion(members, copies, held),
                None => is_perhaps_deleted(copies, held),
            })
    }
}

/// Whether a fetched row has its state and its inline body.
fn is_whole(key: &RowKey, row: &FetchedRow) -> bool {
    let lacks_body = |state: KeyState| state.inline_len() > 0 && row.body_len == 0;
    !is_lost(&row.state)
        && (key.part.is_some() || !KeyState::decode(&row.state).is_ok_and(lacks_body))
}
