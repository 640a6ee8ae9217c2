//! Chooses the segments that a restore keeps: those of the copy's pin, or all. `backup check` and `extract --to-pin` make the same
//! choice. Nothing here writes, or reads a pinned segment.

use super::{CopyKind, SET_ASIDE_PREFIX};
use crate::disk::Disk;
use crate::disk::sectors::confirming;
use crate::pin::PinFile;
use crate::salvage::{Entry, LogItem, LogReader};
use crate::segment::file::segment_number;
use crate::segment::location::Position;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::layout::Layout;
use ringfort_wire::message::PinState;
use std::io;
use std::sync::Arc;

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
        why: &'static str,
        /// How many of the pin's segments no longer exist.
        missing: usize,
    },
    #[error("an earlier run has returned it to its pin, and has set the later writes aside")]
    SetAside,
    #[error("its anchor is missing or damaged")]
    NoAnchor,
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
        let pin = pin.filter(|it| is_held(it) || has_lapsed(it));

        let uses_pin = match (kind, &pin) {
            (CopyKind::Atomic, _) if log.synced().is_none() => return Err(Refusal::NoAnchor),
            (CopyKind::Auto(PinChoice::None), Some(pin)) if has_set_aside(pin, &names) => {
                return Err(Refusal::SetAside);
            }
            (CopyKind::Live | CopyKind::Atomic | CopyKind::Auto(PinChoice::None), _) => false,
            (_, None) if is_pin_damaged => return Err(Refusal::DamagedPin),
            (CopyKind::Auto(PinChoice::Held), None) => false,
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
                check_is_current(pin, &log)?;
                true
            }
        };

        let (kept, missing) = match pin.as_ref().filter(|_| uses_pin) {
            Some(pin) => existing_and_missing(pin, &log),
            // If neither the index nor the inventory is readable, missing segments go unnoticed here. That is safe. An atomic copy
            // is checked again when the disk starts, and any other copy without a pin is never reported as whole.
            None => (log.segments(), log.missing_segments().unwrap_or_default()),
        };
        Ok(Self {
            kept,
            missing,
            disk,
            log,
            kind,
            pin,
            uses_pin,
        })
    }

    /// Returns the ids of the disk and of its cluster.
    #[must_use]
    pub fn ids(&self) -> (DiskId, ClusterId) {
        self.log.ids()
    }

    /// Returns the time of the pin that the disk returns to, or `None` if it keeps everything.
    #[must_use]
    pub fn returns_to_ms(&self) -> Option<u64> {
        self.used_pin().map(|it| it.status.at_ms)
    }

    /// Returns the cluster's layout at the time of the pin that the disk returns to.
    ///
    /// Do not use the backup's own layout files instead. They may show partition moves that happened after the pin.
    #[must_use]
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
    #[must_use]
    pub fn covers(&self, at: Position) -> bool {
        match self.used_pin() {
            Some(pin) => pin.segments.binary_search(&at.segment).is_ok(),
            None => self.log.synced().is_none_or(|synced| at < synced),
        }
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
        .partition(|it| there.binary_search(it).is_ok())
}

/// Refuses a pin that may be much older than the copy.
fn check_is_current(pin: &PinFile, log: &LogReader) -> Result<(), Refusal> {
    let why = if !is_held(pin) {
        "its pin had ended when it was copied"
    } else if has_late_writes(pin, log)? {
        "clients wrote to it after its pin's deadline"
    } else {
        return Ok(());
    };
    let (_, missing) = existing_and_missing(pin, log);
    Err(Refusal::NeedsChoice {
        at_ms: pin.status.at_ms,
        why,
        missing: missing.len(),
    })
}

/// Whether an object was written after the pin's deadline. The system's own rows do not count, because every start writes some.
fn has_late_writes(pin: &PinFile, log: &LogReader) -> io::Result<bool> {
    let newest_first = log.segments().into_iter().rev();
    for segment in newest_first.take_while(|it| Some(it) > pin.segments.last()) {
        let mut is_late = false;
        log.scan(segment, &mut |item| {
            if let LogItem::Record(record) = item
                && let Entry::Row { key, ballot, .. } = &*record.entry
            {
                let is_internal = key.bucket.may_use_reserve();
                is_late = !is_internal && ballot.time.ms() > pin.status.until_ms;
            }
            !is_late
        })?;
        if is_late {
            return Ok(true);
        }
    }
    Ok(false)
}
