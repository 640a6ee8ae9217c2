//! A small file next to the segments, in which a scrub saves its progress.
//!
//! ```text
//! scrub := magic "RFSCRUB1" 8, length 4, crc32c of the bytes 4, the bytes
//! ```
//!
//! Nothing depends on it: a torn or rotten file counts as missing.

use crate::Engine;
use crate::disk::open_or_create;
use crate::recovery::io_failure;
use crate::types::EngineError;
use std::io::{self, IoSlice};

const NOTE_NAME: &str = "scrub";
const MAGIC: [u8; 8] = *b"RFSCRUB1";
const HEAD_LEN: usize = MAGIC.len() + 4 + 4;
/// The maximum length of the saved progress. A file that claims more is corrupt.
const LEN_MAX: usize = 1 << 20;

impl Engine {
    /// Returns the progress that a scrub last saved, or `None` if the file is missing or damaged. Blocks.
    pub fn read_note(&self) -> Option<Vec<u8>> {
        let file = self.inner.store.disk.open(NOTE_NAME).ok()?;
        let mut head = [0; HEAD_LEN];
        file.read_exact_at(0, &mut head).ok()?;
        let (magic, rest) = head.split_first_chunk::<8>()?;
        let (len, crc) = rest.split_first_chunk::<4>()?;
        let len = usize::try_from(u32::from_le_bytes(*len)).ok()?;
        if *magic != MAGIC || len > LEN_MAX {
            return None;
        }
        let mut bytes = vec![0; len];
        file.read_exact_at(HEAD_LEN as u64, &mut bytes).ok()?;
        (crc == crc32c::crc32c(&bytes).to_le_bytes()).then_some(bytes)
    }

    /// Saves a scrub's progress, replacing what was saved before.
    ///
    /// # Errors
    /// `WritesClosed`, `Io`.
    pub async fn write_note(&self, bytes: Vec<u8>) -> Result<(), EngineError> {
        self.blocking(move |inner| {
            inner.store.gate.check()?;
            let disk = &inner.store.disk;
            let write = || -> io::Result<()> {
                let file = open_or_create(&**disk, NOTE_NAME)?;
                let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
                let mut head = MAGIC.to_vec();
                head.extend_from_slice(&len.to_le_bytes());
                head.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
                file.write_all_at(0, &[IoSlice::new(&head), IoSlice::new(&bytes)])?;
                file.sync()
            };
            write().map_err(io_failure("save the progress of a scrub"))
        })
        .await
    }
}
