//! Futures that hide their types, for the sake of build time.
//!
//! The body of an `async fn` is part of its future's type. So each crate that awaits it compiles it again, and each proof that a
//! future is `Send` walks through everything that it awaits. A boxed future ends both, and costs one allocation per call.

use crate::transport::BoxFuture;
use tokio::task::JoinHandle;

/// Makes an `async fn` return a boxed future. Its body becomes an `async move` block, which keeps only the arguments that it uses.
pub use async_recursion::async_recursion as boxed;

/// Like [`tokio::spawn`], which is compiled once per type of future. This is compiled once per type of result.
pub fn spawn_boxed<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as BoxFuture<T>)
}
