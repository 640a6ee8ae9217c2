//! Opens, finds and aborts uploads.

use crate::multipart::find_open;
use crate::{KeyMutation, ObjectHandle};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Proposed;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumType};
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::not_found::no_such_upload;
use ringfort_s3::stored_checksums;
use ringfort_types::data_key::KeyOrigin;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{Extensions, OpenUpload};
use ringfort_wire::task::boxed;

/// How to open an upload.
#[derive(Default)]
pub struct UploadOptions {
    /// The object's standard headers and user metadata.
    pub headers: ObjectHeaders,
    /// The object's storage class, tags, lock and ACL.
    pub labels: Extensions,
    /// The requested encryption of all parts. If it names none, the bucket's default applies.
    pub encryption: EncryptionRequest,
    /// The checksum of the object and its parts.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    /// The account that opens the upload.
    pub initiator: String,
    /// Extra data that the caller stores with the upload. It plays no part in recognising retries, and the object does not
    /// inherit it.
    pub annotations: Extensions,
}

impl ObjectHandle<'_> {
    /// Opens an upload. A retry gets the upload that its earlier try opened.
    #[boxed]
    pub async fn create_upload(
        &self,
        options: UploadOptions,
    ) -> Result<OpenUpload, OperationError> {
        let invocation = self
            .invocation()
            .with_pairs(&options.headers.headers)
            .with_pairs(&options.headers.metadata)
            .with_checksum(options.checksum)
            .with_labels(&options.labels)
            .with_encryption(&options.encryption)
            .digest();

        let initiated_ms = self.now_ms();
        let mut upload = OpenUpload {
            id: new_upload_id(initiated_ms, self.coordinator().environment().random_id()),
            initiated_ms,
            initiator: options.initiator,
            headers: options.headers.headers,
            metadata: options.headers.metadata,
            checksum: options.checksum.map(|(algorithm, kind)| {
                (
                    stored_checksums::to_kind(algorithm),
                    kind == ChecksumType::Composite,
                )
            }),
            extensions: [&options.labels[..], &options.annotations[..]]
                .concat()
                .into(),
        };

        let cipher = self.new_cipher(&options.encryption, None).await?;
        cipher.set_label(&mut upload.extensions);
        if let Some(key) = &cipher.key {
            upload.set_key(key.stored());
            if cipher.lets_parts_link() {
                upload.set_key_origin(Some(KeyOrigin::Undecided));
            }
        }

        let state = match self
            .commit_unconditional(invocation, KeyMutation::OpenUpload(&upload))
            .await?
        {
            Proposed::Written { state, .. } => state,
            Proposed::AlreadyDone { record, state } => {
                upload.id = UploadId(
                    record
                        .answer
                        .try_into()
                        .map_err(|_| ErrorCode::InternalError)?,
                );
                state
            }
            Proposed::Refused(_) => return Err(ErrorCode::InternalError.into()),
        };
        Ok(find_open(Some(&state), upload.id)
            .cloned()
            .unwrap_or(upload))
    }

    /// Looks up an open upload, with a linearizable read.
    #[boxed]
    pub async fn find_upload(&self, id: UploadId) -> Result<OpenUpload, OperationError> {
        let open = self
            .state()
            .await?
            .uploads
            .into_iter()
            .find(|upload| upload.id == id);
        Ok(open.ok_or_else(|| no_such_upload(&id.to_string()))?)
    }

    /// Aborts an upload and frees its parts. A concurrent completion writes to the same key state, so only one of the two
    /// succeeds.
    #[boxed]
    pub async fn abort_upload(&self, id: UploadId) -> Result<(), OperationError> {
        let invocation = self.invocation().with(&id.0).digest();
        self.commit_unconditional(invocation, KeyMutation::AbortUpload(id))
            .await
            .map(drop)
    }
}

/// Generates an upload id. Its first 48 bits are the start time, so that listings show a key's uploads in the order in which they
/// were started.
fn new_upload_id(initiated_ms: u64, mut random: [u8; 16]) -> UploadId {
    let [_, _, time @ ..] = initiated_ms.to_be_bytes();
    random[..time.len()].copy_from_slice(&time);
    UploadId(random)
}
