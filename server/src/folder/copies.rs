//! Second copies of the text files without which a process cannot start, so that one flipped bit or bad sector does not stop it.
//!
//! A copy holds the file's bytes and a checksum line. It has `.new` after its name, like the copy of a checksummed file. Every
//! release removes that name when it writes a JSON file, so such a file's copy is never stale.
//!
//! Operators may edit, replace or delete these files. So a copy stands in only for a file that is unreadable, or that differs
//! from it as rot would. `admin-token` and `root-key.json` have no copy, because deleting them must remove their secrets.

use super::{CHECKSUM_LEN, checksum_line, has_wrong_checksum};
use ringfort_control::file::{self, FileError, Secrecy, beside};
use std::path::Path;

const FILES: &[(&str, Secrecy)] = &[
    ("identity.json", Secrecy::Plain),
    ("settings.json", Secrecy::Plain),
    (crate::settings::protections::FILE, Secrecy::Plain),
    (super::admin_token::HISTORY_FILE, Secrecy::Secret),
    ("membership.json", Secrecy::Secret),
    ("server.json", Secrecy::Plain),
    ("takeover.json", Secrecy::Plain),
    ("authority.key", Secrecy::Secret),
    ("authority.crt", Secrecy::Secret),
    ("node.key", Secrecy::Secret),
    ("node.crt", Secrecy::Secret),
    ("tls/server.key", Secrecy::Secret),
    ("tls/server.crt", Secrecy::Plain),
    ("tls/ca.crt", Secrecy::Plain),
];

type Contents = Result<Option<Vec<u8>>, FileError>;

/// Reads a file, or its copy if the file is damaged. Writes nothing.
pub(crate) fn read(path: &Path) -> Contents {
    let found = file::read(path);
    stand_in(path, &found).map_or(found, |copy| Ok(Some(copy)))
}

/// Returns the contents of the file's copy, if what was `found` in the file is damaged.
fn stand_in(path: &Path, found: &Contents) -> Option<Vec<u8>> {
    read_copy(path).filter(|copy| is_rotten(found, copy) && !may_be_edited(path, found, copy))
}

/// Whether a file is damaged, and has an intact copy.
pub(crate) fn can_mend(path: &Path) -> bool {
    read_copy(path).is_some_and(|copy| is_rotten(&file::read(path), &copy))
}

/// Repairs the files of a locked folder from their copies, and brings the copies up to date. A failure is only logged, because a
/// process must be able to start on a full disk.
pub(crate) fn mend(folder: &Path) {
    for (name, secrecy) in FILES {
        if let Err(error) = mend_file(&folder.join(name), *secrecy) {
            tracing::warn!(%error, "cannot keep two intact copies of a file");
        }
    }
}

fn mend_file(path: &Path, secrecy: Secrecy) -> Result<(), FileError> {
    let found = file::read(path);
    if let Some(bytes) = stand_in(path, &found) {
        tracing::error!(path = %path.display(), "a file is damaged; its intact second copy replaces it");
        // Writing the file directly would first remove its only intact copy.
        let mended = beside(path, "next");
        file::write_durably(&mended, &bytes, secrecy)?;
        return file::rename(&mended, path);
    }
    let copy = beside(path, "new");
    let Some(bytes) = found? else {
        return file::remove(&copy).map(drop);
    };
    if has_wrong_checksum(&bytes) || read_copy(path).as_ref() == Some(&bytes) {
        return Ok(());
    }
    let line = checksum_line(&bytes);
    file::write_durably(&copy, &[bytes, line].concat(), secrecy)
}

/// Returns what the file's copy holds, if that is intact.
fn read_copy(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = file::read(&beside(path, "new")).ok()??;
    let line = bytes.split_off(bytes.len().checked_sub(CHECKSUM_LEN + 1)?);
    (line == checksum_line(&bytes)).then_some(bytes)
}

/// Whether an operator may have edited a file that has no checksum line. Changing a port from 9000 to 9001 flips only one bit.
fn may_be_edited(path: &Path, found: &Contents, copy: &[u8]) -> bool {
    let Ok(Some(bytes)) = found else {
        return false;
    };
    let (content, line) = copy.split_at(copy.len().saturating_sub(CHECKSUM_LEN + 1));
    (path.ends_with("settings.json") || path.ends_with("membership.json"))
        && checksum_line(content) != line
        && serde_json::from_slice::<serde_json::Value>(bytes).is_ok()
}

/// Whether a file has a bad sector, is no longer text, or differs from `copy` in a single bit.
pub(crate) fn is_rotten(found: &Contents, copy: &[u8]) -> bool {
    match found {
        Ok(Some(bytes)) => {
            let flipped = bytes.iter().zip(copy).map(|(a, b)| (a ^ b).count_ones());
            let is_text = std::str::from_utf8(bytes).is_ok() && !bytes.contains(&0);
            bytes.len() == copy.len() && (!is_text || flipped.sum::<u32>() == 1)
        }
        Err(FileError::Io { source, .. }) => ringfort_os::may_be_medium_error(source),
        Ok(None) | Err(_) => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use rustix::io::Errno;

    #[test]
    fn one_changed_bit_in_the_settings_is_an_edit_unless_they_have_a_checksum() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("settings.json");
        let old: &[u8] = b"[9000]\n";
        let new: &[u8] = b"[9001]\n";
        for (line, expected) in [(Vec::new(), new), (checksum_line(old), old)] {
            for text in [old, new] {
                std::fs::write(&path, [text, &line[..]].concat()).unwrap();
                mend(folder.path());
            }
            assert!(std::fs::read(&path).unwrap().starts_with(expected));
        }
    }

    #[test]
    fn rot_in_either_copy_is_mended_but_an_operators_change_stays() {
        let folder = tempfile::tempdir().unwrap();
        let [path, copy] = ["node.key", "node.key.new"].map(|it| folder.path().join(it));
        for text in ["first", "other"] {
            std::fs::write(&path, text).unwrap();
            mend(folder.path());
            for damaged in [&path, &copy, &path] {
                let mut bytes = std::fs::read(damaged).unwrap();
                bytes[2] ^= 1;
                std::fs::write(damaged, bytes).unwrap();
                mend(folder.path());
                assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
                assert!(!file::is_readable_by_others(damaged).unwrap());
            }
        }
        std::fs::remove_file(&path).unwrap();
        mend(folder.path());
        assert!(!path.exists() && !copy.exists());
    }

    #[test]
    fn a_bad_sector_is_rot_and_a_refusal_is_not() {
        for (errno, expected) in [(Errno::IO, true), (Errno::ACCESS, false)] {
            let error = FileError::Io {
                what: "read",
                path: "file".into(),
                source: errno.into(),
            };
            assert_eq!(is_rotten(&Err(error), b"text"), expected);
        }
    }
}
