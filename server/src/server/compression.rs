//! MinIO's compression settings. They apply to all of its buckets, so here they also reach those that have no setting yet.

use crate::settings::minio_variables::MinioVariables;
use ringfort_catalog::{Catalog, Compression};
use std::time::Duration;
use tokio::time::sleep;

// In the order in which MinIO looks. Its stored settings have the first name.
const ENABLE: &[&str] = &[
    "MINIO_COMPRESSION_ENABLE",
    "MINIO_COMPRESS_ENABLE",
    "MINIO_COMPRESS",
];
const ALLOW_ENCRYPTION: &[&str] = &[
    "MINIO_COMPRESSION_ALLOW_ENCRYPTION",
    "MINIO_COMPRESS_ALLOW_ENCRYPTION",
];
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The default that the `variables` state, or else the `stored` settings of a volume. The store records its default, so the
/// stored switch counts only while the store `is_new`.
pub(super) fn take_default(
    variables: &mut MinioVariables,
    mut stored: MinioVariables,
    is_new: bool,
) -> Option<Compression> {
    let allows_encryption =
        take_first(variables, ALLOW_ENCRYPTION).or(take_first(&mut stored, ALLOW_ENCRYPTION));
    let is_on =
        take_first(variables, ENABLE).or(take_first(&mut stored, ENABLE).filter(|_| is_new));
    Some(match (is_on?, allows_encryption) {
        (false, _) => Compression::Off,
        (true, Some(true)) => Compression::EncryptedToo,
        (true, _) => Compression::On,
    })
}

/// The first of these switches that is set. A value that is neither on nor off does not stop the start.
fn take_first(variables: &mut MinioVariables, names: &[&str]) -> Option<bool> {
    let name = names.iter().find(|it| variables.get(it).is_some())?;
    let switch = variables.take_switch(name);
    switch
        .inspect_err(|why| tracing::warn!("ignoring a variable: {why}"))
        .ok()
}

/// Waits for the feature level, and then gives the default to the buckets that have no setting.
pub(super) async fn spread(catalog: &Catalog) {
    while let Err(error) = catalog.spread_default_compression().await {
        tracing::debug!(%error, "cannot turn compression on for the existing buckets yet");
        sleep(AGAIN_AFTER).await;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
