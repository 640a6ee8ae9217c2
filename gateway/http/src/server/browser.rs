//! Requests that web pages make through a browser: preflights are answered, and each answer says whether the page may read it.

use crate::exchange::{Response, empty};
use crate::state::Gateway;
use http::header::HOST;
use http::request::Parts;
use http::{Method, StatusCode};
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::refusal;
use ringfort_s3::cors::{CorsRequest, put_vary};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::host::website_bucket;
use ringfort_s3::names::BucketName;
use ringfort_s3::route::bucket_of;

/// Answers a CORS preflight request. Browsers send it without credentials.
///
/// # Errors
/// `AccessForbidden` if none of the bucket's rules allows it.
pub(super) async fn preflight(gateway: &Gateway, parts: &Parts) -> Result<Response, S3Error> {
    let asked = CorsRequest::of_preflight(&parts.headers)?;
    let refused = |why| S3Error::with_message(ErrorCode::AccessForbidden, why);
    let not_enabled = || refused("CORSResponse: CORS is not enabled for this bucket.");
    let name = named_bucket(parts, gateway)?.ok_or_else(not_enabled)?;
    // A preflight asks no storage node, so nothing would confirm the cached bucket.
    let found = gateway.catalog().bucket_for_anyone(&name, true).await;
    let bucket = found
        .map_err(|error| refusal(&error.into()))?
        .ok_or_else(|| refused("CORSResponse: Bucket not found"))?;
    let cors = bucket.settings.cors.as_ref().ok_or_else(not_enabled)?;
    let mut answer = empty(StatusCode::OK);
    cors.allow(&asked, answer.headers_mut())?;
    Ok(answer)
}

/// The bucket that a request addresses, whatever it asks for.
pub(super) fn named_bucket(
    parts: &Parts,
    gateway: &Gateway,
) -> Result<Option<BucketName>, S3Error> {
    let config = gateway.config();
    if !config.is_website {
        return bucket_of(parts, &config.base_domains);
    }
    let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok());
    website_bucket(host.unwrap_or_default(), &config.base_domains).map(Some)
}

/// A request whose answer may reach a web page or a cache.
pub(super) struct CorsContext {
    bucket: BucketName,
    /// `None`: it is not a cross-origin request.
    asked: Option<CorsRequest>,
}

impl CorsContext {
    /// `None` if the answer needs no CORS headers.
    pub(super) fn of(parts: &Parts, gateway: &Gateway) -> Option<Self> {
        let asked = CorsRequest::of(&parts.method, &parts.headers);
        let may_be_kept = [Method::GET, Method::HEAD].contains(&parts.method);
        if parts.method == Method::OPTIONS || asked.is_none() && !may_be_kept {
            return None;
        }
        let bucket = named_bucket(parts, gateway).ok().flatten()?;
        Some(Self { bucket, asked })
    }

    /// Adds the headers that the bucket's CORS rules call for, to errors too.
    pub(super) async fn add_cors_headers(self, gateway: &Gateway, answer: &mut Response) {
        let catalog = gateway.catalog();
        let status = answer.status();
        let found = match (&self.asked, status.as_u16()) {
            (None, _) | (_, 500..) => Ok(catalog.remembered_bucket(&self.bucket)),
            // The request may have been refused before the bucket was checked, so the cached bucket may be stale.
            (_, 400 | 403) => catalog.bucket_for_anyone(&self.bucket, true).await,
            _ => catalog.bucket_for_anyone(&self.bucket, false).await,
        };
        let bucket = match found {
            Ok(bucket) => bucket,
            Err(CatalogError::Busy) => None,
            Err(error) => {
                tracing::warn!(bucket = %self.bucket, %error, "cannot read the CORS rules; answering without CORS headers");
                None
            }
        };
        let Some(cors) = bucket
            .as_ref()
            .and_then(|bucket| bucket.settings.cors.as_ref())
        else {
            return;
        };
        match &self.asked {
            Some(asked) => cors.tell(asked, answer.headers_mut()),
            None => put_vary(answer.headers_mut()),
        }
    }
}

/// Browsers send the console's cookies to every port of its host. A signature error quotes the signed headers, so a script in an
/// object could read the session from it.
pub(super) fn drop_console_cookies(headers: &mut http::HeaderMap) {
    let has_one = headers.get_all(http::header::COOKIE).iter().any(|line| {
        let line = String::from_utf8_lossy(line.as_bytes());
        line.contains("ringfort-session-") || line.contains("ringfort-oidc-")
    });
    if has_one {
        headers.remove(http::header::COOKIE);
    }
}
