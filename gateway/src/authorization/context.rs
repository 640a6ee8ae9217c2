//! What policies can ask about a request: the values of condition keys
//! (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html#amazons3-policy-keys>).

use super::identity::{caller, principal_of};
use super::permission::Permission;
use crate::catalog::{AccessKey, Bucket};
use crate::s3::object_lock::{hold_name, mode_name};
use crate::s3::query::Query;
use crate::s3::sigv4::Signing;
use crate::s3::tags;
use crate::s3::time::iso8601;
use http::{HeaderMap, HeaderValue};
use ringfort_policy::{Context, Request};
use ringfort_ring::register::lock::Lock;
use ringfort_wire::labels::Tags;
use std::borrow::Cow;
use std::net::IpAddr;

/// What is known about a request.
pub(crate) struct Facts<'a> {
    pub(crate) requester: Option<&'a AccessKey>,
    pub(crate) signing: Signing,
    pub(crate) is_presigned: bool,
    /// Whether it is a form upload.
    pub(crate) is_form: bool,
    /// Tags in its headers have no effect, as in a copy that keeps the tags of its source.
    pub(crate) keeps_tags: bool,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) query: &'a Query,
    /// The client's address, if known.
    pub(crate) address: Option<IpAddr>,
    pub(crate) is_encrypted: bool,
    pub(crate) now_ms: u64,
    pub(crate) region: &'a str,
}

/// A permission for a bucket or an object in it, in the terms that policies use.
pub(crate) struct RequestTo {
    action: String,
    resource: String,
}

/// See [`RequestTo`].
pub(crate) fn request_to(permission: Permission, bucket: &Bucket, key: Option<&str>) -> RequestTo {
    let bucket = bucket.name.as_str();
    RequestTo {
        action: format!("s3:{}", permission.name),
        resource: match key {
            Some(key) => format!("arn:aws:s3:::{bucket}/{key}"),
            None => format!("arn:aws:s3:::{bucket}"),
        },
    }
}

impl RequestTo {
    /// Adds the requester and the context.
    pub(crate) fn with<'a>(
        &'a self,
        requester: Option<&'a AccessKey>,
        context: &'a Context,
    ) -> Request<'a> {
        Request {
            caller: requester.map(caller),
            action: &self.action,
            resource: &self.resource,
            context,
        }
    }
}

/// Headers that supply the values of the condition keys with the same names.
const HEADERS: [&str; 17] = [
    "if-match",
    "if-none-match",
    "x-amz-acl",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-metadata-directive",
    "x-amz-object-ownership",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
];

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Facts<'_> {
    /// The values for a request to this bucket.
    pub(crate) fn context(&self, bucket: &Bucket) -> Context {
        self.context_in(&bucket.owner)
    }

    /// The values for a request to a resource of this account.
    pub(crate) fn context_in(&self, account: &str) -> Context {
        let mut context = Context::default();
        self.add_requester(&mut context);
        self.add_connection(&mut context);
        self.add_headers(&mut context);
        for name in ["prefix", "delimiter", "max-keys"] {
            if let Some(value) = self.query.get(name) {
                context.add(&format!("s3:{name}"), value);
            }
        }
        context.add("aws:ResourceAccount", account);
        context.add("s3:ResourceAccount", account);
        context
    }

    fn add_requester(&self, context: &mut Context) {
        // Requests never come from an AWS service.
        context.add("aws:PrincipalIsAWSService", "false");
        context.add("aws:ViaAWSService", "false");
        let Some(key) = self.requester else {
            context.add("aws:PrincipalType", "Anonymous");
            context.add("aws:userid", "anonymous");
            return;
        };
        let principal = principal_of(key);
        let kind = principal.map_or("User", |principal| principal.kind);
        let id = principal.map_or(&key.id, |principal| &principal.id);
        context.add("aws:PrincipalType", kind);
        context.add("aws:PrincipalAccount", key.owner.as_str());
        context.add("aws:PrincipalArn", key.arn());
        context.add("aws:userid", id.as_str());
        // Sessions have no user name.
        if kind == "User" {
            context.add("aws:username", key.user_name());
        }
        if let Some(session) = &key.session {
            context.add("aws:TokenIssueTime", iso8601(session.issued_ms));
            let role = session.role.as_ref();
            if let Some(role) = role
                && let Some(provider) = &role.provider
            {
                context.add_claims(provider, &role.claims);
            }
        }
        for (name, value) in principal.map_or(&[][..], |principal| &principal.tags) {
            context.add(&format!("aws:PrincipalTag/{name}"), value.as_str());
        }
        let version = if self.signing.is_version_2 {
            "AWS"
        } else {
            "AWS4-HMAC-SHA256"
        };
        context.add("s3:signatureversion", version);
        let kind = match (self.is_form, self.is_presigned) {
            (true, _) => "POST",
            (false, true) => "REST-QUERY-STRING",
            (false, false) => "REST-HEADER",
        };
        context.add("s3:authType", kind);
        if let Some(signed_s) = self.signing.unix_s {
            let signed_ms = u64::try_from(signed_s).unwrap_or(0).saturating_mul(1000);
            let age_ms = self.now_ms.saturating_sub(signed_ms);
            context.add("s3:signatureAge", age_ms.to_string());
        }
    }

    fn add_connection(&self, context: &mut Context) {
        if let Some(address) = self.address {
            context.add("aws:SourceIp", address.to_canonical().to_string());
        }
        context.add("aws:SecureTransport", self.is_encrypted.to_string());
        context.add("aws:CurrentTime", iso8601(self.now_ms));
        context.add("aws:EpochTime", (self.now_ms / 1000).to_string());
        context.add("aws:RequestedRegion", self.region);
    }

    fn add_headers(&self, context: &mut Context) {
        for (key, header) in [("aws:Referer", "referer"), ("aws:UserAgent", "user-agent")] {
            if let Some(value) = self.headers.get(header) {
                context.add(key, text(value));
            }
        }
        for name in HEADERS {
            // Repeated headers form one value, which is how the code that acts on them reads them.
            let lines = self.headers.get_all(name).iter();
            let lines: Vec<_> = lines.map(text).collect();
            if !lines.is_empty() {
                context.add(&format!("s3:{name}"), lines.join(","));
            }
        }
        if self.keeps_tags {
            return;
        }
        // Invalid tags are refused later.
        let tags = tags::from_headers(self.headers).unwrap_or_default();
        add_tags(context, "s3:RequestObjectTag/", &tags);
    }
}

/// Adds a value for each tag. For the request's own tags, also adds each key to the list of tag keys.
pub(crate) fn add_tags(context: &mut Context, prefix: &str, tags: &Tags) {
    for (key, value) in tags {
        context.add(&format!("{prefix}{key}"), value.as_str());
        if prefix.eq_ignore_ascii_case("s3:RequestObjectTag/") {
            context.add("s3:RequestObjectTagKeys", key.as_str());
        }
    }
}

/// Adds the retention and the legal hold that a request sets.
pub(crate) fn add_lock(context: &mut Context, lock: &Lock, now_ms: u64) {
    if let Some(retention) = &lock.retention {
        let days = retention.until_ms.saturating_sub(now_ms).div_ceil(DAY_MS);
        context.add("s3:object-lock-mode", mode_name(retention.mode));
        context.add(
            "s3:object-lock-retain-until-date",
            iso8601(retention.until_ms),
        );
        context.add("s3:object-lock-remaining-retention-days", days.to_string());
    }
    if let Some(is_on) = lock.legal_hold {
        context.add("s3:object-lock-legal-hold", hold_name(is_on));
    }
}

/// A header counts whatever its bytes are. Otherwise, one byte outside ASCII would hide it from a `Deny`.
fn text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}
