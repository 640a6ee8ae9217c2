//! Checksummed files, each kept twice, so that a flipped bit or an unreadable sector loses neither a node's promises nor a disk's
//! last start.
//!
//! The second copy has the first one's name and `.new`. Any release before this one, and [`file::write_durably`], remove
//! the file of that name before they write: so the second copy is never older than the first, also where an older release
//! has run in between. What makes that hold over crashes:
//! 1. [`write`] returns when both are on disk: no answer relies on content that has only one copy;
//! 2. if a crash has left the copies different, [`read`] makes them equal before it returns.

use crate::file::{self, FileError, Secrecy};
use std::path::Path;

/// The suffix of the second copy's name.
pub(crate) const SECOND: &str = "new";

/// Makes framed bytes durable in both copies. Blocks.
///
/// # Errors
/// I/O errors. The next [`read`] then finds the old content or the new.
pub fn write(path: &Path, framed: &[u8], secrecy: Secrecy) -> Result<(), FileError> {
    file::write_twice([path, &file::beside(path, SECOND)], framed, secrecy)
}

/// Reads what [`write`] wrote, from the second copy where the first is damaged; `None` where there is no first one. Blocks.
/// Afterwards both copies are whole and the same.
///
/// # Errors
/// What is wrong with the first copy, where the second is no better; I/O errors.
pub fn read<T>(
    path: &Path,
    secrecy: Secrecy,
    decode: impl Fn(&[u8]) -> Result<T, FileError>,
) -> Result<Option<T>, FileError> {
    let Some((value, bytes)) = find(path, decode)? else {
        return Ok(None);
    };
    let second = file::beside(path, SECOND);
    // Usually they are the same. An unreadable copy is rewritten, like a missing one.
    let is_same = |path: &Path| matches!(file::read(path), Ok(Some(found)) if found == bytes);
    if (!is_same(path) || !is_same(&second))
        && let Err(error) = write(path, &bytes, secrecy)
    {
        // A missing copy is never mistaken for the newer one.
        if !matches!(file::read(&second), Ok(None)) {
            return Err(error);
        }
        tracing::warn!(%error, "a file has no second copy yet; it gets one with its next change");
    }
    Ok(Some(value))
}

/// Reads it without repairing anything: the process that the file belongs to may be writing it. Blocks.
///
/// # Errors
/// As for [`read`].
pub fn look<T>(
    path: &Path,
    decode: impl Fn(&[u8]) -> Result<T, FileError>,
) -> Result<Option<T>, FileError> {
    Ok(find(path, decode)?.map(|(value, _)| value))
}

/// The first copy that is intact, and its bytes.
fn find<T>(
    path: &Path,
    decode: impl Fn(&[u8]) -> Result<T, FileError>,
) -> Result<Option<(T, Vec<u8>)>, FileError> {
    let whole = |path: &Path| -> Result<Option<(T, Vec<u8>)>, FileError> {
        let Some(bytes) = file::read(path)? else {
            return Ok(None);
        };
        Ok(Some((decode(&bytes)?, bytes)))
    };
    whole(path).or_else(|damage| match whole(&file::beside(path, SECOND)) {
        Ok(Some(found)) => {
            tracing::error!(%damage, "a file is damaged; its intact second copy replaces it");
            Ok(Some(found))
        }
        Ok(None) | Err(_) => Err(damage),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use crate::file::{Kind, damaged, frame, unframe};
    use std::path::PathBuf;

    struct Case {
        folder: tempfile::TempDir,
    }

    impl Case {
        fn new() -> Self {
            Self {
                folder: tempfile::tempdir().unwrap(),
            }
        }

        fn copies(&self) -> [PathBuf; 2] {
            ["it", "it.new"].map(|name| self.folder.path().join(name))
        }

        fn write(&self, body: &str) {
            let framed = frame(Kind::Control, 1, body.as_bytes());
            write(&self.copies()[0], &framed, Secrecy::Plain).unwrap();
        }

        fn read(&self) -> Result<Option<String>, FileError> {
            let path = &self.copies()[0];
            read(path, Secrecy::Plain, |bytes| {
                let (version, body) =
                    unframe(Kind::Control, bytes).map_err(|why| damaged(path, why))?;
                match version {
                    1 => Ok(String::from_utf8_lossy(body).into_owned()),
                    _ => Err(damaged(path, "its version is not known")),
                }
            })
        }
    }

    /// One bit at a time, and over and over: what is damaged is mended before the next bit flips.
    #[test]
    fn any_bit_of_either_copy_may_flip_between_two_starts() {
        let case = Case::new();
        case.write("promised");
        let bits = std::fs::read(&case.copies()[0]).unwrap().len() * 8;
        for bit in 0..bits {
            for copy in case.copies() {
                let mut bytes = std::fs::read(&copy).unwrap();
                bytes[bit / 8] ^= 1 << (bit % 8);
                std::fs::write(&copy, bytes).unwrap();
                assert_eq!(case.read().unwrap().unwrap(), "promised", "bit {bit}");
            }
        }
    }

    #[test]
    fn a_look_finds_the_same_and_writes_nothing() {
        let case = Case::new();
        case.write("promised");
        let [first, second] = case.copies();
        std::fs::write(&first, b"rot").unwrap();
        let decode = |bytes: &[u8]| match unframe(Kind::Control, bytes) {
            Ok((_, body)) => Ok(body.to_vec()),
            Err(why) => Err(damaged(&first, why)),
        };
        assert_eq!(look(&first, decode).unwrap().unwrap(), b"promised");
        assert_eq!(std::fs::read(&first).unwrap(), b"rot");
        std::fs::remove_file(second).unwrap();
        assert!(look(&first, decode).is_err());
    }

    #[test]
    fn a_crash_between_the_copies_leaves_one_content() {
        let case = Case::new();
        let [first, second] = case.copies();
        for is_first_newer in [true, false] {
            case.write("old");
            let old = std::fs::read(&first).unwrap();
            case.write("new");
            let stale = if is_first_newer { &second } else { &first };
            std::fs::write(stale, old).unwrap();
            let found = case.read().unwrap();
            // Answered from now on: so it must survive the loss of either copy.
            for lost in [&first, &second] {
                std::fs::write(lost, b"rot").unwrap();
                assert_eq!(case.read().unwrap(), found);
            }
        }
    }

    /// An operator went back to it, and forward again: what the newer release had written once must not come back.
    #[test]
    fn an_older_release_takes_the_second_copy_away() {
        let case = Case::new();
        case.write("before");
        let framed = frame(Kind::Control, 1, b"promised since");
        file::write_durably(&case.copies()[0], &framed, Secrecy::Plain).unwrap();
        assert!(!case.copies()[1].exists());
        assert_eq!(case.read().unwrap().unwrap(), "promised since");
        assert!(case.copies()[1].exists());
    }

    #[test]
    fn both_copies_damaged_are_damage_and_none_is_none() {
        let case = Case::new();
        assert!(case.read().unwrap().is_none());
        case.write("promised");
        for copy in case.copies() {
            std::fs::write(copy, b"rot").unwrap();
        }
        assert!(case.read().unwrap_err().to_string().contains("damaged"));
        std::fs::remove_file(&case.copies()[0]).unwrap();
        assert!(case.read().unwrap().is_none());
    }
}
