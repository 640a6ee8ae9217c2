//! Lists the parts of a multipart upload that are durably stored on one disk.

use super::{DiskReplica, node_error};
use ringfort_ring::register::acceptor::{self, Slot};
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{ReadPartsReply, ReadPartsRequest};

/// The maximum number of rows in one reply.
const ROWS_MAX: usize = 1_000;
/// The maximum total size of the rows in one reply, which must fit in a network frame.
const BYTES_MAX: usize = 2 * 1024 * 1024;

impl DiskReplica {
    pub(crate) async fn read_parts(
        &self,
        request: ReadPartsRequest,
    ) -> Result<ReadPartsReply, NodeError> {
        let bucket = request.after.bucket;
        self.adopt_generation(bucket, request.generation).await?;
        self.wait_while_closed(request.partition).await?;
        let guard = self.guard(request.to, request.partition, bucket)?;
        if let Err(refusal) =
            acceptor::admit(&Slot::default(), &guard, request.epoch, request.generation)
        {
            return Ok(ReadPartsReply::Refused(refusal));
        }

        let part = request
            .after
            .part
            .ok_or_else(|| NodeError::malformed("the request names no upload"))?;
        let limit = usize::try_from(request.limit)
            .unwrap_or(ROWS_MAX)
            .clamp(1, ROWS_MAX);
        let engine = self.inner.engine.clone();
        let key = request.after.key.clone();
        let scan = self
            .engine()
            .scanning(move || engine.scan_parts(bucket, &key, part.upload, part.number, limit));
        let found = scan.await.map_err(node_error)?;

        let mut is_complete = found.len() < limit;
        let mut rows = Vec::new();
        let mut bytes = 0;
        for (number, row) in found {
            bytes += row.state.len();
            // Always return at least one row, so that the caller makes progress.
            if bytes > BYTES_MAX && !rows.is_empty() {
                is_complete = false;
                break;
            }
            rows.push((number, row.ballot, row.state));
        }
        Ok(ReadPartsReply::Parts { rows, is_complete })
    }
}
