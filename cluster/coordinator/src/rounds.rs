//! Non-generic entry points for reads and proposals. With them, this crate compiles that code once for each kind of register. A
//! generic entry point would make every calling crate compile it again.

use crate::propose::Decide;
use crate::{
    BodyNeed, BucketFollower, BucketRef, Coordinator, OperationContext, Proposed, ReadError,
    ReadRow, WriteError,
};
use futures_util::future::BoxFuture;
use ringfort_ring::hlc::Timestamp;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::{KeyState, PartState};

/// Runs reads and proposals on registers whose value has this type.
pub trait Rounds: Sized {
    /// See [`Coordinator::read`].
    fn run_read<'a>(
        coordinator: &'a Coordinator,
        bucket: BucketRef,
        row: &'a RowKey,
        need: BodyNeed,
    ) -> BoxFuture<'a, Result<ReadRow<Self>, ReadError>>;

    /// See [`Coordinator::propose_following`].
    fn run_proposal<'a>(
        coordinator: &'a Coordinator,
        bucket: BucketRef,
        follower: Option<&'a dyn BucketFollower>,
        row: &'a RowKey,
        operation: &'a OperationContext,
        decide: &'a mut Decide<'a, Self>,
    ) -> BoxFuture<'a, Result<Proposed<Self, ()>, WriteError>>;

    /// See [`Coordinator::write_with_bound`].
    fn run_bound<'a>(
        coordinator: &'a Coordinator,
        bucket: BucketRef,
        row: &'a RowKey,
        bound: Timestamp,
    ) -> BoxFuture<'a, Result<Option<Self>, WriteError>>;
}

macro_rules! rounds {
    ($state:ty) => {
        impl Rounds for $state {
            fn run_read<'a>(
                coordinator: &'a Coordinator,
                bucket: BucketRef,
                row: &'a RowKey,
                need: BodyNeed,
            ) -> BoxFuture<'a, Result<ReadRow<Self>, ReadError>> {
                Box::pin(coordinator.read_until_agreed(bucket, row, need))
            }

            fn run_proposal<'a>(
                coordinator: &'a Coordinator,
                bucket: BucketRef,
                follower: Option<&'a dyn BucketFollower>,
                row: &'a RowKey,
                operation: &'a OperationContext,
                decide: &'a mut Decide<'a, Self>,
            ) -> BoxFuture<'a, Result<Proposed<Self, ()>, WriteError>> {
                Box::pin(coordinator.run_attempts(bucket, follower, row, operation, decide))
            }

            fn run_bound<'a>(
                coordinator: &'a Coordinator,
                bucket: BucketRef,
                row: &'a RowKey,
                bound: Timestamp,
            ) -> BoxFuture<'a, Result<Option<Self>, WriteError>> {
                Box::pin(coordinator.bound_round(bucket, row, bound))
            }
        }
    };
}

rounds!(KeyState);
rounds!(PartState);
