//! Decides when a retired body may be deleted. A version's old body is *retired* when a rewrite replaces it. It is kept until
//! every replica has switched to the new body.
//!
//! A majority would not be enough. Suppose that this majority is lost, and `unsafe-recover` continues from a replica that missed
//! the rewrite. That replica refers to the old chunks, which are deleted. Nothing refers to the new chunks, so garbage collection
//! deletes them too.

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

/// The pauses, in milliseconds, between checks that a write has reached all replicas. A write returns before its slowest replica
/// has it.
const PAUSES_MS: [u64; 4] = [2, 10, 50, 250];

/// What one replica holds for a row: the accepted ballot, and the owners of the object's body. An owner is the write or upload
/// that stored a body.
type ReplicaValue = (Ballot, Vec<BodyOwner>);

impl Coordinator {
    /// Releases this key's retired bodies, and returns their owners. The caller may then delete those owners' chunks.
    ///
    /// A body is *retired* when a rewrite replaces it. If some replica may still refer to a retired body, that body is kept for a
    /// later call.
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
        // The value that we just read includes the switch to the new body, and every later value derives from it. So any replica
        // at this ballot or above knows of the switch.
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

    /// Removes any reference to the replaced `body` from its version's own row, by writing the row again. Returns `true` if the
    /// reference is gone on all replicas.
    ///
    /// Normally only older versions have their own row. But the newest version can have a leftover row, from a failed write or
    /// from a time when it was not the newest.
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
        self.edit_versions(bucket, None, key, operation, |edit| {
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

    /// Reads a row from every replica. Returns `None` unless all answer under the same layout. Also returns `None` while the
    /// partition is moving to other disks, because a new disk may be copying an older value.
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
