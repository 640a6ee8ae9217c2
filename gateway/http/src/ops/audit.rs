//! Writes audit log entries for S3 requests that change permissions or what a bucket keeps, and for each object of a batch.
//! Deletions are also remembered for `ringfort audit list`.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::audit::{AuditEvent, BY_ANONYMOUS, PERHAPS_DELETED, object_name, shortened};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::WriteError;
use ringfort_objects::{DeleteResult, ObjectHandle};
use ringfort_ring::register::lock::Retention;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::time::iso8601;
use ringfort_types::id::ObjectKey;
use ringfort_types::locks::{BucketLock, RetentionPeriod, lock};

impl RequestContext {
    /// Writes an audit entry for a change to a bucket.
    pub(super) fn audit_change(&self, bucket: &Bucket, value: &str) {
        let event = self.event(bucket, bucket.name.as_str(), value);
        self.gateway.catalog().audit_log().record(&event);
    }

    /// Writes an audit entry for a change to a version of an object.
    pub(super) fn audit_version_change(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        version: &VersionId,
        value: &str,
    ) {
        let name = object_name(bucket.name.as_str(), key.as_str(), Some(version.as_str()));
        let event = self.event(bucket, &name, value);
        self.gateway.catalog().audit_log().record(&event);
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

    /// Remembers a deletion, unless it has certainly had no effect. Returns that effect in words, or nothing after an error.
    pub(super) fn audit_deletion(
        &self,
        bucket: &Bucket,
        key: &str,
        version_id: Option<&str>,
        result: &Result<DeleteResult, OperationError>,
    ) -> &'static str {
        let null = Some(VersionId::Null);
        let effect = match result {
            Ok(it) if it.was_absent => return "did not exist",
            Ok(it) if !it.is_marker => "deleted",
            Ok(_) if version_id.is_some() => "removed a delete marker",
            // While versioning is suspended, a new marker replaces the key's null version.
            Ok(it) if it.version == null && it.had_null_object == Some(true) => "deleted",
            Ok(it) if it.version == null && it.had_null_object.is_none() => PERHAPS_DELETED,
            Ok(_) => "added a delete marker",
            Err(OperationError::Write(WriteError::OutcomeUnknown(_))) => PERHAPS_DELETED,
            Err(_) => return "",
        };
        let what = object_name(bucket.name.as_str(), key, version_id);
        let audit_log = self.gateway.catalog().audit_log();
        audit_log.remember_deletion(&self.event(bucket, &what, effect));
        effect
    }

    /// Logs the outcome for one object of a batch request.
    pub(super) fn audit_entry(
        &self,
        bucket: &Bucket,
        key: &str,
        version_id: Option<&str>,
        effect: &str,
        error: Option<&S3Error>,
    ) {
        ringfort_catalog::audit_line!(
            "entry";
            request_id = self.request_id.as_str(),
            access_key_id = self.key.as_ref().map_or("", |it| it.id.as_str()),
            user = self.key.as_ref().map_or("", |it| it.audit_user()),
            account = self.key.as_ref().map_or("", |it| it.owner.as_str()),
            bucket = bucket.name.as_str(),
            key = shortened(key),
            version_id = version_id.map_or("", shortened),
            effect = effect,
            code = error.map_or("", |error| error.code.as_str())
        );
    }

    fn event<'a>(&'a self, bucket: &'a Bucket, what: &'a str, value: &'a str) -> AuditEvent<'a> {
        AuditEvent {
            by: self.key.as_ref().map_or(BY_ANONYMOUS, |key| &key.id),
            user: self.key.as_ref().map_or("", |key| key.audit_user()),
            client: self.origin.address,
            request_id: &self.request_id,
            account: self.key.as_ref().map_or(&bucket.owner, |key| &key.owner),
            action: self.routed.operation.name(),
            what,
            value,
            code: "",
        }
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
