//! Tells a bucket's replicas its new *generation*, the version number of its settings (docs/internals/design/buckets.md).
//! Afterwards, no request that was checked against older settings can take effect.

use super::list::{claims_by_disk, places_of};
use super::retry_budget::RetryBudget;
use super::{BucketRef, Change, Coordinator, Interruption, WriteError};
use crate::congestion::round_deadline;
use bytes::Bytes;
use futures_util::future::try_join_all;
use ringfort_ring::id::Generation;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Reason;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::RaiseRequest;
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Lane;
use std::collections::{BTreeSet, HashSet};
use tokio::time::{Instant, timeout_at};

/// How many replicas of each partition must learn a bucket's new generation. The generation is the version number of the bucket's
/// settings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Majority,
    All,
}

impl Coordinator {
    /// Checks that a majority in each of the bucket's partitions can write now, as [`Coordinator::raise`] requires.
    ///
    /// It asks for promises on an unused key, and stores no row. Pings would not do: a disk whose writes hang still answers
    /// them, but it cannot promise without renewing its horizon.
    ///
    /// # Errors
    /// If some partition lacks such a majority, or if the bucket has changed.
    #[boxed]
    pub async fn check_writable(&self, bucket: BucketRef) -> Result<(), WriteError> {
        let view = self.view().ok_or_else(WriteError::not_formed)?;
        let places = places_of(bucket, &view);
        let partitions: BTreeSet<_> = places.iter().map(|(_, it)| it.partition).collect();
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        let checks = partitions.into_iter().map(|partition| async move {
            let key = format!("probe-{}", self.environment().random_below(u64::MAX));
            let key = ObjectKey::parse(&key).expect("the key is short");
            let row = RowKey::object(bucket.id, key);
            let bucket = BucketRef::of_row(bucket.id, bucket.generation, partition);
            loop {
                let operation = self.operation(None);
                let proposal = self
                    .propose::<KeyState, (), _>(bucket, &row, &operation, |_| Change::Refuse(()));
                match proposal.await {
                    // A clock that ran ahead has left a birth bound in the future. The next operation starts after that bound.
                    Err(WriteError::TooOld) if Instant::now() < deadline => {}
                    outcome => return outcome.map(drop),
                }
            }
        });
        try_join_all(checks).await.map(drop)
    }

    /// Tells the bucket's replicas about `generation`, the new version number of the bucket's settings. Returns once a majority
    /// in each partition has stored it durably. Sends one request per disk.
    ///
    /// # Errors
    /// [`WriteError::OutcomeUnknown`] if some partition did not confirm. Others may have stored the generation, so try again.
    ///
    /// [`WriteError::BucketChanged`] if a replica already holds a higher generation.
    pub async fn raise(&self, bucket: BucketRef, generation: Generation) -> Result<(), WriteError> {
        self.raise_on(bucket, generation, Reach::Majority).await
    }

    #[boxed]
    pub(super) async fn raise_on(
        &self,
        bucket: BucketRef,
        generation: Generation,
        reach: Reach,
    ) -> Result<(), WriteError> {
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        loop {
            let view = self.view().ok_or_else(WriteError::not_formed)?;
            let places = places_of(bucket, &view);
            let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
            for ((node, _), claims) in claims_by_disk(&places) {
                let request = RaiseRequest {
                    bucket: bucket.id,
                    generation,
                    shards: claims.clone(),
                };
                let coordinator = self.clone();
                let sender = sender.clone();
                spawn_boxed(async move {
                    let reply = coordinator
                        .call(node, Lane::Metadata, request, Bytes::new())
                        .await;
                    // The receiver may be gone once a majority has answered.
                    let _ = sender.send((claims, reply));
                });
            }
            drop(sender);

            let mut holding: HashSet<(u32, Replica)> = HashSet::new();
            let mut errors = Vec::new();
            let mut is_stale = false;
            let until = round_deadline();
            while let Ok(Some((claims, reply))) = timeout_at(until, answers.recv()).await {
                match reply {
                    Ok((reply, _)) => {
                        for (claim, refusal) in claims.iter().zip(reply.refusals) {
                            match refusal.map(|refusal| refusal.reason) {
                                None => {
                                    holding.insert((claim.partition.0, claim.to));
                                }
                                Some(Reason::Generation) => return Err(WriteError::BucketChanged),
                                Some(_) => is_stale = true,
                            }
                        }
                    }
                    Err(error) => errors.push(error.to_string()),
                }

                let is_enough = places.iter().all(|(_, place)| {
                    let holds = |replica| holding.contains(&(place.partition.0, replica));
                    match reach {
                        Reach::Majority => place.rule.holds(holds),
                        Reach::All => place.rule.members().into_iter().all(holds),
                    }
                });
                if is_enough {
                    return Ok(());
                }
            }

            if is_stale {
                self.await_newer_layout(&view).await;
                budget.note_answers();
            }
            // With `Reach::All`, give up after one attempt. Waiting for a replica that is down would delay the caller's work on
            // other buckets.
            if reach == Reach::All || !self.may_try_again(&mut budget).await {
                return Err(WriteError::OutcomeUnknown(Interruption::Fault(
                    errors.join("; "),
                )));
            }
        }
    }
}
