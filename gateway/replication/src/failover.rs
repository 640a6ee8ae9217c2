//! Switches a bucket between two sites (docs/internals/design/failover.md).
//!
//! A role changes in two ways only: by this site's operator, or by the authenticated answer of a destination that this site has asked
//! itself. Whatever another site pushes is a hint to ask.

mod commands;
mod decide;
mod exchange;
pub(crate) mod handover;
mod job;
mod record;
mod unsent;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};

/// How many buckets are worked on at once.
const BUCKETS_AT_ONCE: usize = 16;

/// Runs a task for each bucket or key, and returns the outcomes in order. One that fails does not stop the others.
pub(crate) fn run_all<'a, T: Send + 'a>(tasks: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    let outcomes = stream::iter(tasks).buffered(BUCKETS_AT_ONCE);
    Box::pin(outcomes.collect())
}
