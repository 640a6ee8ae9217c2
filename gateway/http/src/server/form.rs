//! PostObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html>): an upload from an HTML form. The form's
//! fields hold the credentials and the parameters. Once they are read, the request is handled as a PutObject.

use super::audit::RequestLog;
use super::guard::ConnectionState;
use crate::exchange::{RequestBody, Response, ResponseBody};
use crate::occupancy::RequestSlot;
use crate::ops;
use crate::state::Gateway;
use http::header::{CONTENT_TYPE, ETAG, HeaderValue, LOCATION};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use ringfort_access::sts;
use ringfort_minio::extension::check_form;
use ringfort_s3::empty_headers::without_empty_headers;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::form::{
    BEHIND_BYTES_MAX, PostForm, PostPolicy, SuccessAction, boundary, encoded_key, write_posted,
};
use ringfort_s3::headers::put_header;
use ringfort_s3::host::object_address;
use ringfort_s3::operation::Operation;
use ringfort_s3::payload::body_length;
use ringfort_s3::query::Query;
use ringfort_s3::query_headers::with_query_headers;
use ringfort_s3::route::{RoutedRequest, bucket_of};
use ringfort_s3::sigv4::{self, AuthRequest, FileSize, FormAuth, VerifiedRequest};
use ringfort_s3::unsupported::refuse_unsupported_headers;
use std::sync::Arc;

/// Stores the file of a form.
///
/// # Errors
/// S3's errors for a form that is malformed, unsigned, or not allowed by its policy.
pub(super) async fn post_object(
    gateway: &Arc<Gateway>,
    connection: &ConnectionState,
    permit: Arc<RequestSlot>,
    mut parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Result<Response, S3Error> {
    let base_domains = &gateway.config().base_domains;
    let bucket = bucket_of(&parts, base_domains)?.ok_or(ErrorCode::MethodNotAllowed)?;
    let boundary = boundary(&parts.headers)?;
    if !matches!(sigv4::parse(&parts)?, AuthRequest::Anonymous) {
        return Err(S3Error::with_message(
            ErrorCode::InvalidArgument,
            "Only one auth mechanism allowed; a form is signed by its fields",
        ));
    }

    let length = body_length(&parts.headers, false);
    let place = gateway.admit_unverified()?;
    let read = incoming.form(&boundary).await;
    drop(place);
    // Check the form before reporting a missing length. minio-go's fan-out upload sends no length, and its error should name the
    // real problem: that such uploads are not supported.
    if let Ok((form, _)) = &read {
        check_form(form)?;
    }
    let length = length?;
    let (form, incoming) = read?;
    let key = form.key()?;
    audit.key = Some(key.clone());

    let (verified, allowed, access_key) = match FormAuth::read(|name| form.get(name))? {
        // Accept an unsigned form for now. The bucket's policy and ACL decide later whether anonymous uploads are allowed.
        None => (sigv4::admit_anonymous_form(), FileSize::ANY, None),
        Some(auth) => {
            let id = auth.access_key_id();
            let token = auth.session_token();
            let verifier = gateway.verifier_for_region().await?;
            let proves = |secret: &str| verifier.verify_form(&auth, secret).is_ok();
            let found = sts::client_signer(gateway.identities(), (id, token), proves).await;
            let access_key = found.inspect_err(|error| audit.record_expiry(id, error))?;
            let verified = verifier.verify_form(&auth, &access_key.secret);
            audit.record_key(&access_key, verified.is_ok());
            let verified = verified?;
            connection.mark_authenticated();
            let now_ms = gateway.coordinator().environment().now_ms();
            let policy = PostPolicy::read(auth.policy())?;
            let allowed = policy.check(&form, bucket.as_str(), now_ms)?;
            (verified, allowed, Some(access_key))
        }
    };
    let verified = with_size(verified, allowed, length, incoming.received())?;

    let query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let sent = with_query_headers(&parts.headers, &query)?;
    let headers = form.headers(sent.as_ref().unwrap_or(&parts.headers))?;
    let headers = without_empty_headers(&headers).unwrap_or(headers);
    refuse_unsupported_headers(Operation::PutObject, &headers)?;
    let path = encoded_key(key.as_str());
    let address = object_address(
        audit.origin.is_secure,
        &parts.headers,
        base_domains,
        &bucket,
        &path,
    );
    parts.headers = headers;

    let routed = RoutedRequest {
        operation: Operation::PutObject,
        bucket: Some(bucket.clone()),
        key: Some(key.clone()),
        version: None,
        query: Query::default(),
    };
    let sender = ops::Requester {
        verified,
        key: access_key,
        origin: audit.origin,
    };
    let call = ops::RequestContext::new(gateway, parts, routed, sender, &audit.request_id, permit);
    audit.record_parameters(&call.parameters);

    // Box this future, so that its state does not enlarge the enclosing future.
    let stored = Box::pin(ops::authorize_and_run(Box::new(call), incoming)).await?;
    Ok(form_response(
        &form,
        &address,
        bucket.as_str(),
        key.as_str(),
        stored,
    ))
}

/// Sets the allowed size of a form's file, from the range in the form's policy (`allowed`) and the length of the request body. A
/// file that is certain to be too large is refused unread.
fn with_size(
    verified: VerifiedRequest,
    allowed: FileSize,
    length: u64,
    received: u64,
) -> Result<VerifiedRequest, S3Error> {
    let most = allowed.most.min(ringfort_objects::limits::PUT_BYTES_MAX);
    let to_come = length.saturating_sub(received);
    let at_least = to_come.saturating_sub(BEHIND_BYTES_MAX as u64);
    if at_least > most {
        return Err(S3Error::new(ErrorCode::EntityTooLarge)
            .with_extra("ProposedSize", at_least.to_string())
            .with_extra("MaxSizeAllowed", most.to_string()));
    }
    Ok(verified.with_file_size(FileSize {
        least: allowed.least,
        most: most.min(length),
    }))
}

/// Builds the response to a successful form upload, as the form's fields request it.
fn form_response(
    form: &PostForm,
    address: &str,
    bucket: &str,
    key: &str,
    mut stored: Response,
) -> Response {
    let text = |headers: &HeaderMap| {
        Some(
            headers
                .get(ETAG)?
                .to_str()
                .ok()?
                .trim_matches('"')
                .to_owned(),
        )
    };
    let etag = text(stored.headers()).unwrap_or_default();

    let (status, location) = match form.success(bucket, key, &etag) {
        SuccessAction::Redirect(to) => (StatusCode::SEE_OTHER, to),
        SuccessAction::Empty(200) => (StatusCode::OK, address.to_owned()),
        SuccessAction::Empty(_) => (StatusCode::NO_CONTENT, address.to_owned()),
        SuccessAction::Document => {
            let document = write_posted(address, bucket, key, &etag);
            *stored.body_mut() = ResponseBody::Full(document.into());
            let xml = HeaderValue::from_static("application/xml");
            stored.headers_mut().insert(CONTENT_TYPE, xml);
            (StatusCode::CREATED, address.to_owned())
        }
    };

    *stored.status_mut() = status;
    put_header(stored.headers_mut(), LOCATION, &location);
    stored
}
