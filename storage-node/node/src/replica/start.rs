//! Detects an *old copy* of a disk, such as a rolled-back snapshot or a clone (docs/internals/design/disks.md).
//!
//! Each start of a disk gets a random id. The cluster must confirm that id before the disk may vote. The cluster recognises an
//! old copy because the copy does not know the last confirmed id.
//!
//! The disk stores the new id in two steps:
//! 1. Before asking the cluster, it adds the id to its list of unconfirmed starts.
//! 2. After the confirmation, and before voting, it replaces all stored ids with the new id.
//!
//! A crash between the steps is harmless. The id is still in the list, so the disk knows it at the next start.

use super::live_copy::{is_live_copy, note_running};
use ringfort_control::file::{self, FileError, Kind, Secrecy};
use ringfort_control::{checksummed, disk_layout};
use ringfort_ring::id::{BootId, Era};
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{DiskFault, RestoreMark};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

const FILE_NAME: &str = "boot";
const FORMAT_VERSION: u8 = 1;
/// How many unconfirmed starts are remembered.
const UNFINISHED_MAX: usize = 1_024;

/// One start-up of a disk, with its id and its confirmation status.
///
/// At each start-up, the cluster must confirm that the disk is not an outdated copy, such as a rolled-back snapshot.
#[derive(Debug)]
pub(crate) struct Start {
    path: PathBuf,
    own: BootId,
    /// The ids of the disk's earlier start-ups, as read from its `boot` file.
    known: Vec<BootId>,
    /// The confirmed start that this one continues, if it had no room to record its own id.
    resumed: Option<BootId>,
    standing: Mutex<StartStanding>,
    /// The era and version of the layout that confirmed this start.
    ///
    /// If this layout or a later one lists a different start, a clone of the disk has run. In older layouts, a different start is
    /// normal.
    confirmed_at: Mutex<(Era, u64)>,
    was_old_copy: AtomicBool,
    has_doubts: AtomicBool,
    was_live_copy: bool,
    pub(crate) mark: Mutex<RestoreMark>,
    /// Whether, at this start, the disk had been restored from a backup and had applied no layout since.
    pub(crate) was_restored: bool,
}

/// Whether the cluster has allowed a disk to serve since it started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum StartStanding {
    /// The cluster has not yet confirmed that this is the newest copy of the disk, rather than a rolled-back snapshot or a clone.
    Asking,
    /// The start is confirmed, so the disk may vote.
    Confirmed,
    /// The disk may not vote. The text tells an operator why.
    Refused(DiskFault, String),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct BootRecord {
    taken: Option<BootId>,
    unfinished: Vec<BootId>,
}

#[cfg(test)]
ringfort_pins::pin!("file-boot", types: [BootRecord]);

impl Start {
    /// Durably adds `own`, the id of this start-up, to a file in the disk's folder. Blocks.
    ///
    /// If that file is damaged, the ids of earlier start-ups are lost. The cluster then treats the disk like a rolled-back
    /// snapshot.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub(crate) fn note(folder: &Path, own: BootId) -> Result<Self, FileError> {
        let path = folder.join(FILE_NAME);
        let mut noted = match checksummed::read(&path, Secrecy::Plain, |bytes| decode(&path, bytes))
        {
            Ok(noted) => noted.unwrap_or_default(),
            Err(FileError::Damaged { why, .. }) => {
                tracing::error!(path = %path.display(), %why, "the record of the disk's last start is damaged");
                BootRecord::default()
            }
            Err(error) => return Err(error),
        };

        thin(&mut noted.unfinished);
        let known = noted.unfinished.iter().chain(&noted.taken).copied();
        let known = known.collect();
        noted.unfinished.push(own);
        write(&path, &noted)?;

        file::create_folder(&folder.join(disk_layout::FOLDER))?;
        Self::asking(folder, own, known)
    }

    /// Continues the start `last`, which the layout names, without having to write. Returns `None` if the disk does not know that
    /// start, or awaits a restore. Blocks.
    ///
    /// This is only for a store's sole disk, when it has no room to record a start. To the store, the two runs are then one. With
    /// further disks, this node's layout could be as outdated as the disk, and only the cluster could tell.
    ///
    /// # Errors
    /// If the disk's files cannot be read.
    pub(crate) fn resume(
        folder: &Path,
        own: BootId,
        last: BootId,
    ) -> Result<Option<Self>, FileError> {
        let path = folder.join(FILE_NAME);
        let noted = checksummed::look(&path, |bytes| decode(&path, bytes))?.unwrap_or_default();
        let known = noted.unfinished.into_iter().chain(noted.taken).collect();
        let mut start = Self::asking(folder, own, known)?;
        if !start.known.contains(&last) || start.was_restored {
            return Ok(None);
        }
        start.resumed = Some(last);
        start.standing = Mutex::new(StartStanding::Confirmed);
        start.note_running(true);
        Ok(Some(start))
    }

    /// Whether this start continues an earlier one, and so needs no confirmation.
    pub(crate) const fn is_resumed(&self) -> bool {
        self.resumed.is_some()
    }

    fn asking(folder: &Path, own: BootId, known: Vec<BootId>) -> Result<Self, FileError> {
        let mark = disk_layout::read_mark(folder)?;
        Ok(Self {
            was_restored: mark.is_pending,
            has_doubts: AtomicBool::new(false),
            was_live_copy: !mark.is_pending && is_live_copy(folder),
            mark: Mutex::new(mark),
            path: folder.join(FILE_NAME),
            own,
            known,
            resumed: None,
            standing: Mutex::new(StartStanding::Asking),
            confirmed_at: Mutex::default(),
            was_old_copy: AtomicBool::new(false),
        })
    }

    /// A confirmed start, for a disk without a folder.
    #[cfg(test)]
    pub(crate) fn confirmed_for_test() -> Self {
        Self {
            path: PathBuf::new(),
            mark: Mutex::default(),
            was_restored: false,
            has_doubts: AtomicBool::new(false),
            was_live_copy: false,
            own: BootId::default(),
            known: Vec::new(),
            resumed: None,
            standing: Mutex::new(StartStanding::Confirmed),
            confirmed_at: Mutex::default(),
            was_old_copy: AtomicBool::new(false),
        }
    }

    pub(crate) fn folder(&self) -> Option<&Path> {
        self.path.parent()
    }

    /// This start's id.
    pub(crate) const fn id(&self) -> BootId {
        self.own
    }

    /// Returns the ids of the disk's earlier start-ups, as read from its `boot` file.
    pub(crate) fn known(&self) -> &[BootId] {
        &self.known
    }

    /// Checks a layout against this start-up of the disk. Returns `false` if the layout shows that a clone of the disk has
    /// started since.
    ///
    /// `place` is the layout's era and version. `named` is the start id that the layout lists for this disk.
    pub(crate) fn agrees_with(&self, place: (Era, u64), named: Option<BootId>) -> bool {
        place < *self.confirmed_at.lock()
            || named.is_none_or(|named| named == self.resumed.unwrap_or(self.own))
    }

    /// Durably records that the cluster has confirmed this start. Afterwards the disk may vote. Blocks.
    ///
    /// `place` is the era and version of the layout that contains the confirmation.
    ///
    /// # Errors
    /// If the file cannot be written. The disk may not vote then.
    pub(crate) fn finish(&self, place: (Era, u64)) -> Result<(), FileError> {
        *self.confirmed_at.lock() = place;
        let noted = BootRecord {
            taken: Some(self.own),
            unfinished: Vec::new(),
        };
        write(&self.path, &noted)?;
        self.note_running(true);
        *self.standing.lock() = StartStanding::Confirmed;
        Ok(())
    }

    /// Whether this disk was made by copying the files of a running disk. This becomes false once it has been restored properly,
    /// or reset to be refilled from other disks.
    pub(crate) fn is_live_copy(&self) -> bool {
        self.was_live_copy && !self.was_old_copy()
    }

    /// Records in the disk's folder whether the disk is running. Blocks.
    ///
    /// Does nothing if the folder was copied from a running disk. The existing record is the evidence of that copying, and the
    /// next start must find it too.
    pub(crate) fn note_running(&self, is_running: bool) {
        if let Some(folder) = self.folder().filter(|_| !self.is_live_copy()) {
            note_running(folder, is_running);
        }
    }

    /// Bars this start from voting, for the given reason.
    pub(crate) fn refuse(&self, fault: DiskFault, why: String) {
        *self.standing.lock() = StartStanding::Refused(fault, why);
    }

    /// Notes that the disk turned out at this start to be an outdated copy, such as a rolled-back snapshot.
    pub(crate) fn note_old_copy(&self) {
        self.was_old_copy.store(true, Ordering::Relaxed);
    }

    /// Whether the disk turned out at this start to be an outdated copy, such as a rolled-back snapshot.
    pub(crate) fn was_old_copy(&self) -> bool {
        self.was_old_copy.load(Ordering::Relaxed)
    }

    pub(crate) fn note_doubts(&self) {
        self.has_doubts.store(true, Ordering::Relaxed);
    }

    /// Whether a merge has listed keys as perhaps deleted since this start.
    pub(crate) fn has_doubts(&self) -> bool {
        self.has_doubts.load(Ordering::Relaxed)
    }

    /// The status of this start.
    pub(crate) fn standing(&self) -> StartStanding {
        self.standing.lock().clone()
    }
}

/// Makes room in the list of unconfirmed starts, by dropping entries from the middle.
///
/// The cluster may in fact have confirmed some of these starts, if its replies were lost. If the disk forgot the last such start,
/// it would be mistaken for a rolled-back snapshot. The list grows long during an outage of the cluster, when nothing is
/// confirmed. So the start that matters came before or after the outage, and is near one end of the list.
fn thin(unfinished: &mut Vec<BootId>) {
    if let Some(surplus) = (unfinished.len() + 1).checked_sub(UNFINISHED_MAX) {
        let from = (unfinished.len() - surplus) / 2;
        unfinished.drain(from..from + surplus);
    }
}

fn write(path: &Path, noted: &BootRecord) -> Result<(), FileError> {
    let body = postcard::to_vec(noted).expect("what is noted is plain data");
    let framed = file::frame(Kind::Boot, FORMAT_VERSION, &body);
    checksummed::write(path, &framed, Secrecy::Plain)
}

fn decode(path: &Path, bytes: &[u8]) -> Result<BootRecord, FileError> {
    file::decode(Kind::Boot, &[FORMAT_VERSION], path, bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    fn boot(number: u128) -> BootId {
        BootId::from_u128(number)
    }

    #[test]
    fn only_a_start_that_the_disk_knows_is_resumed() {
        let folder = tempfile::tempdir().unwrap();
        let first = Start::note(folder.path(), boot(1)).unwrap();
        first.finish((Era(0), 1)).unwrap();
        let resume = |last| Start::resume(folder.path(), boot(3), boot(last)).unwrap();
        assert!(resume(2).is_none(), "this is an old copy");

        let resumed = resume(1).unwrap();
        assert_eq!(resumed.standing(), StartStanding::Confirmed);
        assert!(resumed.agrees_with((Era(0), 1), Some(boot(1))));
        assert!(!resumed.agrees_with((Era(0), 2), Some(boot(2))));
        let next = Start::note(folder.path(), boot(4)).unwrap();
        assert_eq!(next.known(), [boot(1)]);
    }

    #[test]
    fn a_start_names_the_last_one_taken_and_those_that_were_not() {
        let folder = tempfile::tempdir().unwrap();
        let first = Start::note(folder.path(), boot(1)).unwrap();
        assert!(first.known().is_empty());
        first.finish((Era(0), 1)).unwrap();
        // The next two starts get no confirmation, as if the request or its answer had been lost.
        assert_eq!(
            Start::note(folder.path(), boot(2)).unwrap().known(),
            [boot(1)]
        );
        let third = Start::note(folder.path(), boot(3)).unwrap();
        assert_eq!(third.known(), [boot(2), boot(1)]);
        assert_eq!(third.standing(), StartStanding::Asking);
        third.finish((Era(0), 1)).unwrap();
        assert_eq!(third.standing(), StartStanding::Confirmed);
        assert_eq!(
            Start::note(folder.path(), boot(4)).unwrap().known(),
            [boot(3)]
        );
    }

    #[test]
    fn a_start_of_another_copy_is_told_from_an_own_one() {
        let folder = tempfile::tempdir().unwrap();
        let start = Start::note(folder.path(), boot(2)).unwrap();
        start.finish((Era(0), 7)).unwrap();
        for named in [None, Some(boot(2))] {
            assert!(start.agrees_with((Era(0), 7), named), "{named:?}");
        }
        assert!(!start.agrees_with((Era(0), 7), Some(boot(3))));
        assert!(!start.agrees_with((Era(1), 1), Some(boot(3))));
        // Layout 6 predates the confirmation in layout 7, so it may list a different start id.
        assert!(start.agrees_with((Era(0), 6), Some(boot(3))));
    }

    #[test]
    fn a_damaged_note_knows_no_start() {
        let folder = tempfile::tempdir().unwrap();
        Start::note(folder.path(), boot(1))
            .unwrap()
            .finish((Era(0), 1))
            .unwrap();
        let path = folder.path().join(FILE_NAME);
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        // The file is stored twice and only one copy is damaged, so the first start is still known.
        let second = Start::note(folder.path(), boot(2)).unwrap();
        assert_eq!(second.known(), [boot(1)]);
        std::fs::write(&path, &bytes).unwrap();
        std::fs::write(folder.path().join("boot.new"), &bytes).unwrap();
        assert!(
            Start::note(folder.path(), boot(3))
                .unwrap()
                .known()
                .is_empty()
        );
    }

    /// The disk must remember both its earliest and its latest unconfirmed starts, because the cluster may have confirmed one
    /// just before an outage or just after it.
    #[test]
    fn a_disk_opens_however_often_it_was_started_without_a_control_set() {
        let folder = tempfile::tempdir().unwrap();
        let noted = BootRecord {
            taken: Some(boot(1)),
            unfinished: (2..=4_097).map(boot).collect(),
        };
        write(&folder.path().join(FILE_NAME), &noted).unwrap();
        for number in 4_098..4_110 {
            let start = Start::note(folder.path(), boot(number)).unwrap();
            let known = start.known();
            assert_eq!(known.len(), UNFINISHED_MAX);
            let mut may_be_taken = (1..400).chain(number - 400..number);
            assert!(may_be_taken.all(|taken| known.contains(&boot(taken))));
        }
    }
}
