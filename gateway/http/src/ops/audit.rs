//! Writes audit log entries for S3 requests that change permissions or locks, and for each object in a DeleteObjects request.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::audit::{AuditEvent, object_name, shortened};
use ringfort_objects::{DeleteResult, ObjectHandle};
use ringfort_ring::register::lock::Retention;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::time::iso8601;
use ringfort_s3::xml::read_delete::DeleteEntry;
use ringfort_types::id::ObjectKey;
use ringfort_types::locks::{BucketLock, RetentionPeriod, lock};

impl RequestContext {
    /// Writes an audit entry for a change to a bucket.
    pub(super) fn audit_change(&self, bucket: &Bucket, value: &str) {
        self.note(bucket.name.as_str(), value);
    }

    /// Writes an audit entry for a change to a version of an object.
    pub(super) fn audit_version_change(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        version: &VersionId,
        value: &str,
    ) {
        let version = format!("?versionId={}", version.as_str());
        let name = object_name(bucket.name.as_str(), key, &version);
        self.note(&name, value);
    }

    /// Writes an audit entry if a deletion succeeded only because it bypassed governance retention.
    pub(super) fn audit_bypass(&self, object: ObjectHandle<'_>, deleted: &DeleteResult) {
        if self.parameters.bypasses_governance
            && let (Some(version), Some(head)) = (&deleted.version, &deleted.head)
            && lock(&head.extensions).removal(self.now_ms()).is_err()
        {
            self.audit_version_change(
                object.bucket,
                object.key,
                version,
                &retention_text(None, true),
            );
        }
    }

    /// Logs the outcome of one entry of DeleteObjects.
    pub(super) fn audit_delete_entry(
        &self,
        bucket: &Bucket,
        entry: &DeleteEntry,
        error: Option<&S3Error>,
    ) {
        self.audit_entry(bucket, &entry.key, entry.version_id.as_deref(), error);
    }

    /// Logs the outcome for one object of a batch request.
    pub(super) fn audit_entry(
        &self,
        bucket: &Bucket,
        key: &str,
        version_id: Option<&str>,
        error: Option<&S3Error>,
    ) {
        ringfort_catalog::audit_line!(
            "entry";
            request_id = self.request_id.as_str(),
            bucket = bucket.name.as_str(),
            key = shortened(key),
            version_id = version_id.map_or("", shortened),
            code = error.map_or("", |error| error.code.as_str())
        );
    }

    fn note(&self, what: &str, value: &str) {
        self.gateway.catalog().audit_log().record(&AuditEvent {
            by: self.key.as_ref().map_or("", |key| &key.id),
            client: self.origin.address,
            request_id: &self.request_id,
            account: self.account(),
            action: self.routed.operation.name(),
            what,
            value,
            ..AuditEvent::default()
        });
    }
}

/// Describes a retention for the audit log, and says if the request bypassed governance.
pub(super) fn retention_text(retention: Option<&Retention>, is_bypass: bool) -> String {
    let mut words = match retention {
        None => "none".to_owned(),
        Some(it) => format!("{} until {}", mode_name(it.mode), iso8601(it.until_ms)),
    };
    if is_bypass {
        words.push_str(", bypassing governance");
    }
    words
}

/// Describes a bucket's default retention for the audit log.
pub(super) fn lock_text(lock: &BucketLock) -> String {
    let Some(default) = &lock.default else {
        return "no default retention".to_owned();
    };
    let mode = mode_name(default.mode);
    match default.period {
        RetentionPeriod::Days(days) => format!("{mode} for {days} days"),
        RetentionPeriod::Years(years) => format!("{mode} for {years} years"),
    }
}
