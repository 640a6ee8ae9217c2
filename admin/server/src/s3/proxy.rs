//! Signs a request with the caller's key and streams it through the process's gateway. Policies, quotas, rate limits and the audit
//! log therefore treat it like any other.

use super::signer::{Mode, object_path, sign_request};
use crate::caller::{Caller, DEFAULT_ACCOUNT, token_key};
use crate::error::ApiError;
use crate::{AdminState, bucket_lookup};
use axum::body::{Body, Bytes};
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, HeaderValue, Method, Request};
use axum::response::Response;
use futures_util::StreamExt as _;
use hyper::body::{Frame, SizeHint};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use ringfort_catalog::AccessKey;
use ringfort_s3::operation::Operation;
use ringfort_s3::origin::is_from_proxy;
use ringfort_s3::percent::encoded;
use ringfort_s3::route::route;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Prefixes of the headers that reach the gateway. `Origin` does not: a bucket's CORS rules must not open the admin port.
const REQUEST_HEADERS: &[&str] = &[
    "x-amz-",
    "content-",
    "if-",
    "range",
    "cache-control",
    "expires",
    "user-agent",
    "referer",
    "x-ringfort-if-generation",
    "x-ringfort-replaces",
];
/// The signer sets these.
const SIGNATURE_HEADERS: &[&str] = &["x-amz-date", "x-amz-content-sha256", "x-amz-security-token"];
/// Prefixes of the headers that reach the caller.
const RESPONSE_HEADERS: &[&str] = &[
    "x-amz",
    "content-",
    "etag",
    "expires",
    "last-modified",
    "accept-ranges",
    "retry-after",
    "x-ringfort-tier",
];
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// S3's ListBuckets.
#[utoipa::path(get, path = "/admin/v1/s3",
    params(("x-account" = Option<String>, Query, description = "The account in which the admin token acts.")),
    responses((status = 200, body = String, content_type = "application/xml")))]
pub(crate) async fn list_buckets(
    State(state): State<AdminState>,
    caller: Caller,
    query: RawQuery,
) -> Result<Response, ApiError> {
    forward(&state, &caller, None, query, Mode::S3, Body::empty()).await
}

/// Any S3 request to a bucket or an object, with S3's parameters, headers, bodies and errors.
#[utoipa::path(method(get, head, put, post, delete), path = "/admin/v1/s3/{bucket}",
    params(
        ("x-key" = Option<String>, Query, description = "The object's key. Browsers and proxies would normalise it in a path."),
        ("x-account" = Option<String>, Query, description = "The account in which the admin token acts.")),
    responses((status = 200, description = "S3's response.")))]
pub(crate) async fn bucket(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    query: RawQuery,
    body: Body,
) -> Result<Response, ApiError> {
    forward(
        &state,
        &caller,
        Some(&name),
        query,
        Mode::S3,
        Body::new(DrainOnDrop(body)),
    )
    .await
}

/// Any IAM request, with IAM's form, XML and errors.
#[utoipa::path(post, path = "/admin/v1/iam",
    params(("x-account" = Option<String>, Query, description = "The account in which the admin token acts.")),
    request_body(content = String, content_type = "application/x-www-form-urlencoded"),
    responses((status = 200, body = String, content_type = "text/xml")))]
pub(crate) async fn iam(
    State(state): State<AdminState>,
    caller: Caller,
    query: RawQuery,
    limit: RouteLimit,
    form: BufferedBody,
) -> Result<Response, ApiError> {
    let form = form.map_err(|rejection| {
        ApiError::bad_body(rejection.status(), rejection.body_text(), Some(limit.0))
    })?;
    forward(
        &state,
        &caller,
        None,
        query,
        Mode::Iam(&form),
        form.clone().into(),
    )
    .await
}

type RouteLimit = axum::Extension<crate::error::BodyLimit>;
type BufferedBody = Result<Bytes, BytesRejection>;

async fn forward(
    state: &AdminState,
    caller: &Caller,
    bucket: Option<&str>,
    RawQuery(query): RawQuery,
    mode: Mode<'_>,
    body: Body,
) -> Result<Response, ApiError> {
    let proxied = ProxiedRequest::parse(bucket, &query.unwrap_or_default())?;
    let client = &caller.client;
    // When the request creates a bucket, the owner of an existing bucket of that name must not decide which account acts.
    let existing = bucket.filter(|_| !proxied.creates_bucket(&client.method));
    let key = acting_key(state, caller, proxied.account.as_deref(), existing).await?;
    let mut request = Request::builder()
        .method(&client.method)
        .uri(proxied.uri)
        .body(body)
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let headers = request.headers_mut();
    *headers = select(&client.headers, REQUEST_HEADERS);
    // The gateway gets the same peer and the same forwarding headers, so it finds the same origin.
    for (name, value) in client.headers.iter() {
        if is_from_proxy(name.as_str()) {
            headers.append(name, value.clone());
        }
    }
    for name in SIGNATURE_HEADERS {
        headers.remove(*name);
    }
    // With an IP address as the host, the gateway never takes the host for the name of a bucket.
    headers.insert(HOST, HeaderValue::from_static("127.0.0.1"));
    sign_request(
        &mut request,
        mode,
        &key,
        state.catalog.region(),
        state.now_ms(),
    )?;

    let broken =
        |error: hyper::Error| ApiError::outcome_unknown(format!("the request broke off: {error}"));
    let stream = TokioIo::new((state.s3.connect)(client.peer, key));
    // Every piece of an object's metadata is a header.
    let handshake = hyper::client::conn::http1::Builder::new()
        .max_headers(1024)
        .handshake(stream);
    let (mut sender, connection) = handshake.await.map_err(broken)?;
    // The response or its body reports the connection's errors.
    tokio::spawn(connection);
    let mut response = sender.send_request(request).await.map_err(broken)?;

    let headers = response.headers_mut();
    let stored = headers.remove(CACHE_CONTROL);
    *headers = select(headers, RESPONSE_HEADERS);
    if let Some(stored) = stored {
        headers.insert("x-ringfort-cache-control", stored);
    }
    if client.method == Method::GET && !headers.get_all(CONTENT_TYPE).iter().all(is_inert) {
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        );
    }
    Ok(response.map(Body::new))
}

/// The request as S3 sees it.
struct ProxiedRequest {
    uri: String,
    account: Option<String>,
}

impl ProxiedRequest {
    fn parse(bucket: Option<&str>, query: &str) -> Result<Self, ApiError> {
        let (mut key, mut account, mut others) = (None, None, Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let [name, value] = [name, value].map(|text| Vec::from_iter(percent_decode_str(text)));
            let slot = match &name[..] {
                b"x-key" => &mut key,
                b"x-account" => &mut account,
                _ => {
                    others.push(format!("{}={}", encoded(name), encoded(value)));
                    continue;
                }
            };
            // An empty key would turn a request for an object into one for its bucket.
            if value.is_empty() || slot.replace(value).is_some() {
                return Err(ApiError::invalid("x-key and x-account take one value each"));
            }
        }
        let mut uri = match (bucket, key) {
            (Some(bucket), Some(key)) => object_path(bucket, key),
            (None, Some(_)) => return Err(ApiError::invalid("x-key needs a bucket")),
            (bucket, None) => format!("/{}", encoded(bucket.unwrap_or_default())),
        };
        if !others.is_empty() {
            uri = format!("{uri}?{}", others.join("&"));
        }
        Ok(Self {
            uri,
            account: account.map(|name| String::from_utf8_lossy(&name).into_owned()),
        })
    }

    fn creates_bucket(&self, method: &Method) -> bool {
        let (path, query) = self.uri.split_once('?').unwrap_or((&self.uri, ""));
        let routed = route(method, path, Some(query), &HeaderMap::new(), None, &[]);
        routed.is_ok_and(|it| it.operation == Operation::CreateBucket)
    }
}

/// The caller's key. The admin token acts in the named account, or else in the bucket's.
async fn acting_key(
    state: &AdminState,
    caller: &Caller,
    account: Option<&str>,
    bucket: Option<&str>,
) -> Result<Arc<AccessKey>, ApiError> {
    match (&caller.key, account) {
        (Some(key), Some(account)) if account != key.owner => Err(ApiError::access_denied(
            "only the admin token can act in another account",
        )),
        (Some(key), _) => Ok(Arc::clone(key)),
        (None, Some(account)) => {
            if account != DEFAULT_ACCOUNT && !state.catalog.has_account(account).await? {
                return Err(ApiError::invalid(format!(
                    "there is no account {account:?}: check its name, or create it with `ringfort account create`"
                )));
            }
            Ok(token_key(Some(account)))
        }
        (None, None) => {
            let bucket = bucket_lookup::lookup_addressed(state, bucket.unwrap_or_default()).await?;
            Ok(token_key(
                bucket.as_ref().map(|bucket| bucket.owner.as_str()),
            ))
        }
    }
}

fn select(headers: &HeaderMap, prefixes: &[&str]) -> HeaderMap {
    headers
        .iter()
        .filter(|(name, _)| {
            prefixes
                .iter()
                .any(|prefix| name.as_str().starts_with(prefix))
        })
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// Whether no browser loads this type as a script, a worker or a style sheet. The sandbox only covers documents, and the console
/// trusts its own origin.
fn is_inert(content_type: &HeaderValue) -> bool {
    let text = content_type
        .to_str()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let essence = text.split(';').next().unwrap_or_default().trim();
    // Browsers take the last type of a list.
    !text.contains(',')
        && matches!(
            essence.split_once('/'),
            Some(
                ("image" | "video" | "audio", _)
                    | ("text", "plain")
                    | ("application", "xml" | "json" | "pdf")
            )
        )
}

/// Reads the rest of a refused upload. Otherwise the browser sees a reset connection instead of S3's error.
struct DrainOnDrop(Body);

impl hyper::body::Body for DrainOnDrop {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for DrainOnDrop {
    fn drop(&mut self) {
        let mut rest = std::mem::take(&mut self.0).into_data_stream();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let drain = async move { while let Some(Ok(_)) = rest.next().await {} };
            runtime.spawn(async { tokio::time::timeout(DRAIN_TIMEOUT, drain).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_reaches_s3_unchanged() {
        let uri = |query| {
            ProxiedRequest::parse(Some("b"), query)
                .ok()
                .map(|proxied| proxied.uri)
        };
        assert_eq!(
            uri("x-key=..%2Fa+%23%252F&tagging").as_deref(),
            Some("/b/../a%2B%23%252F?tagging=")
        );
        for wrong in ["x-key", "x-key=", "x-key=a&x-key=b"] {
            assert_eq!(uri(wrong), None);
        }
    }

    #[test]
    fn creating_a_bucket_is_told_from_changing_it() {
        let creates = |method, query| {
            let proxied = ProxiedRequest::parse(Some("bucket"), query);
            proxied.is_ok_and(|it| it.creates_bucket(&method))
        };
        assert!(creates(Method::PUT, "") && creates(Method::PUT, "x-id=CreateBucket"));
        assert!(!creates(Method::PUT, "versioning") && !creates(Method::PUT, "x-key=a"));
        assert!(!creates(Method::GET, ""));
    }

    #[test]
    fn no_object_is_served_as_script_or_style() {
        let is_kept = |text| is_inert(&HeaderValue::from_static(text));
        assert!(is_kept("Image/PNG") && is_kept("text/plain; charset=utf-8"));
        for active in [
            "text/html",
            "text/css",
            "text/javascript",
            "application/wasm",
            "image/png;a=b,text/javascript",
            "",
        ] {
            assert!(!is_kept(active), "{active}");
        }
    }
}
