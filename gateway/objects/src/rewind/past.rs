//! Finds out which version of a key was current at an earlier time, and whether that version still exists.

use crate::ObjectHandle;
use crate::history::HistoryEntry;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::history_gaps::HistoryGaps;

/// The state of a key at some earlier time.
pub(crate) enum Past<'a> {
    /// The object or delete marker that was current, or `None` if the key did not exist.
    Known(Option<&'a HistoryEntry>),
    /// The version of that time was removed, or may have been. The text explains this to the operator.
    Gone(&'static str),
}

const REMOVED: &str = "the version of that time was removed for good or overwritten";
const UNVERSIONED: &str =
    "it was written without versioning, and may have overwritten the version of that time";
const MAY_HAVE_EXPIRED: &str = "a lifecycle rule may have removed the version of that time";

impl ObjectHandle<'_> {
    /// Finds the entry of `versions` that was current at `at_ms`.
    ///
    /// The caller lists the key's `versions` first, and this function then reads the key's log of removed versions. In that
    /// order, the log also covers versions that were removed during the listing.
    pub(crate) async fn past<'v>(
        &self,
        versions: &'v [HistoryEntry],
        at_ms: u64,
    ) -> Result<Past<'v>, OperationError> {
        let index = versions.iter().rposition(|it| it.modified_ms <= at_ms);
        let then = index.map(|index| &versions[index]);
        let survivor = then.map(|it| it.position);

        let state = self.state().await?;
        let gaps = state.history_gaps();
        if gaps.may_hide(survivor, at_ms) {
            return Ok(Past::Gone(REMOVED));
        }

        // Check whether a version between `then` and `next` has been removed. Each version records its predecessor, so `next`
        // reveals such a gap.
        let Some(next) = versions.get(index.map_or(0, |index| index + 1)) else {
            return Ok(Past::Known(then));
        };
        let holder = if state.versions().newest.map(|it| it.id) == Some(next.position) {
            state
        } else {
            let coordinator = self.coordinator();
            let bucket = self.bucket.reference;
            let read = coordinator.read_version(bucket, self.key, next.position);
            read.await?.ok_or_else(changed_meanwhile)?
        };

        let is_unproven = then.is_none() && !began_after(&gaps, at_ms, next.modified_ms);
        Ok(match holder.predecessor() {
            None => Past::Gone(UNVERSIONED),
            Some(before) if gaps.omits(before, survivor, at_ms) => Past::Gone(REMOVED),
            Some(_) if is_unproven && self.may_have_expired(next.modified_ms) => {
                Past::Gone(MAY_HAVE_EXPIRED)
            }
            Some(_) => Past::Known(then),
        })
    }

    /// Whether a lifecycle rule could already have deleted a version of this key. `replaced_ms` is when the version became
    /// noncurrent. The rules' filters on size and tags are ignored.
    fn may_have_expired(&self, replaced_ms: u64) -> bool {
        let day = self.objects.lifecycle_day();
        let key = self.key.as_str();
        self.bucket
            .lifecycle
            .as_ref()
            .and_then(|rules| rules.any_older_expires(day, key, replaced_ms))
            .is_some_and(|expiry| expiry.at_ms <= self.now_ms())
    }
}

/// Whether the key is known to have been created after `at_ms`.
///
/// `gaps` is the key's log of removed versions. `oldest_ms` is the date of the oldest remaining version. Returns `true` if the
/// log began after `at_ms`, but no later than `oldest_ms`.
///
/// The log is started by a write to the key. So if it had begun by `at_ms`, the key existed then. An empty log does not disprove
/// that, because a stored key may have lost versions before removals were logged.
fn began_after(gaps: &HistoryGaps, at_ms: u64, oldest_ms: u64) -> bool {
    !gaps.was_recording(at_ms) && gaps.was_recording(oldest_ms)
}

pub(super) fn changed_meanwhile() -> S3Error {
    S3Error::with_message(
        ErrorCode::PreconditionFailed,
        "A client has changed it during the restore.",
    )
}

#[cfg(test)]
mod tests {
    use super::began_after;
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::register::versions::Version;
    use ringfort_types::manifest::KeyState;

    #[test]
    fn a_key_whose_first_version_went_unrecorded_is_not_new() {
        let mut key = KeyState::default();
        assert!(!began_after(&key.history_gaps(), 5, 10));
        for made_ms in [10, 20] {
            let version = Version {
                id: Ballot::ZERO,
                is_null: false,
                made_ms,
            };
            let before = key.clone();
            key.record_write(&before, version);
        }
        let gaps = key.history_gaps();
        assert!(began_after(&gaps, 5, 10));
        // Now suppose that the first version is gone, so that the oldest remaining one is dated 20.
        assert!(began_after(&gaps, 5, 20));
        assert!(!began_after(&gaps, 10, 20));
        assert!(!began_after(&gaps, 15, 20));
    }
}
