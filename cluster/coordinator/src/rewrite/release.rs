//! Gives up the body that a swap has replaced, once no replica refers to it.
//!
//! A majority is not enough. After `unsafe-recover`, a replica that had missed the swap would refer to the old chunks, and garbage
//! collection would delete the new ones.

use crate::versions::row_key;
use crate::{BucketRef, Coordinator, WriteError};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{BodyOwner, KeyState};
use ringfort_types::rewrites::{RetiredBody, Rewrites};
use ringfort_wire::message::ReadReply;
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;
use std::time::Duration;

/// A write returns before its slowest replica has it. These are the pauses before that replica is asked again, in milliseconds.
const PAUSES_MS: [u64; 4] = [2, 10, 50, 250];

/// What one replica holds of a register: the accepted ballot, and the owners of the object in that value.
type ReplicaValue = (Ballot, Vec<BodyOwner>);

impl Coordinator {
    /// Releases the retired bodies of a key that no replica refers to, and returns their owners. Their chunks are orphans from then
    /// on, and the caller may delete them. The other bodies wait for a later call.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn release_retired(
        &self,
        bucket: BucketRef,
        key: &RowKey,
    ) -> Result<Vec<BodyOwner>, WriteError> {
        let read = self.read::<KeyState>(bucket, key, false).await?;
        let retired = read.state.unwrap_or_default().rewrites().retired;
        // Every value that is accepted above a chosen one descends from it.
        let holds_swap = |(accepted, _): &ReplicaValue| *accepted >= read.ballot;
        if retired.is_empty() || !self.await_all_replicas(bucket, key, &holds_swap).await {
            return Ok(Vec::new());
        }
        let mut released = Vec::new();
        for body in retired {
            if Box::pin(self.clear_row(bucket, key, body)).await? {
                released.push(body.owner);
            }
        }
        let release = |rewrites: &mut Rewrites, _| {
            let before = rewrites.retired.len();
            rewrites.retired.retain(|it| !released.contains(&it.owner));
            rewrites.retired.len() < before
        };
        if !released.is_empty() {
            self.update_rewrites(bucket, key, &release).await?;
        }
        Ok(released)
    }

    /// Rewrites the version's row if it has the old body on any replica. Even the newest version can have a row, which a promotion
    /// or a failed write has left. Returns whether the old body is gone from all of them.
    async fn clear_row(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        body: RetiredBody,
    ) -> Result<bool, WriteError> {
        let row = row_key(key, body.version);
        let is_clear = |(_, owners): &ReplicaValue| !owners.contains(&body.owner);
        let Some(values) = self.read_all_replicas(bucket, &row).await else {
            return Ok(false);
        };
        if values.iter().all(is_clear) {
            return Ok(true);
        }
        let operation = self.operation(None);
        self.edit_versions((bucket, None), key, operation, |edit| {
            edit.refresh_row(body.version)
        })
        .await?;
        Ok(self.await_all_replicas(bucket, &row, &is_clear).await)
    }

    async fn await_all_replicas(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        is_met: &(dyn Fn(&ReplicaValue) -> bool + Sync),
    ) -> bool {
        let mut pauses = PAUSES_MS.into_iter();
        while let Some(values) = self.read_all_replicas(bucket, row).await {
            if values.iter().all(is_met) {
                return true;
            }
            let Some(pause_ms) = pauses.next() else { break };
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        false
    }

    /// `None` unless all members answer in one epoch, and the partition is not moving: a new member may be copying an older value.
    async fn read_all_replicas(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Option<Vec<ReplicaValue>> {
        let place = self.view()?.place_row(bucket, row)?;
        let recipients = place.recipients();
        if place.rule.is_joint()
            || recipients
                .iter()
                .any(|(_, node)| self.inner.health.is_suspect(*node))
        {
            return None;
        }
        let mut answers = self.fan_out(Lane::Repair, &recipients, |to| {
            let request = place.read_request(to, bucket, row, false);
            (request, Bytes::new())
        });
        let mut values = Vec::new();
        while let Some((_, reply)) = answers.next().await {
            let Ok((
                ReadReply::Row {
                    accepted, state, ..
                },
                _,
            )) = reply
            else {
                return None;
            };
            let state = state.as_deref().map(KeyState::decode).transpose().ok()?;
            let owners = state.and_then(|it| it.head).map(|head| head.owners());
            values.push((accepted, owners.into_iter().flatten().collect()));
        }
        (values.len() == place.rule.members().len()).then_some(values)
    }
}
