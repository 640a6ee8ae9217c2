//! Requests that web pages make through a browser: preflights are answered, and each answer says whether the page may read it.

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
        // A preflight asks no storage node, so nothing would confirm the cached bucket.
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

/// The bucket whose CORS rules apply to a name. A snapshot has those of its bucket.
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

/// Whether the gateway's own setting admits the page. It counts only where no bucket's rules do.
fn is_allowed_by_default(gateway: &Gateway, asked: &CorsRequest) -> bool {
    let mut patterns = gateway.config().cors_origins.iter();
    patterns.any(|pattern| matches_wildcards(pattern, asked.origin()))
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
    /// What a cross-origin request names, even if it is refused before routing.
    bucket: Option<BucketName>,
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
        let named = |_| named_bucket(parts, gateway).ok()?;
        let bucket = asked.as_ref().and_then(named);
        Some(Self { bucket, asked })
    }

    /// Adds the headers that the bucket's CORS rules call for, or else the gateway's; to errors too.
    pub(super) async fn finish(self, gateway: &Gateway, log: &RequestLog, answer: &mut Response) {
        let catalog = gateway.catalog();
        let name = self.bucket.as_ref().or(log.bucket.as_ref());
        let found = match (name, &self.asked, answer.status().as_u16()) {
            (None, _, _) => Ok(None),
            (Some(name), None, ..400) => match catalog.remembered_behind(name) {
                // A change to the bucket has just dropped it. Without `Vary`, a cache would give this answer to web pages too.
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
