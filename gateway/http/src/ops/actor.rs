//! Implements [`Actor`] for a request, so that the object layer can work on its behalf.

use super::RequestContext;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::{Actor, BodyTransfer, Invocation, ObjectHandle, RetryStatus};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::operation::Operation;
use ringfort_s3::replication::ReplicaOperation;
use ringfort_types::event::{Cause, EventSource};
use ringfort_types::id::InvocationDigest;
use ringfort_types::manifest::Extensions;
use std::sync::Arc;

const INVOCATION_ID: &str = "amz-sdk-invocation-id";

impl RequestContext {
    /// Returns a handle for the request's object key in this bucket.
    pub(super) fn object<'a>(
        &'a self,
        bucket: &'a Bucket,
    ) -> Result<ObjectHandle<'a>, OperationError> {
        Ok(self
            .gateway
            .objects()
            .object(self, bucket, self.object_key()?))
    }

    /// Hashes the whole request, except for the headers that change with each try. A retry uses this digest to find an earlier
    /// try that is still running.
    pub(super) fn request_digest(
        &self,
        bucket: &Bucket,
        document: &[u8],
    ) -> Option<InvocationDigest> {
        let mut headers: Vec<(&str, &[u8])> = self
            .headers()
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .filter(|(name, _)| is_same_in_retries(name))
            .collect();
        headers.sort_unstable();
        let mut invocation = self
            .invocation(bucket)
            .with(self.key.as_ref().map_or("", |key| &key.id).as_bytes())
            .with(self.parts.uri.to_string().as_bytes())
            .with(document);
        for (name, value) in headers {
            invocation = invocation.with(name.as_bytes()).with(value);
        }
        invocation.digest()
    }
}

impl Actor for RequestContext {
    fn operation(&self) -> Operation {
        match self.routed.operation {
            // A form upload runs as a PutObject, but its events must say PostObject.
            Operation::PutObject if self.parts.method == Method::POST => Operation::PostObject,
            operation => operation,
        }
    }

    fn event_source(&self) -> EventSource {
        EventSource {
            cause: match self.routed.operation {
                // Unlike other replication requests, `Reinstate` creates a version that the sender does not have: a duplicate of
                // one that is stored here. Do not attribute it to replication, because it would then not be replicated to the
                // sender.
                Operation::Replica(ReplicaOperation::Reinstate) => Cause::Operator,
                Operation::Replica(_) => Cause::Replication,
                _ => Cause::Client,
            },
            principal: self
                .key
                .as_ref()
                .map(|key| key.id.clone())
                .unwrap_or_default(),
            address: self
                .origin
                .address
                .map(|it| it.to_string())
                .unwrap_or_default(),
            request_id: self.request_id.clone(),
        }
    }

    fn invocation(&self, bucket: &Bucket) -> Invocation {
        let Some(id) = self.headers().get(INVOCATION_ID) else {
            return Invocation::default();
        };
        Invocation::new(id.as_bytes())
            .with(self.account().as_bytes())
            .with(self.routed.operation.name().as_bytes())
            .with(&bucket.reference.id.0)
    }

    fn is_peer_site(&self) -> bool {
        self.key.as_ref().is_some_and(|it| it.is_of_peer_site())
    }

    fn retry_status(&self) -> RetryStatus {
        retry_status(self.headers())
    }

    fn check_writable(&self, bucket: &Bucket) -> Result<(), S3Error> {
        bucket.check_write(self.routed.operation, self.now_ms())
    }

    fn reauthorize<'a>(
        &'a self,
        stale: &'a Bucket,
    ) -> BoxFuture<'a, Result<Arc<Bucket>, OperationError>> {
        Box::pin(async {
            let current = self.reauthorize_bucket(stale, &self.access()).await?;
            // A replica got its default retention and encryption from the stale settings. On this error, its sender starts over.
            let is_outdated = current.lock != stale.lock
                || current.settings.encryption != stale.settings.encryption;
            if is_outdated && self.operation() == Operation::Replica(ReplicaOperation::Object) {
                return Err(ErrorCode::PreconditionFailed.into());
            }
            Ok(current)
        })
    }

    fn set_acl(&self, bucket: &Bucket, labels: &mut Extensions) -> Result<(), S3Error> {
        self.add_acl(bucket, labels)
    }

    fn on_accepted(&self) {
        self.work.begin();
    }

    fn run_transfer<'a>(&'a self, transfer: BodyTransfer<'a>) -> BodyTransfer<'a> {
        Box::pin(self.work.run_while_awaited(transfer))
    }
}

fn retry_status(headers: &HeaderMap) -> RetryStatus {
    if !headers.contains_key(INVOCATION_ID) {
        return RetryStatus::Untracked;
    }
    let text = headers
        .get("amz-sdk-request")
        .and_then(|it| it.to_str().ok());
    let mut fields = text.unwrap_or_default().split(';');
    if fields.any(|field| field.trim().eq_ignore_ascii_case("attempt=1")) {
        RetryStatus::FirstTry
    } else {
        RetryStatus::Retry
    }
}

/// Whether a header describes what is requested, and so is the same in every retry. Headers such as the date or the user agent do
/// not.
fn is_same_in_retries(name: &str) -> bool {
    const PER_TRY: [&str; 3] = ["x-amz-date", "x-amz-security-token", "x-amz-user-agent"];
    let is_of_s3 = name.starts_with("x-amz-") && !PER_TRY.contains(&name);
    is_of_s3
        || name.starts_with("if-")
        || name.starts_with("content-")
        || ["cache-control", "expires"].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_a_retry_unless_it_says_otherwise() {
        let mut headers = HeaderMap::new();
        assert_eq!(retry_status(&headers), RetryStatus::Untracked);
        headers.insert(INVOCATION_ID, "i".parse().unwrap());
        assert_eq!(retry_status(&headers), RetryStatus::Retry);
        for (fields, status) in [
            ("attempt=1; max=3", RetryStatus::FirstTry),
            ("attempt=2; max=3", RetryStatus::Retry),
            ("ttl=1; attempt=10", RetryStatus::Retry),
        ] {
            headers.insert("amz-sdk-request", fields.parse().unwrap());
            assert_eq!(retry_status(&headers), status, "{fields}");
        }
    }

    #[test]
    fn a_later_try_asks_for_the_same() {
        for same in ["x-amz-copy-source", "if-match", "content-type", "expires"] {
            assert!(is_same_in_retries(same), "{same}");
        }
        for new in [
            "x-amz-date",
            "authorization",
            "amz-sdk-request",
            "x-request-id",
        ] {
            assert!(!is_same_in_retries(new), "{new}");
        }
    }
}
