//! Serves IAM (users and policies) and STS (temporary credentials) on the S3 port.
//!
//! AWS calls these *query APIs*, because a request consists of URL-encoded parameters such as `Action=CreateUser`. This module
//! recognises such a request, checks its signature, and passes it to [`ringfort_access::iam`] or [`ringfort_access::sts`].

use super::audit::RequestLog;
use super::guard::ConnectionState;
use super::request::authenticate;
use crate::exchange::{RequestBody, Response, ResponseBody};
use crate::state::Gateway;
use http::Method;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use ringfort_access::dispatch::{action_of, dispatch};
use ringfort_access::query_api::{
    self, FORM_BYTES_MAX, QueryError, QueryParameters, QueryRequest, Reply,
};
use ringfort_s3::route::bucket_of;
use ringfort_s3::sigv4::{self, Service};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// The value of the `Version` parameter in every IAM request.
const IAM_VERSION: &str = "2010-05-08";

/// Returns the service (IAM or STS) that a request is for, or `None` for S3. Such a request is a `POST /` or `GET /` signed for
/// that service. An unsigned form goes to STS, because IAM accepts only signed requests.
pub(super) fn service_of(parts: &Parts, base_domains: &[String]) -> Option<Service> {
    if !matches!(parts.method, Method::POST | Method::GET) || parts.uri.path() != "/" {
        return None;
    }
    if parts.headers.contains_key(AUTHORIZATION) {
        return sigv4::other_service(parts);
    }
    let kind = parts
        .headers
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok());
    let is_form = parts.method == Method::POST
        && kind.is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded"));
    let has_bucket = bucket_of(parts, base_domains).map_or(true, |bucket| bucket.is_some());
    let query = parts.uri.query().unwrap_or_default();
    let has = |prefix| query.split('&').any(|piece| piece.starts_with(prefix));
    let is_in_url = has("Action=") && !has("X-Amz-Credential=") && !has("AWSAccessKeyId=");
    ((is_in_url || is_form && query.is_empty()) && !has_bucket).then_some(Service::Sts)
}

/// Answers a request to IAM or STS.
pub(super) async fn answer(
    gateway: &Arc<Gateway>,
    connection: &ConnectionState,
    service: Service,
    parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Response {
    audit.operation = match service {
        Service::Sts => "STS",
        _ => "IAM",
    };
    let response = match run(gateway, connection, service, parts, incoming, audit).await {
        Ok((action, reply)) => query_api::answer(service, action, &reply, &audit.request_id),
        Err(error) => {
            audit.record_error(error.status, error.code, &error.message);
            query_api::refusal(service, &error, &audit.request_id)
        }
    };
    response.map(|document| ResponseBody::Full(document.into()))
}

async fn run(
    gateway: &Arc<Gateway>,
    connection: &ConnectionState,
    service: Service,
    parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Result<(&'static str, Reply), QueryError> {
    let place = gateway.admit_unverified()?;
    let body = incoming.whole(FORM_BYTES_MAX).await?;
    drop(place);

    let key = match parts.headers.contains_key(AUTHORIZATION) {
        false => None,
        true => {
            let auth = sigv4::parse_for(service, &parts, Sha256::digest(&body).into())?;
            let (_, key) = authenticate(gateway, None, &auth, &parts, audit).await?;
            connection.mark_authenticated();
            gateway.rate_limits().enter_query(&key)?;
            Some(key)
        }
    };

    // Parse the parameters of the URL and the body as one list, so that a parameter that appears in both counts as a duplicate.
    let in_url = parts.uri.query().unwrap_or_default().as_bytes();
    let form = QueryParameters::parse(&[in_url, b"&", &body[..]].concat())?;
    if key.is_none() && form.get("Version") == Some(IAM_VERSION) {
        let why = "Request is missing a signature";
        return Err(QueryError::new(403, "MissingAuthenticationToken", why));
    }
    let action = action_of(service, &form);
    let action = action.ok_or_else(|| QueryError::no_such_action(&form))?;
    audit.operation = action;

    let call = QueryRequest {
        service: Arc::clone(gateway.identities()),
        form,
        key,
        headers: parts.headers,
        origin: audit.origin,
        request_id: audit.request_id.clone(),
    };
    // Box this future because it is large: it contains the futures of all IAM and STS actions.
    let reply = Box::pin(dispatch(service, action, &call)).await?;
    Ok((action, reply))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn parameters_in_the_url_go_to_sts_unless_the_request_is_for_s3() {
        for (method, host, uri, is_sts) in [
            ("GET", "s3.test", "/?Version=1&Action=A", true),
            ("POST", "s3.test", "/?Action=A", true),
            ("PUT", "s3.test", "/?Action=A", false),
            ("GET", "s3.test", "/", false),
            ("GET", "s3.test", "/?Action=A&X-Amz-Credential=c", false),
            ("GET", "s3.test", "/photos?Action=A", false),
            ("GET", "photos.s3.test", "/?Action=A", false),
        ] {
            let request = http::Request::builder()
                .method(method)
                .uri(uri)
                .header("host", host);
            let (parts, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(
                service_of(&parts, &["s3.test".to_owned()]).is_some(),
                is_sts,
                "{method} {host}{uri}"
            );
        }
    }
}
