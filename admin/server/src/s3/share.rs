//! Share links: presigned URLs for the S3 port. A link has its signer's rights at the time it is used.

use super::signer::{Mode, object_path, sign_request};
use crate::auth::session::expiry_of;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, bucket_lookup, keys};
use axum::http::header::HOST;
use axum::http::{Request, Uri};
use ringfort_admin_api::endpoints;
use ringfort_catalog::AccessKey;
use ringfort_s3::percent::encoded;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The limit of Signature Version 4.
const LIFETIME_MAX_S: u64 = 7 * 86_400;
/// S3's limit for keys and version ids.
const NAME_BYTES_MAX: usize = 1024;

/// The object to share.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShareRequest {
    bucket: String,
    key: String,
    version_id: Option<String>,
    /// From 1 to 604800.
    expires_s: u64,
    /// Where the recipient reaches S3, such as `https://s3.example.com`.
    endpoint: String,
}

/// A presigned URL.
#[derive(Serialize, ToSchema)]
pub(crate) struct ShareLink {
    url: String,
    /// Earlier than requested if the signer's credentials expire first.
    expires_ms: u64,
    /// The access key. Revoking it ends the link.
    signed_by: String,
}

endpoints! {
    /// Creates an expiring link to an object.
    pub(crate) PostShare: POST "/admin/v1/share",
        body: ShareRequest, response: ShareLink;
}

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostShare { body: share }: PostShare,
) -> Result<ShareLink, ApiError> {
    share.validate()?;
    let (scheme, host) = parse_endpoint(&share.endpoint).ok_or_else(|| {
        ApiError::invalid(
            "the endpoint must be a URL without a path, such as https://s3.example.com",
        )
    })?;
    let bucket = bucket_lookup::lookup_addressed(&state, &share.bucket).await?;
    let bucket = bucket.ok_or(ringfort_catalog::CatalogError::NoSuchBucket)?;
    let key = match &caller.key {
        Some(key) => Arc::clone(key),
        None => oldest_admin_key(&state, &bucket.owner).await?,
    };
    let mut path = object_path(&share.bucket, &share.key);
    let version = share
        .version_id
        .as_ref()
        .map(|id| format!("?versionId={}", encoded(id)))
        .unwrap_or_default();
    let mut request = Request::get(format!("{path}{version}"))
        .header(HOST, &host)
        .body(())
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let mode = Mode::Presigned {
        lifetime: Duration::from_secs(share.expires_s),
        sts_token: caller
            .session
            .as_ref()
            .and_then(|session| session.sts_token()),
    };
    // A process that serves no S3 may not know the region of those that do.
    let region = if state.s3.port.is_some() {
        state.catalog.region()
    } else {
        &bucket.region
    };
    let now_ms = state.now_ms();
    sign_request(&mut request, mode, &key, region, now_ms)?;
    // Browsers would resolve these segments. The gateway decodes a path before it verifies the signature.
    if share.key.split('/').any(is_dot_segment) {
        path = format!("/{}/{}", share.bucket, encoded(&share.key));
    }
    let object = format!("{}/{}{version}", share.bucket, share.key);
    caller.changed(
        &key.owner,
        "CreateShareLink",
        &object,
        &format!("{} s, signed by {}", share.expires_s, key.id),
    );
    Ok(ShareLink {
        url: format!(
            "{scheme}://{host}{path}?{}",
            request.uri().query().unwrap_or_default()
        ),
        expires_ms: expiry_of(&key).min((now_ms / 1_000 + share.expires_s) * 1_000),
        signed_by: key.id.clone(),
    })
}

impl ShareRequest {
    fn validate(&self) -> Result<(), ApiError> {
        let mut names = std::iter::once(&self.key).chain(&self.version_id);
        if !(1..=LIFETIME_MAX_S).contains(&self.expires_s) {
            Err(ApiError::invalid("a link lasts from 1 second to 7 days"))
        } else if !names.all(|name| (1..=NAME_BYTES_MAX).contains(&name.len())) {
            Err(ApiError::invalid(format!(
                "a key or version id has 1 to {NAME_BYTES_MAX} bytes"
            )))
        } else if is_dot_segment(&self.key) {
            Err(ApiError::invalid(
                "no browser can open a link to the key . or ..: copy the object to another key",
            ))
        } else {
            Ok(())
        }
    }
}

fn is_dot_segment(segment: &str) -> bool {
    matches!(segment, "." | "..")
}

/// The scheme, and the `Host` header that a browser would send; `None` unless the URL is an HTTP origin.
pub fn parse_endpoint(url: &str) -> Option<(&'static str, String)> {
    let uri: Uri = url.trim().to_ascii_lowercase().parse().ok()?;
    let (scheme, default_port) = [("http", ":80"), ("https", ":443")]
        .into_iter()
        .find(|(scheme, _)| uri.scheme_str() == Some(scheme))?;
    let authority = uri.authority()?;
    let host = authority.as_str();
    let is_host =
        !authority.host().is_empty() && (authority.host() == host || authority.port().is_some());
    let is_origin = is_host && uri.path() == "/" && !url.contains(['@', '?', '#']);
    is_origin.then(|| {
        (
            scheme,
            host.strip_suffix(default_port).unwrap_or(host).to_owned(),
        )
    })
}

/// Signs for the admin token, which the S3 port does not know.
async fn oldest_admin_key(state: &AdminState, account: &str) -> Result<Arc<AccessKey>, ApiError> {
    let all = state.catalog.list_keys().await?.into_iter();
    let oldest = all
        .filter(|key| key.owner == account && keys::is_unrestricted(key))
        .min_by_key(|key| key.created_ms);
    // A listed key's secret is still sealed.
    let usable = match oldest {
        Some(listed) => state.catalog.access_key(&listed.id).await?,
        None => None,
    };
    usable.ok_or_else(|| {
        ApiError::invalid(format!(
            "the account {account:?} has no admin key to sign the link: sign in as one of its users"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_signed_as_browsers_send_it() {
        assert_eq!(
            parse_endpoint(" HTTPS://S3.Example.com:443/"),
            Some(("https", "s3.example.com".to_owned()))
        );
        assert_eq!(
            parse_endpoint("http://[::1]:443"),
            Some(("http", "[::1]:443".to_owned()))
        );
        for wrong in [
            "",
            "host:9000",
            "javascript://a",
            "http://a/b",
            "http://a@b:1",
            "http://a?b",
            "http://a:b",
            "http://:1",
        ] {
            assert_eq!(parse_endpoint(wrong), None, "{wrong}");
        }
    }
}
