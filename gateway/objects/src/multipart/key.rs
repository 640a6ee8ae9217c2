//! Chooses the data key of a multipart upload when the first part arrives.
//!
//! All parts of an upload are encrypted with one data key. UploadPartCopy can share its source's bytes on disk, but only if the
//! upload uses the source's data key. So if the first part is such a copy, the upload adopts the source's data key. Otherwise the
//! upload keeps the data key that it was created with, unless it is unencrypted and the first part is a copy of an encrypted
//! object: it then gets a fresh key with SSE-S3.
//!
//! No part is encrypted until the choice is committed.

use crate::multipart::find_open;
use crate::multipart::state::unchanged_body;
use crate::{CommitRound, Mutation, ObjectHandle, PendingChunks};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, Proposed};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::S3Error;
use ringfort_s3::not_found::no_such_upload;
use ringfort_types::data_key::{KeyOrigin, StoredKey};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{KeyState, OpenUpload};
use ringfort_wire::task::boxed;

/// The mutation that decides which data key encrypts an upload's parts, unless another part has already decided that.
struct DecideKey {
    upload: UploadId,
    /// The key to adopt, or `None` to keep the upload's own key.
    adopted: Option<(StoredKey, KeyOrigin)>,
}

impl Mutation for DecideKey {
    type State = KeyState;

    fn needs_quota(&self) -> bool {
        false
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let mut state = round.seen.state.cloned().unwrap_or_default();
        let open = state.uploads.iter_mut().find(|it| it.id == self.upload);
        let Some(upload) = open.filter(|it| it.is_key_undecided()) else {
            return Ok(None);
        };
        upload.set_key_origin(self.adopted.as_ref().map(|(_, origin)| *origin));
        if let Some((key, _)) = &self.adopted {
            upload.set_key(key);
        }
        let body = unchanged_body(&state);
        Ok(Some(Change::write(state, body)))
    }
}

impl ObjectHandle<'_> {
    /// Decides which data key encrypts the upload's parts: `offered` if given, or else the key that the upload was created with.
    /// A concurrent part may have decided first, so callers must use the key of the returned upload.
    #[boxed]
    pub(super) async fn decide_upload_key(
        &self,
        id: UploadId,
        offered: Option<&StoredKey>,
    ) -> Result<OpenUpload, OperationError> {
        let mut mutation = DecideKey {
            upload: id,
            adopted: None,
        };
        if let Some(key) = offered {
            let origin = KeyOrigin::Source(self.coordinator().environment().random_id());
            mutation.adopted = Some((self.wrap_anew(key).await?, origin));
        }
        let operation = self.coordinator().operation(None);
        let chunks = PendingChunks::default();
        let committed = self.commit(&operation, &WriteCondition::None, &mut mutation, chunks);
        let state = match committed.await?.outcome {
            Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. } => Some(state),
            Proposed::Refused(state) => state,
        };
        let upload = find_open(state.as_ref(), id).cloned();
        Ok(upload.ok_or_else(|| no_such_upload(&id.to_string()))?)
    }
}
