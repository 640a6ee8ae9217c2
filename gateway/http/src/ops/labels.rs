//! The labels that a request gives a new object: its storage class, tags, a lock, and an access control list.
//!
//! No label is stored until every process in the cluster can read it. Objects without labels keep the older stored format.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::level::{self, Level};
use ringfort_s3::checksum_headers::newer_algorithm;
use ringfort_s3::error::S3Error;
use ringfort_s3::storage_class::{STANDARD, STORAGE_CLASS};
use ringfort_s3::tags::TAGGING;
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::{self, Tags};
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
            self.require_form(ExtensionTag::STORAGE_CLASS, STORAGE_CLASS)?;
            labels::set_storage_class(&mut extensions, class);
        }
        self.require_tags(&self.parameters.tags)?;
        labels::set_tags(&mut extensions, &self.parameters.tags);
        self.add_lock(bucket, &mut extensions)?;
        self.add_acl(bucket, &mut extensions)?;
        Ok(extensions)
    }

    /// Refuses tags if the cluster's feature level is too low to store them.
    pub(super) fn require_tags(&self, tags: &Tags) -> Result<(), S3Error> {
        match tags.is_empty() {
            true => Ok(()),
            false => self.require_form(ExtensionTag::TAGS, TAGGING),
        }
    }

    /// Refuses the newer checksum algorithms if the cluster's feature level is too low to store them.
    pub(super) fn check_checksums(&self) -> Result<(), S3Error> {
        match newer_algorithm(self.headers()) {
            Some(header) => self.require_level(level::NEWER_CHECKSUMS, header),
            None => Ok(()),
        }
    }

    /// Refuses the request if the cluster's feature level is too low to store the extension `form`. `name` is the header or
    /// subresource that needs it, for the error message.
    pub(super) fn require_form(&self, form: ExtensionTag, name: &str) -> Result<(), S3Error> {
        self.require_level(form.level(), name)
    }

    fn require_level(&self, needed: Level, name: &str) -> Result<(), S3Error> {
        // The feature level is part of the cluster's layout. If this gateway has not received the layout yet, skip the check,
        // because nothing can be written without a layout anyway.
        let Some(layout) = self.coordinator().layout() else {
            return Ok(());
        };
        level::require(
            format_args!("This use of {name}"),
            needed,
            Some(layout.level),
        )
        .map_err(|refusal| S3Error::from(refusal).with_extra("Header", name))
    }
}
