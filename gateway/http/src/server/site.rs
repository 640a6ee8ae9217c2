//! The route by which the paired site (the other cluster of a failover pair) sends its identities and settings. Only that site's
//! access key may use it.

use super::audit::RequestLog;
use super::guard::ConnectionState;
use super::request::authenticate;
use crate::exchange::{RequestBody, Response, ResponseBody};
use crate::state::Gateway;
use http::Method;
use http::request::Parts;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::sigv4::{self, AuthRequest};
use ringfort_site::{MESSAGE_BYTES_MAX, PATH, SiteError};
use ringfort_wire::task::boxed;

/// Whether a request is a call from the other cluster of a failover pair. Such a call cannot be confused with an S3 request,
/// because every S3 POST to a key has a query.
pub(super) fn is_site_call(parts: &Parts) -> bool {
    parts.method == Method::POST && parts.uri.path() == PATH && parts.uri.query().is_none()
}

#[boxed]
pub(super) async fn answer(
    gateway: &Gateway,
    connection: &ConnectionState,
    parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Result<Response, S3Error> {
    audit.operation = "FollowSite";
    let key = match sigv4::parse(&parts)? {
        AuthRequest::Anonymous => None,
        auth => Some(authenticate(gateway, None, &auth, &parts, audit).await?.1),
    };
    if !key.is_some_and(|it| it.is_of_peer_site()) {
        return Err(ErrorCode::AccessDenied.into());
    }
    connection.mark_authenticated();

    // The payload needs no signature, because the message itself is encrypted and authenticated.
    let body = incoming.whole(MESSAGE_BYTES_MAX).await?;
    let answer = gateway
        .sites()
        .receive(&parts.headers, &body)
        .await
        .map_err(|error| {
            let code = match error {
                SiteError::Invalid(_) => ErrorCode::AccessDenied,
                _ => ErrorCode::ServiceUnavailable,
            };
            S3Error::with_message(code, error.to_string())
        })?;
    Ok(Response::new(ResponseBody::Full(answer.into())))
}
