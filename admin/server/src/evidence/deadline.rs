//! `status` and `doctor` must answer even if the catalog cannot be read.

use futures_util::future::BoxFuture;
use std::fmt::Display;
use std::time::Duration;

pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const TOO_SLOW: &str = "it took too long";

/// A part of the cluster's status, or why it cannot be read now.
pub(crate) async fn in_time<T, E: Display>(read: BoxFuture<'_, Result<T, E>>) -> Result<T, String> {
    let outcome = tokio::time::timeout(STATUS_TIMEOUT, read).await;
    let outcome = outcome.map_err(|_| TOO_SLOW)?;
    outcome.map_err(|error| error.to_string())
}
