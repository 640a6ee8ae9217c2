//! Websites: serves a bucket's objects as pages, on a separate listener, to anyone who may read them.
//!
//! A visitor sees only what an anonymous GetObject of the same key would return.

use super::audit::RequestLog;
use crate::exchange::{Response, ResponseBody, empty};
use crate::occupancy::RequestSlot;
use crate::ops;
use crate::state::Gateway;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HOST, HeaderValue, LOCATION};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use ringfort_catalog::failure::refusal;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::{REDIRECT, put_header};
use ringfort_s3::host::website_bucket;
use ringfort_s3::names::{BucketName, decode_text, object_key};
use ringfort_s3::operation::Operation;
use ringfort_s3::origin::Origin;
use ringfort_s3::query::Query;
use ringfort_s3::route::RoutedRequest;
use ringfort_s3::sigv4::admit_anonymous;
use ringfort_s3::website::{Redirect, Website, WebsiteAction, WebsiteRequest};
use ringfort_s3::xml::escape;
use std::sync::Arc;

/// How many attempts a visit gets if the website's configuration keeps changing.
const ATTEMPTS_MAX: usize = 4;

/// Conditional and range headers. They are dropped for error pages, which are always sent whole.
const CONDITION_AND_RANGE_HEADERS: [&str; 6] = [
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "range",
];

/// One visitor's request.
struct WebsiteContext<'a> {
    gateway: &'a Arc<Gateway>,
    permit: Arc<RequestSlot>,
    parts: Parts,
    origin: Origin,
    request_id: String,
}

/// Answers a request to a website. Errors are rendered as HTML pages.
pub(super) async fn visit(
    gateway: &Arc<Gateway>,
    permit: Arc<RequestSlot>,
    parts: Parts,
    audit: &mut RequestLog,
) -> Response {
    audit.operation = "Website";
    let is_head = parts.method == Method::HEAD;
    let visitor = WebsiteContext {
        gateway,
        permit,
        parts,
        origin: audit.origin,
        request_id: audit.request_id.clone(),
    };
    let answered = visitor.answer().await;
    answered.unwrap_or_else(|error| page(&error, is_head))
}

impl WebsiteContext<'_> {
    async fn answer(&self) -> Result<Response, S3Error> {
        if ![Method::GET, Method::HEAD].contains(&self.parts.method) {
            return Err(S3Error::new(ErrorCode::MethodNotAllowed).with_header(ALLOW, "GET, HEAD"));
        }

        let text = |name: &str| {
            self.parts
                .headers
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        let host = text(HOST.as_str()).unwrap_or_default();
        let name = website_bucket(host, &self.gateway.config().base_domains)?;
        let path = self.parts.uri.path();
        let key = decode_text(path.strip_prefix('/').unwrap_or(path))?;
        let visit = WebsiteRequest {
            protocol: match self.origin.is_secure {
                true => "https",
                false => "http",
            },
            host,
            key: &key,
            query: self.parts.uri.query().unwrap_or_default(),
        };

        let catalog = self.gateway.catalog();
        // The cached website configuration may be stale. Reading an object refreshes a stale cache, so compare the configuration
        // afterwards, and use the response only if it is unchanged.
        let mut kept = catalog.remembered_bucket(&name);
        for _ in 0..ATTEMPTS_MAX {
            if let Some(website) = kept
                .as_ref()
                .and_then(|bucket| bucket.settings.website.clone())
                && let Some(answer) = self.show(&name, &website, visit).await?
            {
                let now = catalog.remembered_bucket(&name);
                let now = now.and_then(|bucket| bucket.settings.website.clone());
                if now.as_ref() == Some(&website) {
                    return Ok(answer);
                }
            }

            let found = catalog.bucket_for_anyone(&name, true).await;
            let bucket = found
                .map_err(|error| refusal(&error.into()))?
                .ok_or(ErrorCode::NoSuchBucket)?;
            let website = bucket.settings.website.clone();
            let website = website.ok_or(ErrorCode::NoSuchWebsiteConfiguration)?;
            if let WebsiteAction::Redirect(to) = website.begin(visit) {
                return Ok(redirect_to(&to));
            }
            kept = Some(bucket);
        }
        Err(refusal(&S3Error::kept_changing().into()))
    }

    /// Serves the object that the visit leads to, or its error page. Returns `None` if the website's rules redirect the visit
    /// instead.
    async fn show(
        &self,
        bucket: &BucketName,
        website: &Website,
        visit: WebsiteRequest<'_>,
    ) -> Result<Option<Response>, S3Error> {
        let WebsiteAction::Object(key) = website.begin(visit) else {
            return Ok(None);
        };
        let is_head = self.parts.method == Method::HEAD;
        let error = match self.get(bucket, &key, is_head, &self.parts.headers).await {
            Err(error) if (400..500).contains(&error.status()) => error,
            answered => {
                return answered.map(|answer| Some(own_redirect(&answer).unwrap_or(answer)));
            }
        };

        let mut whole = self.parts.headers.clone();
        CONDITION_AND_RANGE_HEADERS
            .iter()
            .for_each(|name| drop(whole.remove(*name)));
        // An object that exists only to redirect is usually empty, so a range request for it fails with 416. Look it up without
        // the range, so that the visitor is still redirected.
        if error.status() == 416
            && let Ok(answer) = self.get(bucket, &key, true, &whole).await
            && let Some(sent) = own_redirect(&answer)
        {
            return Ok(Some(sent));
        }

        if let Some((index, to)) = website.folder(visit)
            && self.get(bucket, &index, true, &whole).await.is_ok()
        {
            return Ok(Some(redirect_to(&to)));
        }
        if let Some(to) = website.instead_of(visit, error.status()) {
            return Ok(Some(redirect_to(&to)));
        }

        let shown = match website.error_key() {
            Some(key) => self.get(bucket, key, is_head, &whole).await.ok(),
            None => None,
        };
        let mut shown = shown.unwrap_or_else(|| page(&error, is_head));
        *shown.status_mut() = status_of(&error);
        Ok(Some(shown))
    }

    /// Runs an anonymous GetObject or HeadObject.
    async fn get(
        &self,
        bucket: &BucketName,
        key: &str,
        is_head: bool,
        headers: &HeaderMap,
    ) -> Result<Response, S3Error> {
        let (operation, method) = match is_head {
            true => (Operation::HeadObject, Method::HEAD),
            false => (Operation::GetObject, Method::GET),
        };
        let mut parts = self.parts.clone();
        parts.method = method;
        parts.headers = headers.clone();
        let routed = RoutedRequest {
            operation,
            bucket: Some(bucket.clone()),
            key: Some(object_key(key.to_owned())?),
            version: None,
            query: Query::default(),
        };
        let sender = ops::Requester {
            verified: admit_anonymous(&parts)?,
            key: None,
            origin: self.origin,
        };

        let permit = Arc::clone(&self.permit);
        let call = ops::RequestContext::new(
            self.gateway,
            parts,
            routed,
            sender,
            &self.request_id,
            permit,
        );
        // Box this future, so that its state does not enlarge the enclosing future.
        Box::pin(ops::read(call)).await
    }
}

fn status_of(error: &S3Error) -> StatusCode {
    StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// The redirect that is set on the object itself, if any.
fn own_redirect(answer: &Response) -> Option<Response> {
    let location = answer.headers().get(REDIRECT)?.clone();
    let mut answer = empty(StatusCode::MOVED_PERMANENTLY);
    answer.headers_mut().insert(LOCATION, location);
    Some(answer)
}

fn redirect_to(to: &Redirect) -> Response {
    let status = StatusCode::from_u16(to.status).unwrap_or(StatusCode::FOUND);
    let mut answer = empty(status);
    put_header(answer.headers_mut(), LOCATION, &to.location);
    answer
}

/// An error as an HTML page.
fn page(error: &S3Error, is_head: bool) -> Response {
    let status = status_of(error);
    let mut html = format!("<!DOCTYPE html>\n<title>{status}</title>\n<h1>{status}</h1>\n<p>");
    escape::push_text(&mut html, error.code.as_str());
    html.push_str(": ");
    escape::push_text(&mut html, &error.message);
    html.push_str("</p>\n");
    let mut answer = empty(status);
    if !is_head {
        *answer.body_mut() = ResponseBody::Full(html.into());
    }
    let headers = answer.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/html; charset=utf-8"),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    for (name, value) in &error.headers {
        put_header(headers, name, value);
    }
    answer
}
