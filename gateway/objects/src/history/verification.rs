//! Verifies a large replicated body that arrived in several pieces. The body is read back and compared with the object's ETag and
//! checksums.
//!
//! Verification can take hours, and must survive a broken connection. So it runs in a background task, and the sender's requests
//! only wait for the result.

use super::pieces::{PieceStatus, PieceUpload};
use super::{AppendError, BodyClaim, ForeignObject};
use crate::body::{hash_body, plain_checksums};
use crate::{ObjectHandle, System};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ReadError;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, ChunkRef, PartSummary};
use ringfort_wire::task::{boxed, spawn_boxed};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// How long a replication request waits for the received body to be verified. This is far shorter than the sender's timeout.
const WAIT_MAX: Duration = Duration::from_secs(10);

type Outcome = Shared<BoxFuture<'static, Result<(), OperationError>>>;

/// The verifications of replicated bodies that are running in this process, by upload id.
#[derive(Default)]
pub(crate) struct Verifications(Mutex<BTreeMap<UploadId, Outcome>>);

impl ObjectHandle<'_> {
    /// Starts verifying a replicated body that arrived in pieces, unless that is already under way, and waits up to `WAIT_MAX`
    /// for the result.
    #[boxed]
    pub(super) async fn await_verification(
        &self,
        upload: PieceUpload,
        chunks: Vec<ChunkRef>,
        object: ForeignObject,
        parts: &[PartSummary],
    ) -> Result<PieceStatus, OperationError> {
        let id = upload.id;
        let start = || {
            let objects = self.objects.clone();
            let bucket = self.bucket.clone();
            let key = self.key.clone();
            let parts = parts.to_vec();
            let task = spawn_boxed(async move {
                let handle = objects.object(&System, &bucket, &key);
                let outcome = handle.verify_pieces(&upload, chunks, &object, &parts);
                let outcome = outcome.await;
                objects.verifications.0.lock().remove(&id);
                outcome
            });
            let outcome =
                task.map(|it| it.unwrap_or_else(|_| Err(ErrorCode::InternalError.into())));
            outcome.boxed().shared()
        };

        let running = &self.objects.verifications.0;
        let outcome = running.lock().entry(id).or_insert_with(start).clone();
        match timeout(WAIT_MAX, outcome).await {
            Ok(outcome) => outcome.map(|()| PieceStatus::Verified),
            Err(_) => Ok(PieceStatus::Verifying),
        }
    }

    /// Verifies a replicated body that arrived in pieces, and marks its upload as verified. If the data is wrong or corrupt, the
    /// upload is aborted. After any other failure, the data is kept for the next try.
    #[boxed]
    async fn verify_pieces(
        &self,
        upload: &PieceUpload,
        chunks: Vec<ChunkRef>,
        object: &ForeignObject,
        parts: &[PartSummary],
    ) -> Result<(), OperationError> {
        let reading = async {
            match self.read_pieces_back(upload, &chunks, object, parts).await {
                Err(error) if is_final(&error) => Err(error),
                outcome => Ok(outcome),
            }
        };
        let read = self.while_open(BodyOwner::Upload(upload.id), reading.boxed());
        read.await??;
        let bucket = self.current_bucket().await?;
        let handle = self.in_bucket(Some(&bucket));
        handle.mark_verified(upload, &chunks).await
    }

    #[boxed]
    async fn read_pieces_back(
        &self,
        upload: &PieceUpload,
        chunks: &[ChunkRef],
        object: &ForeignObject,
        parts: &[PartSummary],
    ) -> Result<(), OperationError> {
        let list = BodyList {
            chunks: chunks.to_vec(),
            parts: Vec::new(),
        };
        let head = upload.head(object, BodyPlace::chunks(list, upload.key()));
        if head.body.plain_size(chunks) != Some(object.size) {
            return Err(AppendError::Mismatch(BodyClaim::Length).into());
        }
        if upload.is_sealed_by_customer() {
            // Only the customer can decrypt an SSE-C body, so its content cannot be verified here. Each chunk was checked against
            // its digest when it arrived.
            return Ok(());
        }

        let key = self.cipher_of(upload).await?.data_key().cloned();
        let mut body = self.plaintext(&head, Bytes::new(), 0..object.size, key);
        let mut sizes: Vec<u64> = parts.iter().map(|part| part.size).collect();
        if sizes.is_empty() {
            sizes.push(object.size);
        }
        let mut digests = Vec::new();
        let mut rest = Bytes::new();
        for size in sizes {
            let decoder = Box::new(PayloadReader::plain(size, object.algorithm()));
            digests.push(hash_body(self.coordinator(), &mut body, &mut rest, size, decoder).await?);
        }

        object.verify::<OperationError>(&digests)?;
        let is_wrong = |(part, digests): (&PartSummary, &BodyDigests)| {
            plain_checksums(digests).iter().any(|found| {
                let mut named = part.checksums.iter();
                named.any(|it| it.algorithm == found.algorithm && it.value != found.value)
            })
        };
        if parts.iter().zip(&digests).any(is_wrong) {
            return Err(AppendError::Mismatch(BodyClaim::PartChecksums).into());
        }
        Ok(())
    }
}

fn is_final(error: &OperationError) -> bool {
    match error {
        OperationError::Refused(error) => error.code == ErrorCode::BadDigest,
        OperationError::Read(error) => matches!(error, ReadError::Corrupt(_)),
        _ => false,
    }
}
