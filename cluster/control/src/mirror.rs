//! Keeps a server's layout on a majority of its disks, so that it can run and start without any one of them.
//!
//! The folders are the acceptors of a register, and each start of the process is a *term*. A start takes the layout with the
//! highest term and version, has a majority promise a higher term, and writes that layout back. Every later layout is on a
//! majority before it becomes visible. So a start finds the last visible layout or its successor, and a layout that a crash left
//! on one disk never displaces a later one. Of an even number of folders, half are a majority if they include the first.
//!
//! Each folder has its own thread, so a hung disk delays one write by `STRAGGLERS_FOR` and no others.

mod copy;

pub use copy::{LayoutCopy, Vote};

use crate::file::{self, FileError, FolderLock};
use copy::Term;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::disk_waits::note_wait;
use ringfort_wire::locks::{Condvar, Mutex};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How long a write waits for a majority.
const MAJORITY_WITHIN: Duration = Duration::from_secs(60);
/// How long it then waits for the other folders, unless they were already behind.
const STRAGGLERS_FOR: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// A folder that holds a copy.
#[derive(Clone, Debug)]
pub struct MirrorFolder {
    /// The folder.
    pub folder: PathBuf,
    /// A file that exists if its disk is mounted. Nothing is written without it.
    pub marker: PathBuf,
}

/// The copies of a running process.
#[derive(Debug)]
pub struct Mirror {
    shared: Arc<Shared>,
    node: NodeId,
    pub(crate) mirror_folders: Vec<MirrorFolder>,
}

#[derive(Debug)]
struct Shared {
    /// The folder that the process runs from, and has locked.
    home: PathBuf,
    term: u64,
    /// What the start found.
    base: LayoutCopy,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    /// Counts what the folders were asked to do: first to promise, then to store each layout.
    round: u64,
    layout: Option<Arc<Layout>>,
    vote: Vote,
    /// For each folder, the last round that it has tried, and the outcome.
    outcomes: Vec<(u64, Result<(), String>)>,
    locks: Vec<Option<FolderLock>>,
    is_stopped: bool,
}

impl Mirror {
    /// Begins a term from `base`, the [newest](LayoutCopy::newest) copy. The server's first folder comes first. Blocks.
    ///
    /// # Errors
    /// If no majority of the folders can be written, or they hold something newer than `base`.
    pub fn begin(
        mirror_folders: Vec<MirrorFolder>,
        home: &Path,
        node: NodeId,
        base: LayoutCopy,
    ) -> Result<Self, FileError> {
        let vote = if mirror_folders
            .first()
            .is_some_and(|first| first.folder == home)
        {
            Vote::InFirstFolder
        } else {
            base.vote().max(Vote::Suspended)
        };
        let state = State {
            round: 1,
            layout: None,
            vote,
            outcomes: vec![(0, Ok(())); mirror_folders.len()],
            locks: mirror_folders.iter().map(|_| None).collect(),
            is_stopped: false,
        };
        let shared = Arc::new(Shared {
            home: home.to_owned(),
            term: base.term.promised.saturating_add(1),
            base,
            state: Mutex::new(state),
            changed: Condvar::new(),
        });
        let mirror = Self {
            shared,
            node,
            mirror_folders: mirror_folders.clone(),
        };
        for (at, mirror_folder) in mirror_folders.into_iter().enumerate() {
            let shared = Arc::clone(&mirror.shared);
            let thread = std::thread::Builder::new().name("layout-mirror".to_owned());
            let spawned = thread.spawn(move || shared.serve(at, &mirror_folder));
            spawned.map_err(|error| mirror.failure(error))?;
        }
        mirror.await_majority()?;
        mirror.write(&mirror.shared.base.layout)?;
        Ok(mirror)
    }

    /// Makes a layout durable on a majority. One call at a time. Blocks.
    pub(crate) fn write(&self, layout: &Layout) -> Result<(), FileError> {
        let mut state = self.shared.state.lock();
        // In each of these cases, the acceptor in a further folder votes or may begin to.
        let may_vote = layout.nodes.len() == 1
            || layout.era != self.shared.base.layout.era
            || !layout.control_ids().0.contains(&self.node);
        if state.vote == Vote::Suspended && may_vote {
            state.vote = Vote::Moved;
        }
        state.round += 1;
        state.layout = Some(Arc::new(layout.clone()));
        drop(state);
        self.shared.changed.notify_all();
        self.await_majority()
    }

    fn await_majority(&self) -> Result<(), FileError> {
        note_wait();
        let (mut state, changed) = (self.shared.state.lock(), &self.shared.changed);
        let round = state.round;
        let is_pending = |it: &mut State| {
            !it.has_majority() && it.outcomes.iter().any(|(tried, _)| *tried < round)
        };
        changed.wait_while_for(&mut state, is_pending, MAJORITY_WITHIN);
        let has_stragglers =
            |it: &mut State| it.outcomes.iter().any(|(tried, _)| tried + 1 == round);
        changed.wait_while_for(&mut state, has_stragglers, STRAGGLERS_FOR);
        if state.has_majority() {
            return Ok(());
        }
        let reasons = state
            .outcomes
            .iter()
            .filter_map(|(tried, outcome)| match outcome {
                Err(why) => Some(why.as_str()),
                Ok(()) => (*tried < round).then_some("a disk hangs"),
            });
        Err(self.failure(io::Error::other(reasons.collect::<Vec<_>>().join("; "))))
    }

    fn failure(&self, source: io::Error) -> FileError {
        FileError::Io {
            what: "store the layout on a majority of the disks of",
            path: self.shared.home.clone(),
            source,
        }
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.is_stopped = true;
        state.locks.fill_with(|| None);
        self.shared.changed.notify_all();
    }
}

impl State {
    fn has_majority(&self) -> bool {
        let is_done = |outcome: &&(u64, Result<(), String>)| **outcome == (self.round, Ok(()));
        let has_first = self.outcomes.first().filter(is_done).is_some();
        is_majority(
            self.outcomes.iter().filter(is_done).count(),
            self.outcomes.len(),
            has_first,
        )
    }
}

/// Whether `count` of `total` folders are a majority. The first folder breaks a tie.
pub fn is_majority(count: usize, total: usize, has_first: bool) -> bool {
    2 * count + usize::from(has_first) > total
}

impl Shared {
    /// The thread of one folder.
    fn serve(&self, at: usize, mirror_folder: &MirrorFolder) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            let (round, layout, vote) = (state.round, state.layout.clone(), state.vote);
            let lock = state.locks[at].take();
            drop(state);
            let updated = self.lock(mirror_folder, lock).and_then(|lock| {
                self.update(&mirror_folder.folder, layout.as_deref(), vote)?;
                Ok(lock)
            });
            state = self.state.lock();
            let outcome = updated
                .map(|lock| state.locks[at] = lock)
                .map_err(|it| it.to_string());
            if let (Err(why), Ok(())) = (&outcome, &state.outcomes[at].1) {
                tracing::warn!(why, "cannot copy the layout to a disk; trying again");
            }
            let has_failed = outcome.is_err();
            state.outcomes[at] = (round, outcome);
            self.changed.notify_all();
            let is_idle = |it: &mut State| it.round == round && !it.is_stopped;
            if has_failed {
                self.changed
                    .wait_while_for(&mut state, is_idle, RETRY_AFTER);
            } else {
                self.changed.wait_while(&mut state, is_idle);
            }
        }
    }

    /// The locks keep a second process, which may run from another folder, from getting a majority.
    fn lock(
        &self,
        mirror_folder: &MirrorFolder,
        held: Option<FolderLock>,
    ) -> Result<Option<FolderLock>, FileError> {
        let folder = &mirror_folder.folder;
        if !mirror_folder.marker.exists() {
            return Err(refusal(folder, "its disk is missing or unreadable"));
        }
        file::create_folder(folder)?;
        if held.is_some() || *folder == self.home {
            return Ok(held);
        }
        let lock = file::lock_folder(folder)?.map(Some);
        lock.ok_or_else(|| refusal(folder, "it is in use by another process"))
    }

    /// Stores a layout, or without one, promises the term.
    fn update(&self, folder: &Path, layout: Option<&Layout>, vote: Vote) -> Result<(), FileError> {
        let held = LayoutCopy::read(folder);
        if matches!(&held, Ok(Some(held)) if held.layout.cluster != self.base.layout.cluster) {
            return Err(refusal(folder, "it belongs to another store"));
        }
        let Some(layout) = layout else {
            let held = held?;
            let term = held.as_ref().map(|it| it.term).unwrap_or_default();
            if term.promised >= self.term || held.is_some_and(|it| it.rank() > self.base.rank()) {
                return Err(refusal(folder, "it appeared during the start"));
            }
            return Term {
                promised: self.term,
                ..term
            }
            .write(folder);
        };
        // A damaged copy could not promise, but is repaired here.
        let promised = held
            .ok()
            .flatten()
            .map_or(0, |it| it.term.promised)
            .max(self.term);
        crate::layout_store::write(folder, layout)?;
        Term {
            promised,
            synced: self.term,
            vote,
        }
        .write(folder)
    }
}

fn refusal(folder: &Path, why: &str) -> FileError {
    FileError::Io {
        what: "use",
        path: folder.to_owned(),
        source: io::Error::other(why),
    }
}

#[cfg(test)]
mod tests;
