//! What policies can ask about a request's sender and connection: the values of condition keys
//! (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html#amazons3-policy-keys>).

use super::identity::{caller, principal_of};
use http::{HeaderMap, HeaderValue};
use ringfort_catalog::{AccessKey, Bucket, Provider};
use ringfort_policy::{CLAIM_PREFIX, Context, Permission, Request};
use ringfort_s3::origin::Origin;
use ringfort_s3::sigv4::SignatureInfo;
use ringfort_s3::time::iso8601;
use std::borrow::Cow;

/// What is known about a request.
pub struct RequestFacts<'a> {
    pub requester: Option<&'a AccessKey>,
    pub signing: SignatureInfo,
    pub is_presigned: bool,
    /// Whether it is a form upload.
    pub is_form: bool,
    pub headers: &'a HeaderMap,
    pub origin: Origin,
    pub now_ms: u64,
    pub region: &'a str,
}

/// A permission for a bucket or an object in it, in the terms that policies use.
pub struct ResourceRequest {
    action: String,
    resource: String,
}

/// See [`ResourceRequest`].
pub fn request_to(permission: Permission, bucket: &Bucket, key: Option<&str>) -> ResourceRequest {
    let bucket = bucket.name.as_str();
    ResourceRequest {
        action: format!("s3:{}", permission.name()),
        resource: match key {
            Some(key) => format!("arn:aws:s3:::{bucket}/{key}"),
            None => format!("arn:aws:s3:::{bucket}"),
        },
    }
}

impl ResourceRequest {
    /// Adds the requester and the context.
    pub fn with<'a>(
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

impl RequestFacts<'_> {
    /// The values for a request to this bucket.
    pub fn context(&self, bucket: &Bucket) -> Context {
        self.context_in(&bucket.owner)
    }

    /// The values for a request to a resource of this account.
    pub fn context_in(&self, account: &str) -> Context {
        let mut context = Context::default();
        self.add_requester(&mut context);
        self.add_connection(&mut context);
        self.add_headers(&mut context);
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
                context.add_token(role.claims.iter().filter_map(|(name, value)| {
                    Some((
                        name.strip_prefix(CLAIM_PREFIX)?,
                        std::slice::from_ref(value),
                    ))
                }));
            }
        }
        let person = principal.and_then(|principal| principal.person.as_deref());
        if let Some(person) = person.filter(|person| person.provider == Provider::Ldap) {
            context.add("ldap:username", person.login.as_str());
            context.add("ldap:user", person.dn.as_str());
            for group in &person.groups {
                context.add("ldap:groups", group.as_str());
            }
        }
        if let Some(person) = person.filter(|person| person.provider != Provider::Ldap) {
            let claims = person.token.iter().flat_map(|token| &token.claims);
            context.add_token(claims.map(|(name, values)| (name.as_str(), values.as_slice())));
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
        context.mark_unknown(self.origin.unknown_keys());
        if let Some(address) = self.origin.address {
            context.add("aws:SourceIp", address.to_canonical().to_string());
        }
        context.add("aws:SecureTransport", self.origin.is_secure.to_string());
        context.add("aws:CurrentTime", iso8601(self.now_ms));
        context.add("aws:EpochTime", (self.now_ms / 1000).to_string());
        context.add("aws:RequestedRegion", self.region);
    }

    fn add_headers(&self, context: &mut Context) {
        for (key, header) in [("aws:Referer", "referer"), ("aws:UserAgent", "user-agent")] {
            for value in self.headers.get_all(header) {
                context.add(key, text(value));
            }
        }
    }
}

/// A header counts whatever its bytes are. Otherwise, one byte outside ASCII would hide it from a `Deny`.
fn text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}
