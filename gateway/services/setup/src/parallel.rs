//! Limits how many reads and changes of a store run at once.

use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, StreamExt as _};

pub(crate) const CHANGES_AT_ONCE: usize = 16;

/// Runs a few futures at a time, and returns their results in order.
pub(crate) fn in_parallel<'a, T: Send + 'a>(all: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    stream::iter(all)
        .buffered(CHANGES_AT_ONCE)
        .collect()
        .boxed()
}
