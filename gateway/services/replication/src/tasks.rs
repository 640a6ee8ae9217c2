//! Works on several buckets or keys at once.

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};

/// How many buckets are worked on at once.
const BUCKETS_AT_ONCE: usize = 16;

/// Runs a task for each bucket or key, and returns the outcomes in order. One that fails does not stop the others.
pub(crate) fn run_all<'a, T: Send + 'a>(tasks: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    let outcomes = stream::iter(tasks).buffered(BUCKETS_AT_ONCE);
    Box::pin(outcomes.collect())
}
