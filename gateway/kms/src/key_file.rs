//! Keys as text: what `--kms-key-file` reads, `ringfort kms export` writes and `ringfort kms import` takes.
//!
//! Each line is `NAME:KEY`, with 32 bytes in base64 or hexadecimal. A key without a name is the master key. The last line of a
//! name is its newest generation. `#` begins a comment.

use crate::built_in::BUILT_IN_MAX;
use crate::name::{CHARS_MAX, KeyName};
use crate::secret_key::{Fingerprint, SecretKey};

/// The keys of a file, in its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyFile(pub Vec<(KeyName, SecretKey)>);

impl KeyFile {
    /// The most keys that an export has: those of a full store, and of the new stores that have imported them.
    pub const EXPORTED_KEYS_MAX: usize = 2 * BUILT_IN_MAX;
    /// The longest line that [`KeyFile::to_text`] writes: a name, a key in base64, a fingerprint and their separators.
    pub const LINE_BYTES_MAX: usize = CHARS_MAX + 44 + 32 + ":  # \n".len();

    /// Reads the text.
    ///
    /// # Errors
    /// Which line is wrong, without quoting it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut keys = Vec::new();
        for (line, number) in text.lines().zip(1_usize..) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if !line.is_empty() {
                keys.push(parse_line(line).map_err(|why| format!("line {number}: {why}"))?);
            }
        }
        if keys.is_empty() {
            return Err("it contains no key: create one with `openssl rand -base64 32`".to_owned());
        }
        Ok(Self(keys))
    }

    /// The text. It contains the secrets.
    pub fn to_text(&self) -> String {
        let line = |(name, key): &(KeyName, SecretKey)| {
            format!("{name}:{}  # {}\n", key.to_base64(), key.fingerprint())
        };
        self.0.iter().map(line).collect()
    }

    pub(crate) fn newest(&self, name: &KeyName) -> Option<&SecretKey> {
        let found = self.0.iter().rfind(|(known, _)| known == name);
        found.map(|(_, key)| key)
    }

    pub(crate) fn find(&self, fingerprint: Fingerprint) -> Option<&SecretKey> {
        let mut keys = self.0.iter().map(|(_, key)| key);
        keys.find(|key| key.fingerprint() == fingerprint)
    }
}

fn parse_line(line: &str) -> Result<(KeyName, SecretKey), String> {
    let (name, key) = match line.split_once(':') {
        Some((name, key)) => (KeyName::parse(name.trim()), key.trim()),
        None => (Ok(KeyName::master()), line),
    };
    let key = SecretKey::parse(key).ok_or(
        "expected NAME:KEY with 32 bytes in base64 or hexadecimal, as from `openssl rand -base64 32`",
    )?;
    Ok((name.map_err(|why| why.to_string())?, key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_reads_back_and_errors_quote_no_secret() {
        let (old, new) = ("01".repeat(32), SecretKey::new([2; 32]));
        let text = format!("# keys\r\n{old} \r\n\r\nmaster : {} # new", new.to_base64());
        let file = KeyFile::parse(&text).unwrap();
        assert_eq!(file.0.len(), 2);
        assert_eq!(file.newest(&KeyName::master()), Some(&new));
        assert_eq!(KeyFile::parse(&file.to_text()), Ok(file));
        for bad in [&old[2..], &format!("a b:{old}"), &format!("{old}:a")] {
            let why = KeyFile::parse(&format!("\n{bad}")).unwrap_err();
            assert!(why.starts_with("line 2") && !why.contains("0101"), "{why}");
        }
        assert!(KeyFile::parse("# nothing").is_err());
    }
}
