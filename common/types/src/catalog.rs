//! What a storage node may know of the catalog's records: the id of a bucket, and which registers hold credentials.

use crate::form::check_version;
use crate::id::{BucketId, ObjectKey, RowKey};
use ringfort_ring::id::{Era, Generation};

/// The prefix of the keys of bucket registers in the system bucket.
pub const BUCKET_PREFIX: &str = "bucket/";

/// Is part of the name of every copy that a paired site has moved aside. No other bucket ever changes its name.
pub const KEPT_INFIX: &str = "-kept-";

/// The prefix of the registers of access keys.
pub const KEY_PREFIX: &str = "key/";

/// The prefix of the keys of feed registers. Each register begins like the record of its bucket.
pub const FEED_PREFIX: &str = "feed/";

/// The prefix under which a restore keeps the credentials that were perhaps deleted.
pub const UNCONFIRMED_PREFIX: &str = "unconfirmed/";

/// Where a restore sets a row aside, if it holds an access key, a role or a paired site's key.
pub fn set_aside(row: &RowKey) -> Option<RowKey> {
    let name = row.key.as_str();
    let is_role = name.starts_with("identity/") && name.split('/').nth(2) == Some("role");
    let is_credential = is_role || name.starts_with(KEY_PREFIX) || name == "secret/site";
    let key = ObjectKey::parse(format!("{UNCONFIRMED_PREFIX}{name}"))?;
    (is_credential && row.bucket == BucketId::SYSTEM).then(|| RowKey::object(row.bucket, key))
}

/// How many generations a bucket's rules may go through in one era.
pub const GENERATIONS_OF_AN_ERA: u64 = 1 << 20;

/// The lowest generation of any bucket that an era knows: existing buckets are raised to it, and new ones start at it. So a
/// missing bucket with a lower generation was not removed: a recovery lost its register.
pub fn first_generation(era: Era) -> Generation {
    Generation(u64::from(era.0).saturating_mul(GENERATIONS_OF_AN_ERA))
}

/// The id in a bucket's record: the first field after the version byte, whatever forms the record holds. `None` if the version is
/// unknown or the record is too short.
pub fn bucket_id(record: &[u8]) -> Option<BucketId> {
    let (version, rest) = record.split_first()?;
    let (id, _) = rest.split_first_chunk::<16>()?;
    check_version(*version).ok().map(|()| BucketId(*id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::level::Level;

    #[test]
    fn only_credentials_are_set_aside() {
        let row = |bucket, name: &str| RowKey::object(bucket, ObjectKey::parse(name).unwrap());
        for name in ["key/AK", "identity/root/role/ci", "secret/site"] {
            let aside = row(BucketId::SYSTEM, &format!("unconfirmed/{name}"));
            assert_eq!(set_aside(&aside), None);
            assert_eq!(set_aside(&row(BucketId::SYSTEM, name)), Some(aside));
            assert_eq!(set_aside(&row(BucketId([7; 16]), name)), None);
        }
        // A policy may deny, so hiding it could widen rights.
        for name in ["identity/role/policy/role", "bucket/key"] {
            assert_eq!(set_aside(&row(BucketId::SYSTEM, name)), None);
        }
    }

    #[test]
    fn only_a_record_of_a_known_version_has_an_id() {
        let record = [&[1][..], &[7; 16], b"rest"].concat();
        assert_eq!(bucket_id(&record), Some(BucketId([7; 16])));
        assert_eq!(bucket_id(&record[..16]), None);
        assert_eq!(bucket_id(&[]), None);
        // With tags, say.
        let with_form = [&[Level::NEWEST.0 + 1][..], &[7; 16]].concat();
        assert_eq!(bucket_id(&with_form), Some(BucketId([7; 16])));
        let newer = [&[Level::NEWEST.0 + 2][..], &[7; 16]].concat();
        assert_eq!(bucket_id(&newer), None);
    }
}
