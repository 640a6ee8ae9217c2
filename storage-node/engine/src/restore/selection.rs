//! Chooses the segments that a restore keeps: those of the copy's pin, or its whole log. `backup check` and `extract --to-pin` make the same
//! choice. Nothing here writes, or reads a pinned segment.

use super::{CopyKind, SET_ASIDE_PREFIX};
use crate::disk::Disk;
use crate::disk::sectors::confirming;
use crate::inventory::{Inventory, Notes};
use crate::pin::{LogFacts, PinFile};
use crate::salvage::{Entry, LogItem, LogReader};
use crate::segment::file::{segment_name, segment_number};
use crate::segment::location::Position;
use crate::strays::end_before_leftovers;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::layout::Layout;
use ringfort_types::id::{BucketId, RowKey};
use ringfort_wire::message::PinState;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

/// How many keys the preview of a restore names.
const PREVIEWED_MAX: usize = 10;

/// How the names of those catalog records begin that starts and background jobs write unasked. They hold leases, progress and what
/// the next start writes again, so a restore may undo them. Every other record counts as a client's, also one of a new kind.
const HOUSEKEEPING: [&str; 16] = [
    "damage/open/",
    "damage/pass/",
    "directory-job",
    "directory/",
    "epoch/",
    "feed/",
    "known-secret/",
    "lifecycle/",
    "replication/check/",
    "replication/link/",
    "replication/transfers/",
    "secret/list-tokens",
    "secret/session-tokens",
    "sighting/",
    "snapshot-schedule/",
    "store/",
];

/// The operator's `--pin`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PinChoice {
    /// Use a held pin, and keep everything if there is none. Refuse if in doubt.
    #[default]
    Held,
    /// Use the pin of this time, in milliseconds since 1970. Only whole seconds count.
    At(u64),
    /// Keep everything.
    None,
}

/// Why a copy cannot be restored as requested.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("no pin was in force when it was copied, or it has run since its restore")]
    NoPin,
    #[error("its pin is damaged")]
    DamagedPin,
    #[error("its pin has another time")]
    OtherPin { at_ms: u64 },
    /// Returning to the pin may undo many writes, so the operator must decide.
    #[error("{why}")]
    NeedsChoice {
        at_ms: u64,
        why: String,
        /// How many of the pin's segments no longer exist.
        missing: usize,
    },
    #[error("an earlier run has returned it to its pin, and has set the later writes aside")]
    SetAside,
    #[error("its anchor is missing or damaged")]
    NoAnchor,
    /// Holds the name of the segment in which the log ends.
    #[error("its log ends in {0}, so the later segment files seem left over from another copy")]
    Leftovers(String),
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Io(error) => error,
            refusal => Self::new(io::ErrorKind::InvalidData, refusal),
        }
    }
}

/// The part of a disk's copy that a restore keeps.
#[derive(Debug)]
pub struct Selection {
    /// The segments to keep, in ascending order.
    pub kept: Vec<u64>,
    /// The segments that are needed, but have no file.
    pub missing: Vec<u64>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) log: LogReader,
    pub(super) kind: CopyKind,
    /// The pin that a restore could return to, even if this one does not.
    pub(super) pin: Option<PinFile>,
    uses_pin: bool,
    /// Whether the file `pin` is left over from an earlier copy.
    pub(super) has_stale_pin: bool,
    /// Whether the disk cannot tell which pin it had. That is so once it has started after a restore.
    pub has_forgotten_pin: bool,
    /// Whether the disk had stopped cleanly when it was copied.
    pub(super) is_stopped: bool,
}

impl Selection {
    /// Reads the copy's pin, and chooses the segments. Blocks.
    ///
    /// # Errors
    /// Why the copy cannot be restored as `kind`.
    pub fn read(disk: Arc<dyn Disk>, kind: CopyKind) -> Result<Self, Refusal> {
        let disk = confirming(disk);
        let log = LogReader::open(Arc::clone(&disk))?
            .ok_or_else(|| io::Error::other("it holds no disk"))?;
        let names = disk.list()?;
        let pin = PinFile::read(&*disk)?;
        let is_pin_damaged = pin.is_none() && PinFile::is_among(&names);
        let facts = LogFacts {
            cluster: log.ids().1,
            start: log.inventory.as_ref().and_then(Inventory::start),
            end: (log.segments().pop()).filter(|it| log.strays.last() > Some(it)),
        };
        let has_stale_pin = pin.as_ref().is_some_and(|it| it.is_stale(facts));
        let has_forgotten_pin = pin.as_ref().is_none_or(|it| it.status.at_ms == 0);
        let pin = pin.filter(|it| (is_held(it) || has_lapsed(it)) && !has_stale_pin);

        let uses_pin = match (kind, &pin) {
            (CopyKind::Atomic, _) if log.synced().is_none() => return Err(Refusal::NoAnchor),
            (CopyKind::Auto(PinChoice::None), Some(pin)) if has_set_aside(pin, &names) => {
                return Err(Refusal::SetAside);
            }
            (CopyKind::Atomic | CopyKind::Auto(PinChoice::None), _) => false,
            (_, None) if is_pin_damaged => return Err(Refusal::DamagedPin),
            (CopyKind::Auto(PinChoice::Held), None) => match end_before_leftovers(&*disk, &log)? {
                Some(last) => return Err(Refusal::Leftovers(segment_name(last))),
                None => false,
            },
            (CopyKind::Pinned | CopyKind::Auto(PinChoice::At(_)), None) => {
                return Err(Refusal::NoPin);
            }
            (CopyKind::Auto(PinChoice::At(wanted_ms)), Some(pin)) => {
                let at_ms = pin.status.at_ms;
                if at_ms / 1_000 != wanted_ms / 1_000 {
                    return Err(Refusal::OtherPin { at_ms });
                }
                true
            }
            (CopyKind::Pinned | CopyKind::Auto(PinChoice::Held), Some(pin)) => {
                check_is_current(pin, &log, false)?;
                true
            }
        };

        let (kept, missing) = match pin.as_ref().filter(|_| uses_pin) {
            Some(pin) => existing_and_missing(pin, &log),
            // If neither the index nor the inventory is readable, missing segments go unnoticed here. That is safe. An atomic copy
            // is checked again when the disk starts, and any other copy without a pin is never reported as whole.
            None => (log.segments(), log.missing_segments().unwrap_or_default()),
        };
        let notes = log.inventory.as_ref().and_then(|it| it.notes.as_ref());
        Ok(Self {
            is_stopped: notes.is_some_and(|it| it.is_stopped),
            kept,
            missing,
            disk,
            log,
            kind,
            pin,
            uses_pin,
            has_stale_pin,
            has_forgotten_pin,
        })
    }

    /// Looks for a start that the inventory does not record, because an earlier release made it. `newest` is the copy's newest layout.
    ///
    /// # Errors
    /// `NeedsChoice` if the pin would undo what clients have written since such a start; `Io`.
    pub fn check_starts(&self, newest: &Layout) -> Result<(), Refusal> {
        let is_recorded = self.notes().is_some_and(|it| it.start.is_some());
        let is_chosen = matches!(self.kind, CopyKind::Auto(PinChoice::At(_)));
        match self.used_pin().filter(|_| !is_recorded && !is_chosen) {
            Some(pin) if self.has_started_since_pin(newest) => {
                check_is_current(pin, &self.log, true)
            }
            _ => Ok(()),
        }
    }

    /// Whether the disk has started with the pin that it returns to. Earlier releases record no start. But each start gives the disk
    /// a new id in the layout before clients can write, so the pin's layout then differs from `newest`.
    pub fn has_started_since_pin(&self, newest: &Layout) -> bool {
        let boot = |layout: &Layout| layout.disk(self.ids().0)?.1.boot;
        let start = self.notes().and_then(|it| it.start);
        self.used_pin().is_some_and(|pin| match start {
            Some(start) => start.pin_at_ms == Some(pin.status.at_ms),
            None => pin.layout.as_ref().and_then(boot) != boot(newest),
        })
    }

    /// Returns whether the disk had stopped cleanly, or `None` if an earlier release has written its inventory.
    pub fn noted_stop(&self) -> Option<bool> {
        self.notes().map(|it| it.is_stopped)
    }

    /// Describes the clients' writes that the return to the pin undoes, if there are any.
    ///
    /// `doubt` is a reason why these files may be more than a backup. The operator must then have chosen the pin.
    ///
    /// # Errors
    /// `NeedsChoice`; `Io`.
    pub fn preview_undone(&self, doubt: Option<&str>) -> Result<Option<String>, Refusal> {
        let Some(pin) = self.used_pin() else {
            return Ok(None);
        };
        let doubt = doubt.filter(|_| self.kind == CopyKind::Auto(PinChoice::Held));
        match (preview_writes(pin, &self.log, 0, None)?, doubt) {
            (Some(writes), Some(doubt)) => {
                let why = format!("{doubt}. The pin would undo later changes {writes}");
                Err(needs_choice(pin, &self.log, why))
            }
            (writes, _) => Ok(writes),
        }
    }

    /// Returns the ids of the disk and of its cluster.
    pub fn ids(&self) -> (DiskId, ClusterId) {
        self.log.ids()
    }

    /// Returns the time of the pin that the disk returns to, or `None` if it keeps everything.
    pub fn returns_to_ms(&self) -> Option<u64> {
        self.used_pin().map(|it| it.status.at_ms)
    }

    /// Returns the cluster's layout at the time of the pin that the disk returns to.
    ///
    /// Do not use the backup's own layout files instead. They may show partition moves that happened after the pin.
    pub fn pinned_layout(&self) -> Option<&Layout> {
        self.used_pin()?.layout.as_ref()
    }

    /// Returns the holes that an earlier restore has padded, which a scan can no longer see.
    ///
    /// # Errors
    /// Any system error.
    pub fn padded_holes(&self) -> io::Result<Vec<String>> {
        super::recorded_holes(&*self.disk)
    }

    /// Whether the copy should have a record at this position. An index that was copied later than the log also names others.
    pub fn covers(&self, at: Position) -> bool {
        match self.used_pin() {
            Some(pin) => pin.segments.binary_search(&at.segment).is_ok(),
            None => self.log.synced().is_none_or(|synced| at < synced),
        }
    }

    /// Whether the restore keeps every segment file, because neither a pin nor an inventory says which belong to the log.
    pub fn lacks_list(&self) -> bool {
        !self.uses_pin && self.log.inventory.is_none()
    }

    pub(super) fn notes(&self) -> Option<&Notes> {
        self.log.inventory.as_ref()?.notes.as_ref()
    }

    /// Whether the inventory vouches that the kept segments are the whole log. They may still be damaged.
    pub(super) fn has_every_segment(&self) -> bool {
        let has_position = self.notes().is_some_and(|it| it.synced.0 > 0);
        let kept = BTreeSet::from_iter(self.kept.iter().copied());
        let is_listed = |it: &Inventory| {
            let is_usable = has_position || (self.is_stopped && !it.segments.is_empty());
            is_usable && it.missing(&kept).is_empty()
        };
        self.log.synced().is_some() && self.log.inventory.as_ref().is_some_and(is_listed)
    }

    pub(super) fn used_pin(&self) -> Option<&PinFile> {
        self.pin.as_ref().filter(|_| self.uses_pin)
    }

    /// Returns the pin if it was held when the disk was copied, or if the operator has chosen it.
    pub(super) fn valid_pin(&self) -> Option<&PinFile> {
        self.pin.as_ref().filter(|it| self.uses_pin || is_held(it))
    }
}

fn is_held(pin: &PinFile) -> bool {
    matches!(pin.status.state, PinState::Held | PinState::Restored)
}

/// Whether the pin has ended by itself, and still lists its segments. An old pin that has ended may have an empty list.
fn has_lapsed(pin: &PinFile) -> bool {
    matches!(pin.status.state, PinState::Expired | PinState::Broken) && !pin.segments.is_empty()
}

fn has_set_aside(pin: &PinFile, names: &[String]) -> bool {
    let aside = names
        .iter()
        .filter_map(|it| segment_number(it.strip_prefix(SET_ASIDE_PREFIX)?));
    pin.status.state == PinState::Restored && aside.max() > pin.segments.last().copied()
}

fn existing_and_missing(pin: &PinFile, log: &LogReader) -> (Vec<u64>, Vec<u64>) {
    let there = log.segments();
    pin.segments
        .iter()
        .partition(|it| there.binary_search(it).is_ok() || log.strays.contains(it))
}

/// Refuses a pin that may be much older than the copy, or that would undo what clients wrote to the copy itself.
fn check_is_current(pin: &PinFile, log: &LogReader, has_started: bool) -> Result<(), Refusal> {
    let why = if !is_held(pin) {
        "its pin had ended when it was copied".to_owned()
    } else if let Some(writes) = preview_own_writes(pin, log, has_started)? {
        format!(
            "it has started since its pin, and clients have written to it. The pin would undo those changes {writes}"
        )
    } else {
        return Ok(());
    };
    Err(needs_choice(pin, log, why))
}

fn needs_choice(pin: &PinFile, log: &LogReader, why: String) -> Refusal {
    let (_, missing) = existing_and_missing(pin, log);
    Refusal::NeedsChoice {
        at_ms: pin.status.at_ms,
        why,
        missing: missing.len(),
    }
}

/// Describes what clients have written since the disk started with this pin, if anything.
///
/// Such a disk is a copy that has booted, or an original that has restarted: nothing tells them apart. What the original wrote
/// between the pin and that start does not count.
fn preview_own_writes(
    pin: &PinFile,
    log: &LogReader,
    has_started: bool,
) -> io::Result<Option<String>> {
    let (first, after_ms) = match log.inventory.as_ref().and_then(Inventory::start) {
        Some(start) if start.pin_at_ms == Some(pin.status.at_ms) => (start.segment, None),
        Some(_) => return Ok(None),
        // The pin has begun one segment, and a start begins another.
        None if has_started => (pin.segments.last().map_or(0, |it| it + 2), None),
        // Earlier releases record no start. But only a start keeps a pin held beyond its deadline.
        None => (0, Some(pin.status.until_ms)),
    };
    preview_writes(pin, log, first, after_ms)
}

/// Counts the rows that clients wrote after the pin, from the segment `first` on, and names some. The catalog's come first, so that
/// no objects crowd out a revoked key.
fn preview_writes(
    pin: &PinFile,
    log: &LogReader,
    first: u64,
    after_ms: Option<u64>,
) -> io::Result<Option<String>> {
    let (mut count, mut names) = (0_u64, BTreeSet::new());
    let later = log.segments().into_iter();
    for segment in later.filter(|it| *it >= first && Some(it) > pin.segments.last()) {
        log.scan(segment, &mut |item| {
            if let LogItem::Record(record) = item
                && let Entry::Row { key, ballot, .. } = &*record.entry
                && !record.is_copy
                && Some(ballot.time.ms()) > after_ms
                && is_of_clients(key)
            {
                count += 1;
                let name = format!("{:?}", key.key.split().0);
                names.insert((key.bucket != BucketId::SYSTEM, name));
                if names.len() > PREVIEWED_MAX {
                    names.pop_last();
                }
            }
            true
        })?;
    }
    let names = Vec::from_iter(names.into_iter().map(|it| it.1)).join(", ");
    Ok((count > 0).then(|| format!("(records: {count}), such as to {names}")))
}

/// Whether a row may hold what a client or an operator has written.
fn is_of_clients(row: &RowKey) -> bool {
    let is_named = |prefix: &&str| row.key.as_str().starts_with(prefix);
    match row.bucket == BucketId::SYSTEM {
        true => !HOUSEKEEPING.iter().any(is_named),
        false => !row.bucket.may_use_reserve(),
    }
}
