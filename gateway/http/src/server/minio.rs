//! Recognises calls of MinIO's admin API, checks their signature, and passes them to [`ringfort_minio::admin`].

use super::audit::RequestLog;
use super::guard::ConnectionState;
use super::request::authenticate;
use crate::exchange::{RequestBody, Response, ResponseBody};
use crate::state::Gateway;
use http::StatusCode;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, USER_AGENT};
use http::request::Parts;
use hyper::ext::ReasonPhrase;
use ringfort_minio::admin::{AdminError, AdminRequest, BODY_BYTES_MAX, Reply, Route};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::sigv4::{self, Service};
use ringfort_wire::task::boxed;
use sha2::{Digest as _, Sha256};

/// Routes a request to MinIO's admin API, with an error for an unsupported call. Returns `None` for S3 requests, even to a bucket
/// named `minio`.
pub(super) fn admin_route(parts: &Parts) -> Option<Result<&'static Route, AdminError>> {
    let path = parts.uri.path().strip_prefix("/minio/")?;
    let has = |name, part: &str| {
        let value = parts.headers.get(name).and_then(|it| it.to_str().ok());
        value.is_some_and(|it| it.contains(part))
    };
    // Scrapers and `mc admin prometheus` send a bearer token, which no S3 client does.
    if (path.starts_with("v2/metrics") || path.starts_with("metrics/v3"))
        && has(AUTHORIZATION, "Bearer ")
    {
        return Some(Route::find(&parts.method, path));
    }
    if !path.starts_with("admin/v") && !path.starts_with("kms/v") {
        return None;
    }
    let route = Route::find(&parts.method, path);
    // These paths could also be object keys in a bucket named `minio`, so check who is calling. Admin clients normally sign with
    // an empty region, which no S3 client may do. MinIO's Python admin client can be given a region, and shares its user agent
    // with the Python S3 client. So that user agent counts only if the path is a known admin route.
    //
    // Do not use `Dialect::of` here, because it also matches MinIO's other S3 clients.
    let is_admin = has(AUTHORIZATION, "//s3/aws4_request")
        || has(USER_AGENT, "madmin-go/")
        || has(USER_AGENT, "minio-py/") && route.is_ok();
    is_admin.then_some(route)
}

/// Answers a request to MinIO's admin API.
#[boxed]
pub(super) async fn answer(
    gateway: &Gateway,
    connection: &ConnectionState,
    route: Result<&'static Route, AdminError>,
    parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Response {
    // Put the message into the status line too. For traces, metrics and exports, MinIO's Go client discards the body of an error.
    let hint = route.as_ref().err().map(|error| error.message.as_bytes());
    let hint = hint.and_then(|it| ReasonPhrase::try_from(it).ok());
    let replied = match route {
        Ok(route) => run(gateway, connection, route, parts, incoming, audit).await,
        // `mc admin trace` prints no error messages. So send the message as the only entry of a trace. `mc` prints it, and then
        // fails because the trace has ended.
        Err(error) if parts.uri.path().ends_with("/trace") => {
            let entry = serde_json::json!({ "type": 4, "funcname": error.message, "http": {} });
            let body = entry.to_string().into_bytes();
            Ok(Reply { status: 200, body })
        }
        Err(error) => Err(error),
    };

    let Reply { status, body } = replied.unwrap_or_else(|error| {
        audit.record_error(error.status, error.code, &error.message);
        error.reply(&audit.request_id)
    });

    let mut answer = Response::new(ResponseBody::Full(body.into()));
    *answer.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(hint) = hint {
        answer.extensions_mut().insert(hint);
    }
    answer
}

async fn run(
    gateway: &Gateway,
    connection: &ConnectionState,
    route: &'static Route,
    parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Result<Reply, AdminError> {
    audit.operation = route.operation;
    if !parts.headers.contains_key(AUTHORIZATION) {
        return Err(S3Error::new(ErrorCode::AccessDenied).into());
    }

    let place = gateway.admit_unverified()?;
    let body = incoming.whole(BODY_BYTES_MAX).await?;
    drop(place);
    let auth = sigv4::parse_for(Service::MinioAdmin, &parts, Sha256::digest(&body).into())?;
    // Require Signature Version 4, because Version 2 would sign neither the query nor the body.
    if !matches!(auth, sigv4::AuthRequest::Header(_)) {
        let why = "MinIO's admin API needs Signature Version 4";
        return Err(S3Error::with_message(ErrorCode::AccessDenied, why).into());
    }
    let (_, key) = authenticate(gateway, None, &auth, &parts, audit).await?;
    connection.mark_authenticated();
    gateway.rate_limits().enter_query(&key)?;

    let request = AdminRequest {
        key,
        query: parts.uri.query().unwrap_or_default().to_owned(),
        body,
        headers: parts.headers,
        origin: audit.origin,
        request_id: audit.request_id.clone(),
    };
    gateway.minio_admin.run(route, request).await
}
