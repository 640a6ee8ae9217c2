//! Remembers a disk's bad sectors, because a drive can spend seconds on each attempt to read one. Does no IO.

use ringfort_wire::locks::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The most sectors that are remembered: 256 MiB of damage.
const SECTORS_MAX: usize = 1 << 16;
/// How often a disk lets a read try one of its bad sectors, which may have healed.
const RETRY_ONE_EVERY: Duration = Duration::from_secs(60);
/// After this long, a sector is tried again even if other sectors use up those attempts.
const RETRY_EACH_AFTER: Duration = Duration::from_secs(86_400);
/// How far around a failed read the page cache is avoided. This covers the largest folio and the usual read-ahead.
const AVOIDED_BYTES: u64 = 4 << 20;
const AVOIDED_FOR: Duration = Duration::from_secs(600);

/// Identifies a file, even after it is renamed or another file takes its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId(u64);

/// What failed reads have shown about one disk since it was opened.
#[derive(Debug, Default)]
pub struct SectorMemory(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    ids: BTreeMap<String, FileId>,
    last_id: FileId,
    /// The bad sectors by file and number, each with the time from which any read may try it again.
    bad: BTreeMap<(FileId, u64), Instant>,
    last_hit: Option<Instant>,
    /// The bytes of each file that must be read past the page cache, and until when.
    avoided: BTreeMap<FileId, (Range<u64>, Instant)>,
    /// How many callers want all reads to bypass the page cache.
    bypasses: usize,
    newly_damaged: BTreeSet<FileId>,
    /// The last file that served to show that the device works.
    witness: Option<String>,
}

impl SectorMemory {
    pub(super) fn id_of(&self, name: &str) -> FileId {
        let state = &mut *self.0.lock();
        state.last_id.0 += 1;
        *state.ids.entry(name.to_owned()).or_insert(state.last_id)
    }

    pub(super) fn note_removed(&self, name: &str) {
        let mut state = self.0.lock();
        if let Some(file) = state.ids.remove(name) {
            state.bad.retain(|(of, _), _| *of != file);
            state.avoided.remove(&file);
        }
    }

    pub(super) fn note_renamed(&self, from: &str, to: &str) {
        self.note_removed(to);
        let mut state = self.0.lock();
        if let Some(file) = state.ids.remove(from) {
            state.ids.insert(to.to_owned(), file);
        }
    }

    /// Returns the first of these sectors that failed when it was last read.
    pub(super) fn first_bad(&self, file: FileId, sectors: Range<u64>) -> Option<u64> {
        let state = self.0.lock();
        let mut bad = state.bad.range((file, sectors.start)..(file, sectors.end));
        bad.next().map(|((_, sector), _)| *sector)
    }

    /// Whether the caller may read this sector from the device. May use up the disk's next attempt.
    pub(super) fn admit(&self, file: FileId, sector: u64, now: Instant) -> bool {
        let mut state = self.0.lock();
        let Some(retry_at) = state.bad.get(&(file, sector)) else {
            return true;
        };
        let has_rested = state.last_hit.is_none_or(|it| now >= it + RETRY_ONE_EVERY);
        let is_due = has_rested || now >= *retry_at;
        if is_due {
            state.last_hit = Some(now);
        }
        is_due
    }

    pub(super) fn note_bad(&self, file: FileId, sector: u64, now: Instant) {
        let mut state = self.0.lock();
        state.last_hit = Some(now);
        if state.bad.len() >= SECTORS_MAX {
            state.bad.pop_first();
        }
        if state
            .bad
            .insert((file, sector), now + RETRY_EACH_AFTER)
            .is_none()
        {
            state.newly_damaged.insert(file);
        }
    }

    /// Notes that a sector was read. If it has healed before its time, others may have too, so all become due.
    pub(super) fn note_good(&self, file: FileId, sector: u64, now: Instant) {
        let retry_at = self.0.lock().bad.remove(&(file, sector));
        if retry_at.is_some_and(|it| it > now) {
            self.retry_all(now);
        }
    }

    /// Forgets sectors that were overwritten or freed. A drive replaces a bad sector when it is written.
    pub(super) fn forget(&self, file: FileId, sectors: Range<u64>) {
        while let Some(sector) = self.first_bad(file, sectors.clone()) {
            self.0.lock().bad.remove(&(file, sector));
        }
    }

    /// Lets the next read of each bad sector reach the device.
    pub(crate) fn retry_all(&self, now: Instant) {
        self.0.lock().bad.values_mut().for_each(|it| *it = now);
    }

    /// Keeps reads near these bytes out of the page cache for a while.
    pub(super) fn avoid_cache(&self, file: FileId, bytes: &Range<u64>) {
        let now = Instant::now();
        let mut state = self.0.lock();
        let mut near = bytes.start.saturating_sub(AVOIDED_BYTES)..bytes.end + AVOIDED_BYTES;
        state.avoided.retain(|_, (_, until)| now < *until);
        if let Some((earlier, _)) = state.avoided.get(&file) {
            near = near.start.min(earlier.start)..near.end.max(earlier.end);
        }
        state.avoided.insert(file, (near, now + AVOIDED_FOR));
    }

    pub(super) fn may_use_cache(&self, file: FileId, bytes: &Range<u64>) -> bool {
        let state = self.0.lock();
        let is_avoided = state.avoided.get(&file).is_some_and(|(near, until)| {
            near.start < bytes.end && bytes.start < near.end && Instant::now() < *until
        });
        !is_avoided && state.bypasses == 0
    }

    pub(crate) fn begin_bypass(&self) {
        self.0.lock().bypasses += 1;
    }

    pub(crate) fn end_bypass(&self) {
        self.0.lock().bypasses -= 1;
    }

    /// Returns the names of the files in which a new bad sector was found since the last call.
    pub(crate) fn take_newly_damaged(&self) -> Vec<String> {
        let mut state = self.0.lock();
        let files = std::mem::take(&mut state.newly_damaged);
        let named = state.ids.iter().filter(|(_, id)| files.contains(id));
        named
            .take(files.len())
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub(super) fn witness(&self) -> Option<String> {
        self.0.lock().witness.clone()
    }

    pub(super) fn note_witness(&self, name: String) {
        self.0.lock().witness = Some(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_retries_one_sector_a_minute_and_all_once_one_has_healed() {
        let memory = SectorMemory::default();
        let file = memory.id_of("a");
        let start = Instant::now();
        let admitted = |now| (0..9).filter(|it| memory.admit(file, *it, now)).count();
        (0..9).for_each(|sector| memory.note_bad(file, sector, start));
        assert_eq!(admitted(start), 0);
        let later = start + RETRY_ONE_EVERY;
        assert_eq!(admitted(later), 1);
        memory.note_good(file, 0, later);
        assert_eq!(admitted(later), 9);
    }

    #[test]
    fn the_memory_is_bounded_and_follows_files_through_renames() {
        let memory = SectorMemory::default();
        let [old, new] = ["index", "copy"].map(|name| memory.id_of(name));
        let now = Instant::now();
        (0..=SECTORS_MAX as u64).for_each(|sector| memory.note_bad(old, sector, now));
        memory.note_bad(new, 7, now);
        assert_eq!(memory.0.lock().bad.len(), SECTORS_MAX);
        memory.note_renamed("copy", "index");
        assert_eq!(memory.0.lock().bad.len(), 1);
        assert_eq!(memory.first_bad(memory.id_of("index"), 0..99), Some(7));
    }
}
