//! The result that a client gets for a new object.

use crate::{CommitResult, ObjectHandle, object_encryption};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Proposed, WriteError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::expiration::expiration_text;
use ringfort_s3::names::VersionId;
use ringfort_types::manifest::{KeyState, ObjectHead, StoredChecksum};
use serde::{Deserialize, Serialize};

/// The result of storing an object.
#[derive(Debug)]
pub struct PutResult {
    /// The object's ETag, date and checksums.
    pub receipt: WriteReceipt,
    /// The new version's id, if the bucket is versioned.
    pub version: Option<VersionId>,
    /// The value of `x-amz-expiration`: when the object expires, and by which lifecycle rule.
    pub expiration: Option<String>,
    /// The object's SSE-S3 or SSE-KMS settings, if it uses either.
    pub encryption: Option<ManagedEncryption>,
}

/// The details of a new object that the response reports. They are stored with the operation, so a retry gets the same response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteReceipt {
    pub etag: String,
    pub modified_ms: u64,
    pub checksums: Vec<StoredChecksum>,
    pub part_count: u16,
}

#[cfg(test)]
ringfort_pins::pin!("write-receipt", types: [WriteReceipt]);

const RECEIPT_VERSION_1: u8 = 1;

impl WriteReceipt {
    pub(crate) fn of(head: &ObjectHead) -> Self {
        Self {
            etag: head.etag.clone(),
            modified_ms: head.modified_ms,
            checksums: head.checksums.clone(),
            part_count: head.part_count,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(128);
        bytes.push(RECEIPT_VERSION_1);
        postcard::to_extend(self, &mut bytes)
            .expect("serialising plain data to a vector does not fail");
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, OperationError> {
        match bytes.split_first() {
            Some((&RECEIPT_VERSION_1, body)) => postcard::from_bytes(body).ok(),
            _ => None,
        }
        .ok_or_else(|| {
            OperationError::Write(WriteError::Corrupt(
                "cannot decode the answer stored for a retry".to_owned(),
            ))
        })
    }
}

impl ObjectHandle<'_> {
    /// Builds the client's result for a commit that stored the object `head`, or found that an earlier try had stored it.
    pub(crate) fn result_of_commit(
        &self,
        committed: &CommitResult<KeyState>,
        head: &ObjectHead,
    ) -> Result<PutResult, OperationError> {
        let (receipt, ballot) = match &committed.outcome {
            Proposed::Written { ballot, state, .. } => (
                WriteReceipt::of(state.head.as_deref().unwrap_or(head)),
                *ballot,
            ),
            Proposed::AlreadyDone { record, .. } => {
                (WriteReceipt::decode(&record.answer)?, record.ballot)
            }
            Proposed::Refused(_) => return Err(ErrorCode::InternalError.into()),
        };
        let object = self.in_bucket(committed.reloaded.as_deref());
        Ok(object.put_result(receipt, ballot, Some(head)))
    }

    pub(crate) fn put_result(
        &self,
        receipt: WriteReceipt,
        ballot: Ballot,
        head: Option<&ObjectHead>,
    ) -> PutResult {
        let expiration = head.and_then(|head| self.expiration(head, receipt.modified_ms));
        PutResult {
            version: self.version_at(ballot),
            encryption: head.and_then(object_encryption),
            expiration: expiration.map(expiration_text),
            receipt,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_told_is_told_again() {
        let receipt = WriteReceipt {
            etag: "e".to_owned(),
            modified_ms: 9,
            checksums: Vec::new(),
            part_count: 2,
        };
        assert_eq!(WriteReceipt::decode(&receipt.encode()).unwrap(), receipt);
        assert!(WriteReceipt::decode(&[]).is_err());
        assert!(WriteReceipt::decode(&[2, 0]).is_err());
    }
}
