//! The labels that a request gives a new object: its storage class, tags, a lock, and an access control list.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::storage_class::STANDARD;
use ringfort_types::labels;
use ringfort_types::manifest::Extensions;

impl RequestContext {
    /// Returns the storage class, tags, lock and ACL that this request gives a new object, whether by PutObject, CopyObject or a
    /// multipart upload.
    pub(super) fn labels(&self, bucket: &Bucket) -> Result<Extensions, OperationError> {
        let mut extensions = Extensions::new();
        if let Some(class) = self
            .parameters
            .storage_class
            .filter(|class| *class != STANDARD)
        {
            labels::set_storage_class(&mut extensions, class);
        }
        labels::set_tags(&mut extensions, &self.parameters.tags);
        self.add_lock(bucket, &mut extensions)?;
        self.add_acl(bucket, &mut extensions)?;
        Ok(extensions)
    }
}
