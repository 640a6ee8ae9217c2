//! Refuses a request that is plainly meant for another bucket.
//!
//! Without a base domain, `photos.localhost/logs/a` is the key `a` in the bucket `logs`. But if the caller owns a bucket `photos`,
//! it almost certainly means the key `logs/a` there. Only the caller's own buckets count, and only under the gateway's own names,
//! so no tenant can disable an endpoint for others by naming a bucket after it.

use super::RequestContext;
use ringfort_catalog::AccessKey;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::control::is_control;
use ringfort_s3::host::UnknownHost;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;

impl RequestContext {
    /// Checks that the host names no bucket of the signer's account, other than the one in the path.
    ///
    /// # Errors
    /// `InvalidRequest`, or a failure to read the bucket.
    #[boxed]
    pub(super) async fn refuse_wrong_bucket(
        &self,
        host: &UnknownHost,
        signer: &AccessKey,
    ) -> Result<(), OperationError> {
        // Clients of S3 Control put the account's number before the host.
        if is_control(self.parts.uri.path(), self.headers()) {
            return Ok(());
        }
        let catalog = self.gateway.catalog();
        for reading in self.readings_of(host) {
            let name = BucketName::parse_addressed(&reading.label)?;
            if self.routed.bucket.as_ref() == Some(&name) {
                continue;
            }
            let meant = catalog.recent_bucket(&name).await?;
            if meant.is_some_and(|bucket| bucket.owner == signer.owner) {
                return Err(reading.wrong_bucket().into());
            }
        }
        Ok(())
    }

    /// Certificates are replaced while the gateway runs, so their names are read for each request.
    fn readings_of(&self, host: &UnknownHost) -> Vec<UnknownHost> {
        let config = self.gateway.config();
        let pairs = config.certificates.as_ref().map(|it| it.pairs());
        let certified = pairs.iter().flatten().flat_map(|pair| pair.names());
        let own_names = certified.chain(&config.public_host).map(String::as_str);
        host.under_own_names(&Vec::from_iter(own_names))
    }
}
