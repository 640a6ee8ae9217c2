//! The versioning state of a bucket, and the version ids that clients see.

use super::error::{ErrorCode, S3Error};
use super::names::{VersionId, invalid_id};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::KeyState;

/// The start of the year 2200, in milliseconds since 1970. Ringfort's version ids contain their creation time, so an id that
/// decodes to a later time is assumed to come from another store.
const MADE_MS_MAX: u64 = 7_258_118_400_000;

/// A bucket's versioning state, which decides what happens to an object when another replaces it
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/Versioning.html>).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versioning {
    /// A replaced object is removed. A bucket cannot return to this state once versioning has been enabled.
    #[default]
    Unversioned,
    /// A replaced object is kept as an older version.
    Enabled,
    /// A new object gets the version id `null`, and replaces any version with that id. All other versions are kept.
    Suspended,
}

impl Versioning {
    /// Returns the `Status` that GetBucketVersioning reports, or `None` for an unversioned bucket.
    pub const fn status(self) -> Option<&'static str> {
        match self {
            Self::Unversioned => None,
            Self::Enabled => Some("Enabled"),
            Self::Suspended => Some("Suspended"),
        }
    }
}

/// Encodes a version's internal id as text for clients. The text has 32 characters, like S3's version ids.
pub fn id_text(id: Ballot) -> String {
    URL_SAFE_NO_PAD.encode(id.to_bytes())
}

impl VersionId {
    /// Returns the id that clients see for `version`. A version that was imported from another store keeps the id that it had
    /// there, which is passed as `original_id`.
    pub fn of(version: Version, original_id: Option<&str>) -> Self {
        if version.is_null {
            Self::Null
        } else {
            Self::Id(original_id.map_or_else(|| id_text(version.id), str::to_owned))
        }
    }

    /// Returns the id that clients see for the newest version in `state`, if there is one.
    pub fn of_state(state: &KeyState) -> Option<Self> {
        Some(Self::of(state.versions().newest?, state.original_id()))
    }

    /// Returns whether this is the id of the newest version in `state`. A version that was imported from another store matches
    /// only the id that it had there, and not Ringfort's internal id.
    pub fn names(&self, state: &KeyState) -> bool {
        Self::of_state(state).as_ref() == Some(self)
    }

    /// Converts this client-visible version id to Ringfort's internal id. Returns `None` if the id cannot refer to any of the
    /// key's `versions`. `Some` does not prove that the version exists, because it may have been deleted.
    pub fn find(&self, versions: &Versions) -> Option<Ballot> {
        match self {
            Self::Null => versions.null_version(),
            Self::Id(text) => {
                let id = stored_id(text)?;
                (versions.null_version() != Some(id)).then_some(id)
            }
        }
    }

    /// Returns whether the id seems to come from another store: it is not in Ringfort's format, or the time in it is after the
    /// start of 2200. A version with such an id can exist nonetheless, if it was imported, or was created while all clocks were
    /// far ahead.
    pub fn is_foreign(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Id(text) => stored_id(text).is_none_or(|id| id.time.ms() > MADE_MS_MAX),
        }
    }

    /// Returns the error for a version that does not exist: `NoSuchVersion`, or `InvalidArgument` if the id does not look like
    /// one of Ringfort's.
    pub fn unknown(&self, key: &ObjectKey) -> S3Error {
        if self.is_foreign() {
            self.invalid()
        } else {
            self.not_found(key)
        }
    }

    /// Returns the `InvalidArgument` error for this id.
    pub fn invalid(&self) -> S3Error {
        invalid_id("Invalid version id specified", self.as_str())
    }

    /// Returns the `NoSuchVersion` error for this id.
    pub fn not_found(&self, key: &ObjectKey) -> S3Error {
        S3Error::new(ErrorCode::NoSuchVersion)
            .with_extra("Key", key.as_str())
            .with_extra("VersionId", self.as_str())
    }
}

/// Decodes a version's internal id. This is the inverse of [`id_text`].
pub fn stored_id(text: &str) -> Option<Ballot> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Some(Ballot::from_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn an_id_reads_back_and_the_null_version_has_none() {
        let id = Ballot::last_at(Timestamp::from_ms(1_800_000_000_000));
        let version = |is_null| Version {
            id,
            is_null,
            made_ms: 1,
        };
        let named = VersionId::of(version(false), None);
        assert_eq!(VersionId::parse(named.as_str()).unwrap(), named);
        let versions = |is_null| Versions::default().put(version(is_null)).next;
        assert_eq!(named.find(&versions(false)), Some(id));
        assert_eq!(named.find(&versions(true)), None);
        assert_eq!(VersionId::Null.find(&versions(true)), Some(id));
        assert_eq!(VersionId::Null.find(&versions(false)), None);
        let other = VersionId::parse("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQ.").unwrap();
        assert_eq!(other.find(&versions(false)), None);
    }

    #[test]
    fn an_id_that_nobody_gave_out_is_no_argument() {
        let key = ObjectKey::parse("k").unwrap();
        let unknown = |id: &str| VersionId::parse(id).unwrap().unknown(&key).code;
        assert_eq!(
            unknown("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK"),
            ErrorCode::NoSuchVersion
        );
        assert_eq!(unknown("null"), ErrorCode::NoSuchVersion);
        for foreign in [
            "zz",
            "v5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQKA",
            "AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQ.",
        ] {
            assert_eq!(unknown(foreign), ErrorCode::InvalidArgument);
        }
    }
}
