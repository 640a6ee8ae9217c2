//! Lists the keys in some shards of a bucket on one node, merging the rows of its disks in key order. Keys under a common prefix
//! yield one entry, and the rest of them are skipped. Each request is limited in time and in the number of rows examined.
//!
//! A disk also skips its *dead runs*: ranges of deleted rows that it knows to be chosen (docs/internals/design/listings.md).

use super::{DiskReplica, node_error};
use ringfort_engine::{Engine, EngineError, ListedRow, TimeSlice, is_bare};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Generation, Incarnation, Shard};
use ringfort_ring::placement;
use ringfort_ring::register::acceptor::{self, Reason, Refusal, Slot};
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::{DecodeError, KeyState};
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::glance::{mentions_uploads, object_summary};
use ringfort_wire::message::{
    After, BRIEF_DEAD_ROWS, BRIEF_LISTING, ListEntry, ListReply, ListRequest, ListWhat,
    NoteDeadRowsReply, NoteDeadRowsRequest, ObjectSummary, RaiseRequest, SPARSE_LISTING,
    ShardClaim, UploadSummary, common_prefix,
};
use std::collections::{HashSet, VecDeque};
use std::ops::Bound;

/// Rows that a cursor fetches at a time.
const BATCH: usize = 256;
/// How many rows a cursor fetches after it has skipped a common prefix or a key's versions. The batch is small, because the
/// very next row may cause another skip.
const BATCH_AFTER_JUMP: usize = 4;
/// How many rows a cursor fetches at a time near the expected end of a page.
const BATCH_NEAR_END: usize = 16;
/// The maximum number of entries in one reply, whatever was requested. The reply must fit in a network frame.
pub(super) const ENTRIES_MAX: usize = 5_000;
/// The maximum total size of the entries in one reply: half of a network frame.
pub(super) const BYTES_MAX: usize = 2 * 1024 * 1024;
/// The maximum number of rows to examine for one reply, whatever was requested.
const EXAMINE_MAX: u32 = 50_000;

/// Runs a listing on the disks that the request names.
pub(crate) async fn list(
    disks: &[DiskReplica],
    request: ListRequest,
) -> Result<ListReply, NodeError> {
    let sources = match sources(disks, &request).await? {
        Ok(sources) => sources,
        Err((shard, refusal)) => return Ok(ListReply::Refused { shard, refusal }),
    };
    walking(sources, move |sources| {
        show(Walk::new(sources, &request, None), &request)
    })
    .await
}

/// Returns the engine of each requested disk, with the shards to list on it. If a disk refuses a shard, for example because of
/// a wrong epoch, returns that shard and the refusal instead.
pub(super) async fn sources(
    disks: &[DiskReplica],
    request: &ListRequest,
) -> Result<Result<Vec<Source>, (Shard, Refusal)>, NodeError> {
    if request.delimiter.as_deref() == Some("") {
        return Err(NodeError::malformed("the delimiter is empty"));
    }

    let mut sources = Vec::new();
    for disk in disks {
        let claims: Vec<ShardClaim> = request
            .shards
            .iter()
            .filter(|claim| claim.to.disk == disk.id())
            .copied()
            .collect();
        if claims.is_empty() {
            continue;
        }

        disk.adopt_generation(request.bucket, request.generation)
            .await?;
        for claim in &claims {
            disk.wait_while_closed(claim.partition).await?;
            if let Err(refusal) = disk.admit_shard(request.bucket, request.generation, claim)? {
                return Ok(Err((claim.shard, refusal)));
            }
        }

        let mut is_asked = vec![false; usize::from(request.shard_count.max(1))];
        for claim in &claims {
            if let Some(it) = is_asked.get_mut(usize::from(claim.shard.0)) {
                *it = true;
            }
        }
        sources.push((disk.inner.engine.clone(), is_asked));
    }

    let named: HashSet<_> = request.shards.iter().map(|claim| claim.to.disk).collect();
    if named
        .iter()
        .any(|disk| disks.iter().all(|one| one.id() != *disk))
    {
        return Err(NodeError::new(
            NodeErrorCode::NotMember,
            "a requested disk does not belong to this node",
        ));
    }
    Ok(Ok(sources))
}

/// Runs a walk of the index on a blocking thread.
pub(super) async fn walking<T: Send + 'static>(
    sources: Vec<Source>,
    walk: impl FnOnce(Vec<Source>) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, NodeError> {
    let first = sources.first().map(|(engine, _)| engine.clone());
    let walked = match first {
        None => walk(sources),
        Some(engine) if sources.len() == 1 => engine.scanning(|| walk(sources)).await,
        Some(engine) => engine.scanning_several(|| walk(sources)).await,
    };
    walked.map_err(node_error)
}

impl DiskReplica {
    /// Checks that a request for one shard is up to date. Both the partition's epoch and the bucket's generation must be current.
    ///
    /// If this disk no longer holds the shard, the result is a refusal with the request's own epoch. It is not an error, because
    /// an error would fail the request for this node's other shards too.
    fn admit_shard(
        &self,
        bucket: BucketId,
        generation: Generation,
        claim: &ShardClaim,
    ) -> Result<Result<(), Refusal>, NodeError> {
        match self.guard(claim.to, claim.partition, bucket) {
            Ok(guard) => Ok(acceptor::admit(
                &Slot::default(),
                &guard,
                claim.epoch,
                generation,
            )),
            Err(error) if error.code == NodeErrorCode::NotMember => Ok(Err(Refusal {
                reason: Reason::Epoch,
                past: Ballot::ZERO,
                floor: Ballot::ZERO,
                bound: Timestamp::ZERO,
                epoch: claim.epoch,
                generation,
                clock_ms: self.inner.environment.now_ms(),
            })),
            Err(error) => Err(error),
        }
    }

    /// Lets later listings skip the dead rows that a gateway has found chosen. A chosen value stays chosen in later epochs, so the
    /// request names none.
    pub(crate) async fn note_dead(
        &self,
        request: NoteDeadRowsRequest,
    ) -> Result<NoteDeadRowsReply, NodeError> {
        let engine = self.engine();
        let noted = engine.note_dead_rows(request.bucket, request.what, request.rows);
        noted.await.map_err(node_error)?;
        Ok(NoteDeadRowsReply {})
    }

    /// Raises a bucket's generation on this disk. The generation is the version of the bucket's settings, and the disk refuses
    /// requests with an older one.
    ///
    /// Returns a refusal if the disk already has a newer generation, or if `claim` has the wrong epoch for its partition.
    pub(crate) async fn raise(
        &self,
        request: &RaiseRequest,
        claim: &ShardClaim,
    ) -> Result<Option<Refusal>, NodeError> {
        self.adopt_generation(request.bucket, request.generation)
            .await?;
        self.wait_while_closed(claim.partition).await?;
        let admitted = self.admit_shard(request.bucket, request.generation, claim)?;
        Ok(admitted.err())
    }
}

/// A disk's engine, and for each shard whether it is requested from that disk.
pub(super) type Source = (Engine, Vec<bool>);

/// Rows of one disk in order, fetched in batches.
struct Cursor {
    engine: Engine,
    slice: TimeSlice,
    is_asked: Vec<bool>,
    batch: VecDeque<ListedRow>,
    /// How many rows to read next.
    batch_len: usize,
    /// How many rows the page is likely to need from this disk.
    expected: usize,
    /// How many rows this cursor has read.
    fetched: usize,
    next: Option<Bound<Vec<u8>>>,
    /// Whether [`Cursor::advance`] has stopped at the first buffered row.
    is_ready: bool,
}

impl Cursor {
    /// Moves to the next row that the listing must examine, if there is one before `up_to`.
    ///
    /// Skips at most one dead run, which bounds the work. If another run follows at once, its first row is sent. The gateway
    /// reports such rows again, and that joins the runs.
    fn advance(&mut self, request: &ListRequest, up_to: Option<&[u8]>) -> Result<(), EngineError> {
        self.fill(request, up_to)?;
        if !self.is_ready
            && let Some(row) = self.batch.front()
            && let Some(end) = self.engine.dead_run_end(request.bucket, request.what, row)
        {
            self.seek(&end);
            self.fill(request, up_to)?;
        }
        self.is_ready = true;
        Ok(())
    }

    fn pop(&mut self) -> Option<ListedRow> {
        self.is_ready = false;
        self.batch.pop_front()
    }

    /// Makes sure that the next row is buffered, if there is one before `up_to`.
    fn fill(&mut self, request: &ListRequest, up_to: Option<&[u8]>) -> Result<(), EngineError> {
        while self.batch.is_empty() {
            let Some(from) = self.next.take() else {
                return Ok(());
            };
            self.batch_len = self.batch_len.min(self.slice.next_batch());
            let rows = self.engine.list_objects(
                request.bucket,
                from.as_ref().map(Vec::as_slice),
                up_to,
                self.batch_len,
                is_sparse(request),
            )?;

            if rows.len() == self.batch_len
                && let Some(last) = rows.last()
            {
                self.next = Some(Bound::Excluded(last.key.as_bytes().to_vec()));
            }
            self.fetched += rows.len();
            self.batch = rows.into();
            for row in self.batch.iter_mut().filter(|row| is_lost(&row.state)) {
                show_lost(row, self.engine.disk_id(), request);
            }

            // Use smaller batches near the page's expected end, so that few rows are read in vain.
            let distance = self.expected.abs_diff(self.fetched);
            self.batch_len = distance
                .clamp(BATCH_NEAR_END, BATCH)
                .min(4 * self.batch_len);
        }
        Ok(())
    }

    /// Whether the cursor needs another batch but has used up its time slice.
    fn is_out_of_time(&self) -> bool {
        self.batch.is_empty() && self.next.is_some() && self.slice.is_over()
    }

    fn head(&self) -> Option<&[u8]> {
        self.batch.front().map(|row| row.key.as_bytes())
    }

    /// Skips all keys below `bound`.
    fn seek(&mut self, bound: &[u8]) {
        while self.head().is_some_and(|key| key < bound) {
            self.pop();
        }
        if self.batch.is_empty() && self.next.is_some() {
            self.next = Some(Bound::Included(bound.to_vec()));
            self.batch_len = BATCH_AFTER_JUMP;
        }
    }
}

/// Prepares a lost row for a listing. The row gets a ballot that no other disk reports, so this disk abstains: the gateway takes
/// the row from a majority of the others, or reads it. The placeholder counts only if this disk is the only replica.
fn show_lost(row: &mut ListedRow, disk: DiskId, request: &ListRequest) {
    if request.what != ListWhat::Uploads {
        row.state = KeyState::placeholder(&row.key, row.accepted).encode();
    }
    row.accepted.incarnation = Incarnation(disk.0);
}

/// The rows of all requested disks, merged in key order.
pub(super) struct Walk {
    cursors: Vec<Cursor>,
    up_to: Option<Vec<u8>>,
    examined: u32,
}

/// One result of a listing. It is either a single row or, if `prefix` is set, a common prefix together with the first live row
/// under it.
pub(super) struct ListingItem {
    pub(super) row: ListedRow,
    pub(super) shard: Shard,
    pub(super) prefix: Option<String>,
    /// The decoded state of the row. It is `None` in a listing of objects, which avoids decoding.
    state: Option<Box<KeyState>>,
}

/// The limits on the number of entries in one page of a listing.
#[derive(Clone, Copy)]
pub(super) struct PageLimits {
    /// The limit for entries that a client would see.
    pub(super) live_max: usize,
    /// The limit for all entries, including those of deleted keys.
    pub(super) entries_max: usize,
    /// The limit for consecutive entries of deleted keys, if the request asks for a brief page.
    pub(super) dead_max: usize,
}

impl Walk {
    /// A walk over the keys before `up_to`.
    pub(super) fn new(sources: Vec<Source>, request: &ListRequest, up_to: Option<Vec<u8>>) -> Self {
        let start = start_of(request);
        let limit = usize::try_from(request.limit).unwrap_or(BATCH);
        let cursors = sources
            .into_iter()
            .map(|(engine, is_asked)| {
                let shards = is_asked.iter().filter(|it| **it).count();
                let expected = limit.saturating_mul(shards) / request.shards.len().max(1);
                Cursor {
                    slice: engine.time_slice(),
                    engine,
                    is_asked,
                    batch: VecDeque::new(),
                    batch_len: expected.clamp(BATCH_AFTER_JUMP, BATCH),
                    expected,
                    fetched: 0,
                    next: Some(start.clone()),
                    is_ready: false,
                }
            })
            .collect();
        Self {
            cursors,
            up_to: end_of(&request.prefix, up_to),
            examined: 0,
        }
    }

    /// Returns the next row in key order across all disks, and the row's shard.
    ///
    /// Each disk is asked for only some shards. A row from any other shard comes with `None`, and must not be listed.
    fn next(
        &mut self,
        request: &ListRequest,
    ) -> Result<Option<(ListedRow, Option<Shard>)>, EngineError> {
        for cursor in &mut self.cursors {
            cursor.advance(request, self.up_to.as_deref())?;
        }
        let Some(key) = self.cursors.iter().filter_map(Cursor::head).min() else {
            return Ok(None);
        };
        let shard = placement::shard_of(key, request.shard_count);
        let is_asked = |cursor: &Cursor| cursor.is_asked.get(usize::from(shard.0)) == Some(&true);
        // Several disks may hold this key, but only one was asked to list the key's shard. Return that disk's row first.
        //
        // The other disks' rows are not listed, but they do advance the listing's position. If one of them came first and the
        // page ended there, the next page would start after this key. The key would then never be listed.
        let holds = |cursor: &Cursor| cursor.head() == Some(key);
        let asked = self.cursors.iter().position(|it| is_asked(it) && holds(it));
        let index = asked.or_else(|| self.cursors.iter().position(holds));
        self.examined += 1;
        let row = index.and_then(|index| self.cursors[index].pop());
        Ok(row.map(|row| (row, asked.map(|_| shard))))
    }

    /// Skips all keys below `bound`, on all disks.
    fn seek(&mut self, bound: &[u8]) {
        for cursor in &mut self.cursors {
            cursor.seek(bound);
        }
    }

    /// Runs the walk, and calls `see` for each requested row. `see` must return the number of bytes that the row adds to the
    /// page.
    ///
    /// Returns the position at which the walk stopped, or `None` if it reached the end.
    pub(super) fn run(
        mut self,
        request: &ListRequest,
        limits: PageLimits,
        mut see: impl FnMut(ListingItem) -> Result<usize, EngineError>,
    ) -> Result<Option<After>, EngineError> {
        let flags = SPARSE_LISTING | BRIEF_LISTING;
        let examine_limit = (request.examine_limit & !flags).clamp(1, EXAMINE_MAX);
        let is_brief = request.examine_limit & BRIEF_LISTING != 0;
        // The dead entries since the last live one, and the tombstones of other shards since the last entry.
        let mut dead: usize = 0;
        let mut foreign: usize = 0;
        let mut live: usize = 0;
        let mut entries: usize = 0;
        let mut bytes: usize = 0;
        let mut position = request.after.clone();
        loop {
            // Rows of deleted keys are sent too, so they count towards the size limits.
            let is_page_full = live >= limits.live_max
                || entries >= limits.entries_max
                || bytes >= BYTES_MAX
                || (is_brief && dead.max(foreign) >= limits.dead_max);
            let is_late = self.examined > 0 && self.cursors.iter().any(Cursor::is_out_of_time);
            if is_page_full || is_late || self.examined >= examine_limit {
                return Ok(Some(position));
            }

            let Some((row, shard)) = self.next(request)? else {
                return Ok(None);
            };
            let (own, version) = row.key.split();
            if version.is_some() && request.what != ListWhat::Versions {
                // Jump over all of the key's older versions at once, however many there are.
                let rows = format!("{own}\0");
                self.seek(&successor(rows.as_bytes()));
                position = After::Prefix(rows);
                continue;
            }

            // A sparse listing wants only the rows that have multipart uploads. The index may return other rows too, depending on
            // its last checkpoint. Skip those rows, so that replicas with the same data send the same reply.
            let is_wanted = !is_sparse(request) || mentions_uploads(&row.state);
            let Some(shard) = shard.filter(|_| is_wanted) else {
                foreign += usize::from(is_wanted && is_bare(&row.state));
                position = After::Key(row.key.into());
                continue;
            };

            let (is_live, state) = match request.what {
                ListWhat::Objects => (!is_bare(&row.state), None),
                ListWhat::Uploads if is_lost(&row.state) => (false, Some(Box::default())),
                what => {
                    let state = KeyState::decode(&row.state).map_err(|why| unreadable(&why))?;
                    let is_live = match what {
                        ListWhat::Uploads => !state.uploads.is_empty(),
                        ListWhat::Objects | ListWhat::Versions => state.versions().newest.is_some(),
                    };
                    (is_live, Some(Box::new(state)))
                }
            };
            live += usize::from(is_live);
            dead = if is_live { 0 } else { dead + 1 };
            foreign = 0;

            // An object has a main row, and separate rows for its noncurrent versions. Only a live main row proves that a common
            // prefix exists. A version's row does not, because it may linger after the main row has recorded the version's
            // removal.
            let prefix = common_prefix(own, &request.prefix, request.delimiter.as_deref())
                .filter(|_| is_live && version.is_none())
                .map(str::to_owned);
            match (&prefix, &mut position) {
                (Some(prefix), _) => {
                    self.seek(&successor(prefix.as_bytes()));
                    position = After::Prefix(prefix.clone());
                }
                // Reuse the string, to save an allocation per row.
                (None, After::Key(key)) => row.key.as_str().clone_into(key),
                (None, _) => position = After::Key(row.key.as_str().to_owned()),
            }

            entries += 1;
            bytes += see(ListingItem {
                row,
                shard,
                prefix,
                state,
            })?;
        }
    }
}

/// Whether this is a listing of multipart uploads that asks to omit the keys without any upload.
fn is_sparse(request: &ListRequest) -> bool {
    request.what == ListWhat::Uploads && request.examine_limit & SPARSE_LISTING != 0
}

/// Runs the walk, and collects one page of entries.
fn show(walk: Walk, request: &ListRequest) -> Result<ListReply, EngineError> {
    let limit = usize::try_from(request.limit)
        .unwrap_or(ENTRIES_MAX)
        .min(ENTRIES_MAX);
    let mut entries: Vec<ListEntry> = Vec::with_capacity(limit);
    let limits = PageLimits {
        live_max: limit,
        entries_max: ENTRIES_MAX,
        dead_max: BRIEF_DEAD_ROWS,
    };
    let examined_to = walk.run(request, limits, |seen| {
        let entry = seen.into_entry(request.what)?;
        let bytes = entry.bytes_at_most();
        entries.push(entry);
        Ok(bytes)
    })?;
    Ok(ListReply::Page {
        entries,
        examined_to,
    })
}

fn unreadable(why: &DecodeError) -> EngineError {
    EngineError::Corrupt {
        what: format!("the state of a row: {why}"),
        place: "the index".to_owned(),
    }
}

impl ListingItem {
    /// Converts this item to the entry that is sent in a listing.
    pub(super) fn into_entry(self, what: ListWhat) -> Result<ListEntry, EngineError> {
        let ListedRow {
            key,
            accepted,
            state,
        } = self.row;
        if let Some(prefix) = self.prefix {
            return Ok(ListEntry::Prefix {
                prefix,
                witness: key,
                accepted,
            });
        }
        match self.state {
            None => Ok(ListEntry::Row {
                key,
                accepted,
                object: object_summary(&state).map_err(|why| unreadable(&why))?,
                uploads: Vec::new(),
            }),
            Some(state) => Ok(entry_of(what, key, accepted, &state)),
        }
    }
}

/// Builds a row's entry for a listing of multipart uploads or of object versions.
fn entry_of(what: ListWhat, key: ObjectKey, accepted: Ballot, state: &KeyState) -> ListEntry {
    match what {
        ListWhat::Objects | ListWhat::Uploads => ListEntry::Row {
            key,
            accepted,
            object: None,
            uploads: state.uploads.iter().map(UploadSummary::from).collect(),
        },
        ListWhat::Versions => ListEntry::Version {
            accepted,
            versions: Box::new(state.into()),
            object: state.head.as_deref().map(ObjectSummary::from),
            owner: state.head.as_ref().map(|head| head.owner),
            key,
        },
    }
}

/// Returns where a listing begins: at the request's prefix, or at the position to resume from if that comes later.
fn start_of(request: &ListRequest) -> Bound<Vec<u8>> {
    let prefix = request.prefix.as_bytes();
    match &request.after {
        After::Start => Bound::Included(prefix.to_vec()),
        After::Key(key) if key.as_bytes() >= prefix => Bound::Excluded(key.as_bytes().to_vec()),
        After::At(text) if text.as_bytes() >= prefix => Bound::Included(text.as_bytes().to_vec()),
        After::Prefix(skipped) => {
            let behind = successor(skipped.as_bytes());
            Bound::Included(if behind.as_slice() >= prefix {
                behind
            } else {
                prefix.to_vec()
            })
        }
        After::Key(_) | After::At(_) => Bound::Included(prefix.to_vec()),
    }
}

/// Where the walk ends: after all keys with the prefix, or at `up_to` if that comes first.
fn end_of(prefix: &str, up_to: Option<Vec<u8>>) -> Option<Vec<u8>> {
    let behind = (!prefix.is_empty()).then(|| successor(prefix.as_bytes()));
    behind.into_iter().chain(up_to).min()
}

/// Returns the smallest byte string that sorts after everything starting with `prefix`, for example `a0` for `a/`. The prefix is
/// UTF-8, so its last byte is never 0xff.
fn successor(prefix: &[u8]) -> Vec<u8> {
    let mut bound = prefix.to_vec();
    if let Some(last) = bound.last_mut() {
        *last = last.saturating_add(1);
    }
    bound
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_ends_behind_its_prefix_or_where_it_is_told_to() {
        let at = |key: &str| Some(key.as_bytes().to_vec());
        assert_eq!(end_of("", None), None);
        assert_eq!(end_of("", at("m")), at("m"));
        assert_eq!(end_of("a/", None), at("a0"));
        assert_eq!(end_of("a/", at("m")), at("a0"));
        assert_eq!(end_of("a/", at("a/m")), at("a/m"));
    }
}
