//! One folder's copy of the layout, and the file `term` that dates it.

use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::layout_store::{self, look_at_layout};
use ringfort_ring::control::place;
use ringfort_ring::id::Era;
use ringfort_ring::layout::Layout;
use serde::{Deserialize, Serialize};
use std::path::Path;

const FILE_NAME: &str = "term";
const FORMAT_VERSION: u8 = 1;

/// What has become of the node's vote in the control set. The file `control` is never copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Vote {
    /// The server last ran from its first folder.
    #[default]
    InFirstFolder,
    /// It has run from another folder since, and abstained: the first folder still has all its promises.
    Suspended,
    /// It may have voted in another folder.
    Moved,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Term {
    /// The highest term that a start has asked for.
    pub(super) promised: u64,
    /// The term that wrote the layout. Zero if none has, as with older releases.
    pub(super) synced: u64,
    pub(super) vote: Vote,
}

#[cfg(test)]
ringfort_pins::pin!("file-term", types: [Term]);

impl Term {
    fn read(folder: &Path) -> Result<Self, FileError> {
        let path = folder.join(FILE_NAME);
        let decode = |bytes: &[u8]| match file::unframe(Kind::Term, bytes) {
            Ok((FORMAT_VERSION, body)) => {
                postcard::from_bytes(body).map_err(|why| file::damaged(&path, format!("{why:?}")))
            }
            Ok(_) => Err(file::damaged(
                &path,
                "this release does not support its format version",
            )),
            Err(why) => Err(file::damaged(&path, why)),
        };
        Ok(checksummed::look(&path, decode)?.unwrap_or_default())
    }

    pub(super) fn write(self, folder: &Path) -> Result<(), FileError> {
        if Self::read(folder).is_ok_and(|held| held == self) {
            return Ok(());
        }
        let body = postcard::to_vec(&self).expect("a term is plain data");
        let framed = file::frame(Kind::Term, FORMAT_VERSION, &body);
        checksummed::write(&folder.join(FILE_NAME), &framed, Secrecy::Plain)
    }
}

/// What one folder holds.
#[derive(Clone, Debug)]
pub struct LayoutCopy {
    /// The layout.
    pub layout: Layout,
    pub(super) term: Term,
}

impl LayoutCopy {
    /// A layout that has never been mirrored.
    pub fn first(layout: Layout) -> Self {
        Self {
            layout,
            term: Term::default(),
        }
    }

    /// Reads a folder's copy, if it has one. Writes nothing. Blocks.
    ///
    /// # Errors
    /// I/O errors, and damaged files.
    pub fn read(folder: &Path) -> Result<Option<Self>, FileError> {
        let term = Term::read(folder)?;
        Ok(look_at_layout(folder)?.map(|layout| Self { layout, term }))
    }

    /// The copy to start from, with the highest promise of them all.
    pub fn newest<'a>(copies: impl Iterator<Item = &'a Self> + Clone) -> Option<Self> {
        let mut newest = copies.clone().max_by_key(|it| it.rank())?.clone();
        newest.term.promised = copies.map(|it| it.term.promised).max()?;
        Some(newest)
    }

    /// Higher for a newer copy.
    pub fn rank(&self) -> (u64, (Era, u64), Vote) {
        (self.term.synced, place(&self.layout), self.term.vote)
    }

    /// Whether a [`Mirror`](super::Mirror) wrote it. Older releases copy layouts in the background, so theirs may be behind.
    pub fn is_mirrored(&self) -> bool {
        self.term.synced > 0
    }

    /// What had become of the node's vote.
    pub fn vote(&self) -> Vote {
        self.term.vote
    }

    /// Gives a restored folder this layout, and keeps the next start from resetting the vote that the restore has ended. Blocks.
    ///
    /// # Errors
    /// I/O errors.
    pub fn restore(folder: &Path, layout: &Layout) -> Result<(), FileError> {
        let (term, vote) = (Term::read(folder).unwrap_or_default(), Vote::InFirstFolder);
        Term { vote, ..term }.write(folder)?;
        layout_store::write(folder, layout)
    }

    /// Replaces the layout of a folder that this process has locked. Blocks.
    ///
    /// # Errors
    /// I/O errors.
    pub fn install(&self, folder: &Path) -> Result<(), FileError> {
        layout_store::write(folder, &self.layout)
    }
}
