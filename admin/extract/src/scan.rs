//! Fills the scratch index from the logs. It skips the bytes of chunks, and the segments that an earlier run has finished.

use crate::error::{ExtractError, Result};
use crate::index::IndexWriter;
use crate::report::Damage;
use crate::{Event, Source};
use ringfort_engine::disk::Disk;
use ringfort_engine::restore::{CopyKind, PinChoice, Refusal, Selection};
use ringfort_engine::salvage::{LogItem, LogReader};
use ringfort_ring::layout::Layout;
use ringfort_types::extensions::encode;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;

/// An interruption loses the work of at most so many.
const SEGMENTS_PER_COMMIT: u64 = 256;
const INDEX_FILE: &str = "index.redb";

/// A disk's log, and its name in messages.
pub(crate) struct Log {
    pub(crate) name: String,
    digest: [u8; 32],
    pub(crate) reader: LogReader,
    pub(crate) segments: Vec<u64>,
    /// Set if only the part that a restore keeps counts.
    selection: Option<Selection>,
}

impl Log {
    pub(crate) fn pinned_layout(&self) -> Option<&Layout> {
        self.pin()?.pinned_layout()
    }

    fn pinned_at_ms(&self) -> Option<u64> {
        self.pin()?.returns_to_ms()
    }

    fn pin(&self) -> Option<&Selection> {
        self.selection
            .as_ref()
            .filter(|it| it.returns_to_ms().is_some())
    }

    /// Whether a row that the disk's index names was written after the state that is being read.
    fn is_later(&self, item: &LogItem) -> bool {
        matches!((item, &self.selection), (LogItem::Record(row), Some(it)) if !it.covers(row.location.position))
    }

    pub(crate) fn damage(
        &self,
        file: &str,
        offset: Option<u64>,
        reason: impl Into<String>,
    ) -> Damage {
        Damage {
            disk: self.name.clone(),
            file: file.to_owned(),
            offset,
            reason: reason.into(),
        }
    }
}

pub(crate) fn open(sources: &[Source], choice: Option<PinChoice>) -> Result<Vec<Log>> {
    let mut logs: Vec<Log> = Vec::new();
    for Source { name, disk } in sources.iter().cloned() {
        let reader = LogReader::open(disk.clone())
            .map_err(|error| ExtractError::Failed(format!("cannot read {name}: {error}")))?;
        let Some(reader) = reader else {
            let why = format!(
                "neither the anchor nor a segment in {name} can be read: leave this disk out"
            );
            return Err(ExtractError::Invalid(why));
        };
        if let Some(first) = logs
            .first()
            .filter(|it| it.reader.ids().1 != reader.ids().1)
        {
            let why = format!(
                "{} and {name} belong to different clusters: extract each on its own",
                first.name
            );
            return Err(ExtractError::Invalid(why));
        }
        let selection =
            select(&disk, choice).map_err(|why| ExtractError::Invalid(format!("{name}: {why}")))?;
        let segments = selection
            .as_ref()
            .map_or_else(|| reader.segments(), |it| it.kept.clone());
        logs.push(Log {
            name,
            digest: digest(&reader, &segments),
            reader,
            segments,
            selection,
        });
    }
    if choice.is_some()
        && let Some(odd) = logs
            .iter()
            .find(|it| it.pinned_at_ms() != logs[0].pinned_at_ms())
    {
        return Err(ExtractError::Invalid(format!(
            "{} and {} are not from the same pin: give only the copies of one backup",
            logs[0].name, odd.name
        )));
    }
    Ok(logs)
}

/// Returns the part that a restore keeps, or `None` if everything counts.
fn select(disk: &Arc<dyn Disk>, choice: Option<PinChoice>) -> Result<Option<Selection>, Refusal> {
    let read = |choice| Selection::read(Arc::clone(disk), CopyKind::Auto(choice));
    let selection = match choice {
        Some(choice) => read(choice)?,
        // A restore has returned the disk to its pin, and has dropped the index. Only the pin can tell what is missing.
        None if matches!(read(PinChoice::None), Err(Refusal::SetAside)) => read(PinChoice::Held)?,
        None => return Ok(None),
    };
    Ok(Some(selection))
}

/// Changes with the choice of disks, and with whatever a node or a copy adds to them. Not with their order or their paths.
pub(crate) fn contents(logs: &[Log]) -> [u8; 32] {
    let sorted: BTreeSet<_> = logs.iter().map(|it| it.digest).collect();
    blake3::hash(&encode(&sorted)).into()
}

/// All that the scratch index depends on.
pub(crate) fn fingerprint(logs: &[Log]) -> [u8; 32] {
    let named: Vec<_> = logs.iter().map(|it| (&it.name, it.digest)).collect();
    blake3::hash(&encode(&(env!("CARGO_PKG_VERSION"), named))).into()
}

fn digest(reader: &LogReader, segments: &[u64]) -> [u8; 32] {
    let synced = reader.synced().map(|it| (it.segment, it.offset));
    let files: Vec<_> = segments
        .iter()
        .map(|it| (*it, reader.file_len(*it)))
        .collect();
    blake3::hash(&encode(&(reader.ids(), synced, files))).into()
}

pub(crate) fn run(
    logs: &[Log],
    index: &mut IndexWriter,
    observe: &mut dyn FnMut(Event<'_>),
) -> Result<()> {
    let mut left: u64 = logs.iter().map(|it| it.segments.len() as u64).sum();
    for (disk, log) in logs.iter().enumerate() {
        let mut scan = DiskScan {
            disk,
            log,
            index,
            gaps: 0,
        };
        for segment in &log.segments {
            observe(Event::Scanning(left));
            scan.segment(*segment)?;
            left -= 1;
            if left.is_multiple_of(SEGMENTS_PER_COMMIT) {
                scan.index.commit()?;
            }
        }
        scan.check_files()?;
        index.commit()?;
    }
    Ok(())
}

struct DiskScan<'a> {
    disk: usize,
    log: &'a Log,
    index: &'a mut IndexWriter,
    gaps: u64,
}

impl DiskScan<'_> {
    fn segment(&mut self, segment: u64) -> Result<()> {
        if self.index.is_scanned(self.disk, segment)? {
            return Ok(());
        }
        let (log, file, gaps_before) = (self.log, LogReader::file_name(segment), self.gaps);
        let mut noted = Ok(());
        let scanned = log.reader.scan(segment, &mut |item| {
            noted = self.note(&file, item);
            noted.is_ok()
        });
        noted?;
        match scanned {
            Ok(()) if self.gaps == gaps_before => self.index.set_scanned(self.disk, segment),
            // A continued run must learn again that this disk has gaps.
            Ok(()) => Ok(()),
            Err(error) if error.kind() == ErrorKind::Unsupported => Err(ExtractError::Invalid(
                format!("{}/{file}: {error}: extract with that release", log.name),
            )),
            Err(error) => self.gap(&file, None, format!("it cannot be read: {error}")),
        }
    }

    /// The disk's own index knows which segments are missing, and which keys the gaps have held. Without those, an overwritten value
    /// would pass for the newest. The catalog's second copy supplies the records of buckets and keys that the log has lost.
    fn check_files(&mut self) -> Result<()> {
        let reader = &self.log.reader;
        // A pin lists its segments, so it needs neither the anchor nor the index.
        let pin = self.log.pin();
        let padded = pin.map_or(Ok(Vec::new()), Selection::padded_holes);
        for hole in padded.unwrap_or_else(|error| vec![error.to_string()]) {
            self.gap("restore-holes", None, hole)?;
        }
        if pin.is_none() && reader.synced().is_none() {
            self.gap(
                "anchor",
                None,
                "it cannot be read, so the end of the log may be missing".to_owned(),
            )?;
        }
        let missing = pin.map_or_else(|| reader.missing_segments(), |it| Ok(it.missing.clone()));
        let (kept, lost) = (&self.log.segments, missing.as_deref().unwrap_or_default());
        let is_of_log = |it: &u64| kept.binary_search(it).is_ok() || lost.contains(it);
        for row in reader.copied_rows(&|at| is_of_log(&at.segment)) {
            self.index.add(self.disk, &row)?;
        }
        let missing = match missing {
            Ok(missing) => missing,
            Err(why) => {
                return self.gap(
                    INDEX_FILE,
                    None,
                    format!("it cannot tell whether segments are missing: {why}"),
                );
            }
        };
        for segment in missing {
            self.gap(
                &LogReader::file_name(segment),
                None,
                "it is missing".to_owned(),
            )?;
        }
        if self.gaps == 0 {
            return Ok(());
        }
        let mut noted = Ok(());
        let listed = reader.indexed_rows(&mut |item| {
            if !self.log.is_later(&item) {
                noted = self.note(INDEX_FILE, item);
            }
            noted.is_ok()
        });
        noted?;
        listed.or_else(|why| {
            self.gap(
                INDEX_FILE,
                None,
                format!("it cannot name the keys in the holes: {why}"),
            )
        })
    }

    fn note(&mut self, file: &str, item: LogItem) -> Result<()> {
        match item {
            LogItem::Record(record) => self.index.add(self.disk, &record),
            LogItem::Hole(range) => {
                let reason = match range.end.saturating_sub(range.start) {
                    0 => "its end is missing".to_owned(),
                    bytes => format!("a hole of {bytes} bytes"),
                };
                self.gap(file, Some(range.start), reason)
            }
        }
    }

    fn gap(&mut self, file: &str, offset: Option<u64>, reason: String) -> Result<()> {
        self.gaps += 1;
        self.index
            .add_damage(&self.log.damage(file, offset, reason))
    }
}
