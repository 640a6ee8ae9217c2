//! Holds a link to the paired site back until that site has every revocation. `ringfort-site` decides when it has.

use futures_util::future::BoxFuture;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_s3::replication::ReplicationDestination;

pub use ringfort_admin_api::site::SITE_REMOTE;

/// The query parameter that tells the paired site which revision it has shown.
pub const SITE_REVISION: &str = "site-revision";

/// The query parameter that says which of all buckets with its name a change belongs to.
pub const SITE_BUCKET: &str = "site-bucket";

/// What a link to the paired site waits for.
pub trait Gate: Send + Sync {
    /// Returns once that site enforces every revocation that was acknowledged before the call, and takes this bucket's versions.
    /// It does so from the returned revision on.
    fn pass<'a>(&'a self, bucket: &'a Bucket) -> BoxFuture<'a, Result<u64, String>>;

    /// The highest revision that the paired site has shown. `None`: this site was rolled back, and knows nothing for sure.
    fn peer_revision(&self) -> BoxFuture<'_, Result<Option<u64>, CatalogError>>;

    /// Returns once that site would notice a rollback of this one to any time before the call.
    fn announce(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Fails if that site was rolled back.
    fn check_peer(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// A bucket's copy at the paired site. Its key reaches every bucket there, so no rule may name another.
pub fn site_destination(bucket: &Bucket) -> ReplicationDestination {
    ReplicationDestination {
        remote: SITE_REMOTE.to_owned(),
        bucket: bucket.name.as_str().to_owned(),
    }
}
