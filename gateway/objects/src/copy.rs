//! Copies bodies. Objects never share chunks, so deleting one object never has to check another. But a new chunk can be a *link*,
//! which shares its bytes on disk with an existing chunk.
//!
//! A link has the same ciphertext as its source, so a body that contains links must use the source's data key. The module `keys`
//! decides when that is allowed.

mod digests;
pub(crate) mod keys;
mod range;
mod version;

use crate::{ObjectHandle, SourceObject};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ChunkIndex, CopyError, MoveReason, ReadError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::S3Error;
use ringfort_types::data_key::BodyKey;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::message::LinkObstacle;

/// The reason to report when a copy cannot share its source's chunks, because the chunks are gone.
///
/// The copy then reads the source as a GET would. Such a read finds a body that was rewritten or moved to a remote store, and
/// reports a body that is lost.
const UNREADABLE: MoveReason = MoveReason::Declined(LinkObstacle::Missing);

/// Whether a copy can share its source's bytes on disk. `Ok` holds the source's chunks and parts. `Err` says why the bytes must
/// be copied instead.
pub(crate) type LinkSource = Result<ChunkIndex, MoveReason>;

impl SourceObject {
    /// The source's data key, if its body is encrypted.
    pub(crate) fn body_key(&self) -> Option<&BodyKey> {
        self.version.cipher.key.as_ref()
    }

    /// Whether the source has server-side encryption of any kind.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.version.head.body.envelope().is_some()
    }
}

/// Returns the reason why this object has no chunks that a copy could share. For example, the body may be in a remote store.
/// Returns `None` if the object has encrypted chunks in the cluster.
fn lack_of_chunks(head: &ObjectHead) -> Option<MoveReason> {
    if head.only_tiered().is_some() {
        Some(MoveReason::Tier)
    } else if head.body.is_inline() {
        Some(MoveReason::Small)
    } else {
        head.body.key().is_none().then_some(MoveReason::Unsealed)
    }
}

fn copy_failure(error: CopyError) -> OperationError {
    match error {
        CopyError::Read(error) => error.into(),
        CopyError::Write(error) => error.into(),
    }
}

/// Asks for a retry if a copy could not read `version`, and `from` no longer has it. A slow copy can outlast the chunks of a source
/// that was deleted meanwhile. That is no damage.
async fn retry_if_gone<T>(
    copied: Result<T, OperationError>,
    from: ObjectHandle<'_>,
    version: Ballot,
) -> Result<T, OperationError> {
    let is_unreadable = matches!(copied, Err(OperationError::Read(ReadError::Corrupt(_))));
    if is_unreadable && from.find_at(version, false).await?.is_none() {
        return Err(
            S3Error::slow_down("the source was replaced or deleted during the copy").into(),
        );
    }
    copied
}
