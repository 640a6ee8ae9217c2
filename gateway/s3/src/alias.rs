//! The names under which clients read a snapshot as a bucket.
//!
//! ```text
//! photos--monday-s3alias                              plain: the bucket, `--`, the snapshot
//! a-very-long-name-<20 digits><12 digits>-s3alias     generated: the bucket's beginning, and digests of both names
//! ```
//!
//! Every alias is unambiguous: bucket names cannot end with `-s3alias`, and neither snapshot names nor generated aliases contain
//! `--`. So no choice of names lets one account take over another's alias.

use super::names::BucketName;
use sha2::{Digest as _, Sha256};

/// The suffix of every snapshot alias. Bucket names must not end with it.
pub(crate) const SUFFIX: &str = "-s3alias";
const SEPARATOR: &str = "--";
/// The maximum length of a DNS label (the text between two dots of a host name). Clients refuse longer bucket names.
const LABEL_BYTES_MAX: usize = 63;
const BEGINNING_BYTES_MAX: usize = 20;
/// The number of hex digits that a generated snapshot alias keeps from the hash of the bucket's name. There are enough that
/// nobody can find a second bucket name with the same digits.
const BUCKET_DIGITS: usize = 20;
const SNAPSHOT_DIGITS: usize = 12;

/// A parsed alias: a name under which clients read a bucket's snapshot as if it were a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alias<'a> {
    /// An alias that contains the full names of the bucket and the snapshot.
    Plain {
        bucket: BucketName,
        snapshot: &'a str,
    },
    /// An alias that contains hashes of the bucket's name and the snapshot's name. It is used if the full names are too long for
    /// a host name.
    Generated {
        /// The first characters of the bucket's name.
        beginning: &'a str,
        bucket_digest: &'a str,
        snapshot_digest: &'a str,
    },
}

impl<'a> Alias<'a> {
    /// Returns the alias of a snapshot: the name under which clients read it like a bucket. The alias is
    /// `BUCKET--SNAPSHOT-s3alias` if that fits into a DNS label (63 bytes). Otherwise it is a shorter name, built from hashes of
    /// the two names.
    pub fn text_of(bucket: &BucketName, snapshot: &str) -> String {
        let plain = format!("{bucket}{SEPARATOR}{snapshot}{SUFFIX}");
        if plain.len() <= LABEL_BYTES_MAX {
            return plain;
        }
        let name = bucket.as_str();
        let first = name.split(SEPARATOR).flat_map(|it| it.split('.')).next();
        let first = first.unwrap_or(name);
        let beginning = first.get(..BEGINNING_BYTES_MAX).unwrap_or(first);
        format!(
            "{}-{}{}{SUFFIX}",
            beginning.trim_end_matches('-'),
            digest(name, BUCKET_DIGITS),
            digest(snapshot, SNAPSHOT_DIGITS)
        )
    }

    /// Parses a snapshot alias, or returns `None` if the text is not one. `BUCKET--SNAPSHOT-s3alias` is accepted even if it is
    /// too long for a host name, because some clients can send such long names.
    pub fn parse(text: &'a str) -> Option<Self> {
        let rest = text.strip_suffix(SUFFIX)?;
        if let Some((bucket, snapshot)) = rest.rsplit_once(SEPARATOR) {
            let bucket = BucketName::parse(bucket).ok()?;
            return is_label(snapshot).then_some(Self::Plain { bucket, snapshot });
        }
        let (beginning, digits) = rest.rsplit_once('-').filter(|_| is_label(text))?;
        let (bucket_digest, snapshot_digest) = digits.split_at_checked(BUCKET_DIGITS)?;
        (snapshot_digest.len() == SNAPSHOT_DIGITS).then_some(Self::Generated {
            beginning,
            bucket_digest,
            snapshot_digest,
        })
    }

    /// Returns whether the alias refers to the bucket `name`.
    pub fn names_bucket(&self, name: &BucketName) -> bool {
        match self {
            Self::Plain { bucket, .. } => bucket == name,
            Self::Generated { bucket_digest, .. } => {
                *bucket_digest == digest(name.as_str(), BUCKET_DIGITS)
            }
        }
    }

    /// Returns whether the alias refers to a snapshot called `name`. This does not check the bucket.
    pub fn names_snapshot(&self, name: &str) -> bool {
        match self {
            Self::Plain { snapshot, .. } => *snapshot == name,
            Self::Generated {
                snapshot_digest, ..
            } => *snapshot_digest == digest(name, SNAPSHOT_DIGITS),
        }
    }
}

fn digest(name: &str, digits: usize) -> String {
    let mut text = hex::encode(Sha256::digest(name));
    text.truncate(digits);
    text
}

/// Returns whether `text` fits into a label of a host name, and consists of lowercase letters and digits with single hyphens
/// between them.
fn is_label(text: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .bytes()
                .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9'))
    };
    text.len() <= LABEL_BYTES_MAX && text.split('-').all(is_word)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn an_alias_splits_at_its_last_double_hyphen() {
        let bucket = BucketName::parse("abc--b").unwrap();
        assert_eq!(Alias::text_of(&bucket, "c-1"), "abc--b--c-1-s3alias");
        let snapshot = "c-1";
        assert_eq!(
            Alias::parse("abc--b--c-1-s3alias"),
            Some(Alias::Plain { bucket, snapshot })
        );
        for text in [
            "abc",
            "abc--b",
            "abc-s3alias",
            "abc---s3alias",
            "abc---b-s3alias",
            "abc--B-s3alias",
            "abc--b.c-s3alias",
            "--b-s3alias",
            "abc--b-s3alias--c-s3alias",
        ] {
            assert_eq!(Alias::parse(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn every_alias_fits_a_host_name_and_names_only_its_own(
            bucket in "[a-z][ab.-]{1,61}[a-z]",
            snapshot in "[a-z0-9]{1,9}(-[a-z0-9]{1,9}){0,5}",
        ) {
            let Ok(bucket) = BucketName::parse(&bucket.replace("..", "a.")) else {
                return Ok(());
            };
            let text = Alias::text_of(&bucket, &snapshot);
            let alias = Alias::parse(&text).unwrap();
            proptest::prop_assert!(text.len() <= LABEL_BYTES_MAX);
            proptest::prop_assert!(alias.names_bucket(&bucket) && alias.names_snapshot(&snapshot));
            proptest::prop_assert!(!alias.names_bucket(&BucketName::parse("other").unwrap()));
            proptest::prop_assert!(!alias.names_snapshot("no-such-snapshot-here"));
            proptest::prop_assert!(BucketName::parse(&text).is_err());
            if let Alias::Generated { beginning, .. } = alias {
                proptest::prop_assert!(bucket.as_str().starts_with(beginning));
            }
        }
    }
}
