//! Checks whether an inline body is damaged on every replica, or only unreachable for now.

use crate::{BucketRef, Coordinator, ReadError, RegisterState as _};
use bytes::Bytes;
use futures_util::future::join_all;
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::ReadReply;
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;

impl Coordinator {
    /// Checks that version `id`'s inline body is intact on at least one replica. `row` identifies the object's key. Also succeeds
    /// if the version no longer exists.
    ///
    /// # Errors
    /// `Corrupt` if every replica either reports that it has no intact body, or is gone for good.
    #[boxed]
    pub async fn check_inline(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        id: Ballot,
    ) -> Result<(), ReadError> {
        let mut row = row.clone();
        let mut read = self.read::<KeyState>(bucket, &row, false).await?;
        if read.state.as_ref().is_some_and(|it| it.keeps_row(id)) {
            row.key = row.key.row_of(id);
            read = self.read(bucket, &row, false).await?;
        }
        let state = read.state.unwrap_or_default();
        let ballot = read.ballot;
        let len = state.inline_len();
        if len == 0 || state.head.is_none_or(|head| head.version != id) {
            return Ok(());
        }

        let unsure = || ReadError::NotEnoughReplicas("not every replica has answered".to_owned());
        let place = self.view().and_then(|view| view.place_row(bucket, &row));
        let place = &place.ok_or_else(unsure)?;
        let row = &row;

        // Each replica yields whether it has the body intact, or `None` if that is unknown.
        let asked = place.recipients().into_iter().map(|(to, node)| async move {
            let request = place.read_request(to, bucket, row, true);
            match self.call(node, Lane::Metadata, request, Bytes::new()).await {
                Ok((ReadReply::Row { accepted, .. }, body)) if accepted <= ballot => {
                    Some(accepted == ballot && body.len() as u64 == len)
                }
                Err(CallError::Refused(it)) if it.code == NodeErrorCode::Corrupt => Some(false),
                _ => place.view.is_given_up(to).then_some(false),
            }
        });
        let has_it = join_all(Vec::from_iter(asked)).await;

        if has_it.contains(&Some(true)) {
            Ok(())
        } else if has_it.contains(&None) {
            Err(unsure())
        } else {
            let why = "the body is damaged on every replica";
            Err(ReadError::Corrupt(why.to_owned()))
        }
    }
}
