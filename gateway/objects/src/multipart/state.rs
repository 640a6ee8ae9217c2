//! Helpers for the lists of open and recently ended multipart uploads that are stored in a key's state.

use ringfort_coordinator::InlineBody;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{EndedUpload, KeyState, OpenUpload};

/// The most bytes that open uploads may add to a key's stored state. The limit matters because every write to the key rewrites
/// that state on each replica. It allows about 300 uploads without metadata, or three with the largest possible metadata.
const OPEN_BYTES_MAX: usize = 32 << 10;

/// How long a key remembers an ended upload, in order to answer retries.
const ENDED_KEPT_MS: u64 = EndedUpload::KEPT_MS;

/// The most ended uploads that a key remembers.
const ENDED_MAX: usize = 64;

/// Forgets the ended uploads that are too old, and the oldest ones beyond `ENDED_MAX`.
pub(crate) fn trim_ended(state: &mut KeyState, now_ms: u64) {
    state
        .ended
        .retain(|ended| now_ms.saturating_sub(ended.ended_ms) < ENDED_KEPT_MS);
    let surplus = state.ended.len().saturating_sub(ENDED_MAX);
    state.ended.drain(..surplus);
}

/// Whether these open uploads, including a new one, fit into a key's stored state. Only new uploads are refused; existing ones
/// continue even above the limit.
pub(crate) fn uploads_fit(with_one_more: &[OpenUpload]) -> bool {
    let alone = KeyState {
        uploads: with_one_more.to_vec(),
        ..KeyState::default()
    };
    alone.encode().len() <= OPEN_BYTES_MAX
}

/// Returns the `InlineBody` action for a write that leaves the key's object unchanged: `Keep` if the key has an object, and
/// otherwise `None`.
pub(crate) fn unchanged_body(state: &KeyState) -> InlineBody {
    if state.head.is_some() {
        InlineBody::Keep
    } else {
        InlineBody::None
    }
}

/// Returns the uploads that a write has ended: those that are open in `before` but not in `after`.
///
/// Use this instead of noting which uploads the write's filter selected. A consensus write may run the filter in several rounds,
/// and then commit the result of an earlier round. So an upload that the last round selected may still be open.
pub fn ended_between<'a>(
    before: &'a KeyState,
    after: &'a KeyState,
) -> impl Iterator<Item = &'a OpenUpload> {
    before
        .uploads
        .iter()
        .filter(|upload| !after.has_open(upload.id))
}

/// Returns the upload `id` if it is open.
pub fn find_open(state: Option<&KeyState>, id: UploadId) -> Option<&OpenUpload> {
    state?.uploads.iter().find(|upload| upload.id == id)
}

/// Returns the upload `id` if it was recently completed or aborted.
pub fn find_ended(state: Option<&KeyState>, id: UploadId) -> Option<&EndedUpload> {
    state?.ended.iter().find(|ended| ended.id == id)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::manifest::UploadEnd;

    fn ended(n: u8, ended_ms: u64) -> EndedUpload {
        EndedUpload {
            id: UploadId([n; 16]),
            ended_ms,
            how: UploadEnd::Aborted,
        }
    }

    #[test]
    fn a_key_without_an_object_has_no_body_to_keep() {
        assert_eq!(unchanged_body(&KeyState::default()), InlineBody::None);
    }

    fn open(metadata_bytes: usize) -> OpenUpload {
        OpenUpload {
            id: UploadId([1; 16]),
            initiated_ms: 1_800_000_000_000,
            initiator: "root".to_owned(),
            headers: vec![("content-type".to_owned(), "binary/octet-stream".to_owned())],
            metadata: vec![("m".to_owned(), "v".repeat(metadata_bytes))],
            checksum: None,
            extensions: Default::default(),
        }
    }

    /// Open uploads are stored in their key's state. Without a limit on their size, anyone who may start uploads could make every
    /// write to the key arbitrarily large.
    #[test]
    fn open_uploads_are_bounded_by_what_they_add_to_each_write_of_their_key() {
        assert!(uploads_fit(&vec![open(0); 300]));
        assert!(!uploads_fit(&vec![open(0); 500]));
        assert!(uploads_fit(&vec![open(2 << 10); 15]));
        assert!(!uploads_fit(&vec![open(2 << 10); 16]));
        let largest = open(ringfort_s3::headers::SECTION_BYTES_MAX);
        assert!(uploads_fit(&vec![largest; 3]));
    }

    #[test]
    fn ended_uploads_are_kept_for_seven_days_and_64_at_most() {
        let mut state = KeyState {
            ended: (0..70).map(|n| ended(n, 1000)).collect(),
            ..KeyState::default()
        };
        trim_ended(&mut state, 2000);
        assert_eq!(state.ended.len(), 64);
        assert_eq!(state.ended[0].id, UploadId([6; 16]));
        assert!(find_ended(Some(&state), UploadId([69; 16])).is_some());
        trim_ended(&mut state, 999 + ENDED_KEPT_MS);
        assert_eq!(state.ended.len(), 64);
        trim_ended(&mut state, 1000 + ENDED_KEPT_MS);
        assert!(state.ended.is_empty());
    }
}
