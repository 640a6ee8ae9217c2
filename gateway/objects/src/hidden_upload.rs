//! A hidden upload is an internal upload that clients cannot see. While it is open, garbage collection spares its chunks. So a
//! job can take as long as it needs to store the body of a new version.

use crate::{CommitOutcome, Mutation, ObjectHandle, PendingChunks};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Proposed;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_types::alias::Alias;
use ringfort_types::manifest::{BodyOwner, KeyState};

impl ObjectHandle<'_> {
    /// Opens an internal upload for copying the version `source`. Clients cannot see the upload. While it is open, garbage
    /// collection spares the new chunks.
    ///
    /// Any earlier internal upload for the same `source` is ended, and its space is freed.
    pub async fn open_hidden_upload(
        &self,
        source: &VersionId,
    ) -> Result<BodyOwner, OperationError> {
        let row = self.row();
        let name = Alias::row_for(source.as_str());
        let opened = self
            .coordinator()
            .open_rewrite(self.bucket.reference, &row, name, true);
        Ok(opened.await?.ok_or_else(S3Error::kept_changing)?)
    }

    /// Commits a new version with `mutation`, which must call [`end_hidden_upload`].
    ///
    /// `owner` is the operation or internal upload that stored the version's body. Pass `None` for a version without a body.
    pub(crate) async fn commit_owned(
        &self,
        owner: Option<BodyOwner>,
        mutation: &mut impl Mutation<State = KeyState>,
        chunks: PendingChunks,
    ) -> Result<CommitOutcome<KeyState>, OperationError> {
        let mut operation = self.coordinator().operation(None);
        if let Some(BodyOwner::Operation(id)) = owner {
            operation.id = id;
        }
        let is_resumable = chunks.is_resumable();
        let committed = self.commit(&operation, &WriteCondition::None, mutation, chunks);
        let outcome = committed.await.map(|it| it.outcome);
        if let Some(owner @ BodyOwner::Upload(_)) = owner
            && (matches!(outcome, Ok(Proposed::Refused(_))) || (outcome.is_err() && !is_resumable))
        {
            self.abort(owner).await;
        }
        outcome
    }
}

/// Removes the internal upload `owner` from the key's state.
///
/// While open, the upload protects the chunks of a new body from garbage collection. If the upload has already ended, the chunks
/// may be gone, so this function fails.
pub(crate) fn end_hidden_upload(state: &mut KeyState, owner: BodyOwner) -> Result<(), S3Error> {
    if let BodyOwner::Upload(_) = owner {
        let mut rewrites = state.rewrites();
        if rewrites.end(owner).is_none() {
            let message = "The transfer was interrupted for too long, or another has replaced it.";
            return Err(S3Error::with_message(ErrorCode::SlowDown, message));
        }
        state.set_rewrites(&rewrites);
    }
    Ok(())
}
