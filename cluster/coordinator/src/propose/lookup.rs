//! Reads the rows of a key's older versions between a proposal's Prepare and its Accept.
//!
//! Every change to a version needs a proposal on the key's main row. Suppose that another writer changes a version after we have
//! read it. Its proposal has then overtaken our Prepare with a higher ballot, so the replicas refuse our Accept. A successful
//! Accept therefore proves that the rows were current. Each new attempt must read them again.

use super::decide::Decided;
use super::{Decide, Proposal};
use crate::rounds::Rounds;
use crate::{BucketRef, Coordinator, FoundRow, ReadError, RegisterState, RowRead, WriteError};
use bytes::Bytes;
use futures_util::future::{join, try_join_all};
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;

/// The data that one attempt has read between its Prepare and its Accept.
#[derive(Default)]
pub(super) struct Lookups {
    pub(super) rows: Vec<FoundRow>,
    /// The inline body of the key's current value, if it has been fetched.
    pub(super) body: Option<Bytes>,
}

impl<S: RegisterState> Proposal<'_, S> {
    /// Calls `decide`. If it asks for rows of the key's older versions, reads them and calls it again, until it reaches a
    /// decision.
    pub(super) async fn decide_with_rows(
        &mut self,
        decide: &mut Decide<'_, S>,
    ) -> Result<Decided<S>, WriteError> {
        self.lookups = Lookups::default();
        loop {
            let decided = self.decide(decide)?;
            let wanted = std::mem::take(&mut self.wanted);
            if wanted.is_empty() {
                return Ok(decided);
            }
            Box::pin(self.look_up(wanted)).await?;
        }
    }

    /// Reads the rows of older versions that the operation has asked for, and fetches the key's inline body in parallel. Speed
    /// matters here: after our Prepare, replicas hold back competing writers only briefly.
    async fn look_up(&mut self, wanted: Vec<RowRead>) -> Result<(), WriteError> {
        let mut reads = Vec::new();
        for row in wanted {
            reads.push(read_row(self.coordinator, self.bucket, self.row, row));
        }
        let (rows, body) = join(try_join_all(reads), self.kept_body()).await;
        self.lookups.rows.extend(rows?);
        self.lookups.body = body;
        Ok(())
    }
}

async fn read_row(
    coordinator: &Coordinator,
    bucket: BucketRef,
    key: &RowKey,
    RowRead { id, body: asked }: RowRead,
) -> Result<FoundRow, ReadError> {
    let row = RowKey::object(key.bucket, key.key.row_of(id));
    let read = KeyState::run_read(coordinator, bucket, &row, asked).await?;
    let inline_len = read.state.as_ref().map_or(0, RegisterState::inline_len);
    Ok(FoundRow {
        id,
        state: read.state,
        body: (read.body.len() as u64 == inline_len).then_some(read.body),
        asked,
    })
}
