//! CORS: answers preflight requests, and adds the headers that tell a browser whether a page may read a response.

use super::audit::RequestLog;
use crate::exchange::{Response, empty};
use crate::state::Gateway;
use http::header::HOST;
use http::request::Parts;
use http::{Method, StatusCode};
use ringfort_catalog::failure::refusal;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_policy::matches_wildcards;
use ringfort_s3::cors::{CorsRequest, put_vary};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::host::website_bucket;
use ringfort_s3::names::BucketName;
use ringfort_s3::route::bucket_of;
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// Answers a CORS preflight request. Browsers send it without credentials.
///
/// # Errors
/// `AccessForbidden` if no rule allows it.
pub(super) async fn preflight(gateway: &Gateway, parts: &Parts) -> Result<Response, S3Error> {
    let asked = CorsRequest::of_preflight(&parts.headers)?;
    let refused = |why| S3Error::with_message(ErrorCode::AccessForbidden, why);
    let name = named_bucket(parts, gateway)?;
    let bucket = match &name {
        // Bypass the cache. A preflight contacts no storage node, so nothing else would notice a stale bucket.
        Some(name) => bucket_with_rules(gateway, name, true).await,
        None => Ok(None),
    };
    let bucket = bucket.map_err(|error| refusal(&error.into()))?;

    let mut answer = empty(StatusCode::OK);
    let headers = answer.headers_mut();
    match bucket.as_ref().and_then(|it| it.settings.cors.as_ref()) {
        Some(cors) => cors.allow(&asked, headers)?,
        None if is_allowed_by_default(gateway, &asked) => {
            asked.own_rules(headers).allow(&asked, headers)?;
        }
        None if name.is_some() && bucket.is_none() => {
            return Err(refused("CORSResponse: Bucket not found"));
        }
        None => {
            return Err(refused(
                "CORSResponse: CORS is not enabled for this bucket.",
            ));
        }
    }
    Ok(answer)
}

/// Looks up the bucket whose CORS rules apply to `name`. If `name` addresses a snapshot, that is the bucket of which the snapshot
/// was taken.
#[boxed]
async fn bucket_with_rules(
    gateway: &Gateway,
    name: &BucketName,
    is_fresh: bool,
) -> Result<Option<Arc<Bucket>>, CatalogError> {
    let catalog = gateway.catalog();
    match catalog.real_name(name).await? {
        Some(real) => catalog.bucket_for_anyone(&real, is_fresh).await,
        None => Ok(None),
    }
}

/// Whether the gateway's `cors_origins` setting allows the request's origin. It applies only if the bucket has no CORS rules.
fn is_allowed_by_default(gateway: &Gateway, asked: &CorsRequest) -> bool {
    let mut patterns = gateway.config().cors_origins.iter();
    patterns.any(|pattern| matches_wildcards(pattern, asked.origin()))
}

/// Returns the name of the bucket that a request addresses, without routing the request.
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

/// The parts of a request that are needed to add CORS headers to its response.
pub(super) struct CorsContext {
    /// The bucket that a cross-origin request names. It is known even if the request is refused before routing.
    bucket: Option<BucketName>,
    /// The CORS details of the request, or `None` if it is not cross-origin.
    asked: Option<CorsRequest>,
}

impl CorsContext {
    /// Captures the CORS details of a request. Returns `None` if its response needs no CORS headers.
    pub(super) fn of(parts: &Parts, gateway: &Gateway) -> Option<Self> {
        let asked = CorsRequest::of(&parts.method, &parts.headers);
        let may_be_kept = [Method::GET, Method::HEAD].contains(&parts.method);
        if parts.method == Method::OPTIONS || asked.is_none() && !may_be_kept {
            return None;
        }
        let named = |_| named_bucket(parts, gateway).ok()?;
        let bucket = asked.as_ref().and_then(named);
        Some(Self { bucket, asked })
    }

    /// Adds CORS headers to a response or an error, according to the bucket's rules or else the gateway's setting.
    pub(super) async fn finish(self, gateway: &Gateway, log: &RequestLog, answer: &mut Response) {
        let catalog = gateway.catalog();
        let name = self.bucket.as_ref().or(log.bucket.as_ref());
        let found = match (name, &self.asked, answer.status().as_u16()) {
            (None, _, _) => Ok(None),
            (Some(name), None, ..400) => match catalog.remembered_behind(name) {
                // The bucket is not cached, so load it. Although this request is not cross-origin, its response needs `Vary` if
                // the bucket has CORS rules. Otherwise an HTTP cache would reuse the response, which has no CORS headers, for
                // cross-origin requests.
                None => bucket_with_rules(gateway, name, false).await,
                cached => Ok(cached),
            },
            (Some(name), None, _) | (Some(name), _, 500..) => Ok(catalog.remembered_behind(name)),
            // The request may have been refused before the bucket was checked, so the cached bucket may be stale.
            (Some(name), _, 400 | 403) => bucket_with_rules(gateway, name, true).await,
            (Some(name), _, _) => bucket_with_rules(gateway, name, false).await,
        };

        let bucket = match found {
            Ok(bucket) => bucket,
            Err(CatalogError::Busy) => return,
            Err(error) => {
                let bucket = name.map(BucketName::as_str);
                tracing::warn!(bucket, %error, "cannot read the CORS rules; answering without CORS headers");
                return;
            }
        };

        let cors = bucket.as_ref().and_then(|it| it.settings.cors.as_ref());
        let headers = answer.headers_mut();
        match (cors, &self.asked) {
            (Some(cors), Some(asked)) => cors.tell(asked, headers),
            (None, Some(asked)) if is_allowed_by_default(gateway, asked) => {
                asked.own_rules(headers).tell(asked, headers);
            }
            (None, _) if gateway.config().cors_origins.is_empty() => {}
            _ => put_vary(headers),
        }
    }
}
