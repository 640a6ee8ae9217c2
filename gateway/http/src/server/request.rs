//! Identifies, checks, handles, answers and logs one request.
//!
//! A handler always runs to completion: a client that disconnects during a commit must not stop it halfway.

use super::audit::{PeerText, RequestLog};
use super::browser::{self, CorsContext};
use super::connection::DelegatedKey;
use super::form::post_object;
use super::guard::{ActiveRequest, ConnectionState, REFUSAL_HEADER};
use super::header_case::with_aws_case;
use super::health::health;
use super::outgoing::OutgoingBody;
use super::trace::Answering;
use super::{console, minio, query, site, website};
use crate::exchange::{BodyProgress, RequestBody, Response, ResponseBody, catch_panic};
use crate::metrics::{self, InFlight};
use crate::occupancy::RequestSlot;
use crate::ops;
use crate::state::Gateway;
use futures_util::FutureExt as _;
use http::header::{CONNECTION, CONTENT_TYPE, EXPECT, HeaderName, HeaderValue, SERVER};
use http::request::Parts;
use http::{Method, Request, StatusCode, Version};
use http_body::Body as _;
use ringfort_access::sts;
use ringfort_catalog::AccessKey;
use ringfort_s3::control;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::{BUCKET_REGION, check_section_size, put_header};
use ringfort_s3::meaning::ParsedRequest;
use ringfort_s3::operation::Operation;
use ringfort_s3::origin::{Origin, Peer, is_forwarded};
use ringfort_s3::sigv4::{self, AuthRequest, VerifiedRequest};
use ringfort_s3::unsupported::refuse_unsupported_headers;
use ringfort_wire::timeline::Obstacle;
use ringfort_wire::unstoppable::Unstoppable;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::Instant;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// The largest request body that is handled in the connection's own task. A request with a longer body gets a separate task, so
/// that the connection keeps reading while the body is hashed and stored.
const IN_PLACE_BYTES_MAX: u64 = 64 * 1024;

/// Gives a request its id, and runs it to its end even if the client disconnects. Never fails: any error becomes an error document.
pub(super) async fn run_to_completion(
    gateway: Arc<Gateway>,
    connection: Arc<ConnectionState>,
    peer: Peer,
    peer_text: Arc<PeerText>,
    request: Request<hyper::body::Incoming>,
) -> Result<http::Response<OutgoingBody>, Infallible> {
    let random = gateway.coordinator().environment().random_id();
    let origin = Origin::of(peer, request.headers(), &gateway.config().trusted_proxies);
    // Box the log, because it travels with the response, which is moved many times.
    let audit = Box::new(RequestLog {
        request_id: hex::encode_upper(&random[..8]),
        peer: peer_text,
        origin: *origin.as_ref().unwrap_or(&Origin::unverified(peer)),
        method: request.method().clone(),
        path: request.uri().path().to_owned(),
        is_control: control::is_control(request.uri().path(), request.headers()),
        ..RequestLog::default()
    });
    let mark = connection.mark();
    let in_flight = InFlight::request();

    // hyper sends no `100 Continue` for an empty body. botocore then misreads the *next* response on the connection, and hangs.
    // So close the connection after such a request.
    let expects_continue_without_body =
        request.headers().contains_key(EXPECT) && request.body().is_end_stream();

    let length = request.body().size_hint().exact();
    let work = Box::pin(admit_and_log(
        gateway,
        connection,
        request,
        audit,
        origin.err(),
        mark,
        in_flight,
    ));
    let responded = if length.is_some_and(|length| length <= IN_PLACE_BYTES_MAX) {
        let done = AssertUnwindSafe(Unstoppable::new(work))
            .catch_unwind()
            .await;
        done.map_err(|_| "it panicked".to_owned())
    } else {
        tokio::spawn(work).await.map_err(|error| error.to_string())
    };

    let answered = responded.map(|mut response| {
        if expects_continue_without_body {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    });
    Ok(with_aws_case(answered.unwrap_or_else(|error| {
        // Panics in handlers are caught earlier. This is a panic elsewhere, or the runtime is shutting down.
        let request_id = hex::encode_upper(&random[..8]);
        tracing::error!(%request_id, %error, "a request's task ended early");
        metrics::panicked();
        let mut response = http::Response::new(OutgoingBody::default());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })))
}

/// Admits a request and runs its handler, then completes and logs the response.
async fn admit_and_log(
    gateway: Arc<Gateway>,
    connection: Arc<ConnectionState>,
    request: Request<hyper::body::Incoming>,
    mut audit: Box<RequestLog>,
    origin_error: Option<S3Error>,
    mark: ActiveRequest,
    in_flight: InFlight,
) -> http::Response<OutgoingBody> {
    audit.began = Some(Instant::now());
    let (parts, body) = request.into_parts();
    let is_head = parts.method == Method::HEAD;
    let version = parts.version;
    let (incoming, progress) = RequestBody::new(body, gateway.config());
    let cors = CorsContext::of(&parts, &gateway);
    let is_proxied_upload = !progress.is_at_end() && is_forwarded(&parts.headers);
    let expects_continue = is_proxied_upload && parts.headers.contains_key(EXPECT);

    let mut permit = None;
    let handled = if is_refusal(&parts, &connection) {
        audit.operation = "Refused";
        Err(connection.take_refusal())
    } else if let Some((status, body)) = health(&gateway, &parts).await {
        audit.operation = "Health";
        Ok(plain(status, body))
    } else if let Some(error) = origin_error {
        Err(error)
    } else {
        match gateway.occupancy.take() {
            Some(acquired) => {
                let acquired = Arc::new(acquired);
                permit = Some(Arc::clone(&acquired));
                audit.occupant = gateway
                    .occupancy
                    .enter(&audit.request_id, audit.origin.address);
                let request_id = audit.request_id.clone();
                let timeline = audit.timeline.clone();
                let handled = Box::pin(route_and_authenticate(
                    &gateway,
                    &connection,
                    acquired,
                    parts,
                    incoming,
                    &mut audit,
                ));
                catch_panic(&request_id, timeline.scope(handled)).await
            }
            None => {
                drop(incoming);
                audit.timeline.0.lock().obstacle = Some(Obstacle::Busy);
                let cause = gateway.occupancy.describe();
                gateway
                    .outcomes
                    .record_overload(!parts.method.is_safe(), &cause);
                Err(S3Error::slow_down("this gateway has too many requests"))
            }
        }
    };

    // Behind a proxy, read the rest of a refused upload first. Most proxies cut off a client that is still sending when the
    // response arrives, so the client would never see the error.
    let is_sending = !expects_continue || progress.received() > 0;
    if is_proxied_upload && is_sending && handled.is_err() {
        permit = None;
        Box::pin(progress.discard_rest()).await;
    }
    progress.abandon_rest();

    if let Err(error) = &handled {
        audit.record_error(error.status(), error.code.as_str(), &error.message);
    }
    let must_close = audit.operation == "Refused" || gateway.is_draining();
    let mut answer = finish(&gateway, handled, is_head, must_close, &progress, &audit);
    if let Some(cors) = cors {
        cors.finish(&gateway, &audit, &mut answer).await;
    }

    if answer.status() == StatusCode::FORBIDDEN {
        gateway.identities().note_denial(audit.origin);
    }

    let operation = audit.operation();
    if matches!(
        answer.body(),
        ResponseBody::Endless(_) | ResponseBody::Lasting(_)
    ) {
        end_with_connection(&mut answer, version);
    }
    let answering = record_outcome(gateway, audit, progress, &mut answer);
    answer.map(|body| OutgoingBody::new(body, operation, answering, (mark, in_flight, permit)))
}

/// Records a request's metrics and audit line: now, or in the background if its work is still running.
/// Returns a guard if the request's trace should last until the response body has been sent.
fn record_outcome(
    gateway: Arc<Gateway>,
    mut audit: Box<RequestLog>,
    progress: Arc<BodyProgress>,
    answer: &mut Response,
) -> Option<Answering> {
    if let Some(key) = &audit.signer {
        gateway.catalog().note_use(key);
    }
    let status = answer.status().as_u16();
    if let ResponseBody::Lasting(lasting) = answer.body_mut()
        && let Some(outcome) = lasting.take_outcome()
    {
        tokio::spawn(async move {
            let error = outcome.await;
            if let Some(error) = &error {
                audit.record_error(error.status(), error.code.as_str(), &error.message);
            }
            let real_status = error.map_or(status, |error| error.status());
            record_request(&mut audit, status, real_status, &progress);
            audit.trace_end(&gateway);
        });
        return None;
    }

    record_request(&mut audit, status, status, &progress);
    if matches!(answer.body(), ResponseBody::Endless(_)) {
        audit.trace_end(&gateway);
        return None;
    }
    if audit.operation() == "Health" {
        return None;
    }
    Some(Answering {
        log: audit,
        gateway,
        client_wait: None,
    })
}

/// Records a request's metrics and audit line. `status` is what the client was sent. If that was a 200 with an error in its body,
/// `real_status` is the status that the error would normally have. Otherwise the two are equal.
fn record_request(audit: &mut RequestLog, status: u16, real_status: u16, progress: &BodyProgress) {
    let took = audit.took();
    audit.status = real_status;
    audit.received = progress.received();
    audit.bytes = audit.received;
    metrics::request_done(audit.operation(), real_status, took);
    metrics::bytes_received(audit.operation(), progress.received());
    if audit.operation != "Health" {
        audit.write(status, audit.code, progress.received(), took);
    }
}

/// Makes an HTTP/1.0 response of unknown length close its connection. HTTP/1.0 has no chunked encoding, so closing is the only
/// way to mark the end of the body.
pub(super) fn end_with_connection(answer: &mut Response, version: Version) {
    if version == Version::HTTP_10 {
        // Mark the response as HTTP/1.0, or hyper would add its own `Connection: keep-alive`.
        *answer.version_mut() = Version::HTTP_10;
        let close = HeaderValue::from_static("close");
        answer.headers_mut().insert(CONNECTION, close);
    }
}

fn is_refusal(parts: &Parts, connection: &ConnectionState) -> bool {
    parts
        .headers
        .get(REFUSAL_HEADER)
        .is_some_and(|value| value.as_bytes() == connection.token.as_bytes())
}

fn plain(status: StatusCode, body: ResponseBody) -> Response {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    answer.headers_mut().insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    answer
}

/// Routes and authenticates a request, and runs its operation.
async fn route_and_authenticate(
    gateway: &Arc<Gateway>,
    connection: &ConnectionState,
    permit: Arc<RequestSlot>,
    mut parts: Parts,
    incoming: RequestBody,
    audit: &mut RequestLog,
) -> Result<Response, S3Error> {
    check_section_size(&parts.headers)?;
    if parts.method == Method::OPTIONS || gateway.config().is_website {
        audit.bucket = browser::named_bucket(&parts, gateway).ok().flatten();
    }

    // Hand off the requests that are not S3 operations.
    if parts.method == Method::OPTIONS {
        audit.operation = "Preflight";
        return Box::pin(browser::preflight(gateway, &parts)).await;
    }
    if gateway.config().is_website {
        return Ok(Box::pin(website::visit(gateway, permit, parts, audit)).await);
    }
    if let Some(route) = minio::admin_route(&parts) {
        return Ok(minio::answer(gateway, connection, route, parts, incoming, audit).await);
    }
    if site::is_site_call(&parts) {
        return site::answer(gateway, connection, parts, incoming, audit).await;
    }
    if let Some(service) = query::service_of(&parts, &gateway.config().base_domains) {
        // Box this future, because it holds all the state of a query API call.
        let answered = query::answer(gateway, connection, service, parts, incoming, audit);
        return Ok(Box::pin(answered).await);
    }

    // Route the request first, because the audit line and the check of the region need its operation. Routing errors are reported
    // only after the signature has been checked.
    let meaning = ParsedRequest::of(&parts, &gateway.config().base_domains);
    if let Ok(meaning) = &meaning {
        audit.record_route(&meaning.routed);
    } else if !audit.is_control {
        audit.bucket = browser::named_bucket(&parts, gateway).ok().flatten();
    }
    if audit.operation == Operation::PostObject.name() {
        // Box this future, because it holds all the state of an upload.
        let posted = post_object(gateway, connection, permit, parts, incoming, audit);
        return Box::pin(posted).await;
    }

    let (meaning, verified, key) = match sigv4::parse(&parts)? {
        // An anonymous request is validated like any other. The bucket's policy and ACLs decide later whether it is allowed.
        AuthRequest::Anonymous => {
            let meaning = meaning?;
            let verified = sigv4::admit_anonymous(&parts)?;
            if meaning.routed.operation == Operation::ListBuckets
                && console::is_visit(&parts)
                && let Some(address) = gateway.config().console_address
            {
                return console::redirect(address, &parts.headers, audit.origin);
            }
            if meaning.routed.operation.needs_signature() {
                return Err(ErrorCode::AccessDenied.into());
            }
            (Ok(meaning), verified, None)
        }
        auth => {
            let operation = meaning.as_ref().ok().map(|it| it.routed.operation);
            let (verified, key) = authenticate(gateway, operation, &auth, &parts, audit).await?;
            connection.mark_authenticated();
            (meaning, verified, Some(key))
        }
    };

    let ParsedRequest { routed, headers } = meaning?;
    routed.operation.require_supported()?;
    if let Some(headers) = headers {
        parts.headers = headers;
    }
    refuse_unsupported_headers(routed.operation, &parts.headers)?;
    let sender = ops::Requester {
        verified,
        key,
        origin: audit.origin,
    };
    let call = ops::RequestContext::new(gateway, parts, routed, sender, &audit.request_id, permit);
    let call = Box::new(call);
    audit.record_parameters(&call.parameters);

    let dialect = call.dialect;
    let operation = call.routed.operation;
    let progress = Arc::clone(&incoming.progress);
    // Box this future, so that its state does not enlarge the enclosing future.
    let mut work = Box::pin(ops::authorize_and_run(call, incoming));
    let outcome = std::future::poll_fn(|context| {
        audit.bytes = progress.received();
        audit.trace_progress(gateway.coordinator());
        work.poll_unpin(context)
    });
    ops::dialect::translate(dialect, operation, outcome.await)
}

/// Verifies the request's signature, and returns the key that signed it.
///
/// # Errors
/// S3's errors for a wrong signature.
pub(super) async fn authenticate(
    gateway: &Gateway,
    operation: Option<Operation>,
    auth: &AuthRequest,
    parts: &Parts,
    audit: &mut RequestLog,
) -> Result<(VerifiedRequest, Arc<AccessKey>), S3Error> {
    gateway.verifier.check_allowed(auth)?;
    let id = auth.access_key_id().unwrap_or_default();
    let token = sigv4::session_token(parts)?;
    let now = UNIX_EPOCH + Duration::from_millis(gateway.coordinator().environment().now_ms());
    let verifier = gateway.verifier_for_region().await?;
    let verify = |secret: &str| verifier.verify_for(operation, auth, parts, secret, now);
    let proves = |secret: &str| verify(secret).is_ok();
    let key = match parts.extensions.get() {
        Some(DelegatedKey(key)) => Arc::clone(key),
        None => sts::client_signer(gateway.identities(), (id, token.as_deref()), proves)
            .await
            .inspect_err(|error| audit.record_expiry(id, error))?,
    };

    let verified = verify(&key.secret);
    audit.record_key(&key, verified.is_ok());
    Ok((verified?, key))
}

/// Turns an error into a response, and adds the headers that every response carries.
fn finish(
    gateway: &Gateway,
    handled: Result<Response, S3Error>,
    is_head: bool,
    must_close: bool,
    progress: &BodyProgress,
    audit: &RequestLog,
) -> Response {
    let mut answer = match handled {
        Ok(answer) => answer,
        Err(error) => {
            let mut answer = error_response(&error, is_head, audit, gateway.host_id());
            if let Some(region) = region_hint(&error, audit, gateway.catalog().region()) {
                put_header(answer.headers_mut(), BUCKET_REGION, region);
            }
            answer
        }
    };

    let headers = answer.headers_mut();
    for (name, value) in [
        (REQUEST_ID, audit.request_id.as_str()),
        (HOST_ID, gateway.host_id()),
    ] {
        put_header(headers, name, value);
    }
    headers.insert(SERVER, HeaderValue::from_static("Ringfort"));
    // Close the connection if the request's body was not read to its end. That avoids waiting for the rest, and ensures that the
    // rest is never parsed as a new request.
    if must_close || !progress.is_at_end() {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    answer
}

/// Returns the region in which SDKs should retry. It goes in a header, because the response to a HEAD has no body.
///
/// Errors that name a region get the header. So does a refused HeadBucket, which SDKs use to find a bucket's region whatever
/// their permissions. Other errors omit it, because some SDKs treat any error that has it as a redirect.
fn region_hint<'a>(error: &'a S3Error, audit: &RequestLog, own: &'a str) -> Option<&'a str> {
    let named = error.extra.iter().find(|(name, _)| *name == "Region");
    let is_asked =
        audit.operation == Operation::HeadBucket.name() && matches!(error.status(), 400 | 403);
    named
        .map(|(_, region)| region.as_str())
        .or_else(|| is_asked.then_some(own))
}

fn error_response(error: &S3Error, is_head: bool, audit: &RequestLog, host_id: &str) -> Response {
    let mut answer = Response::new(ResponseBody::Empty);
    *answer.status_mut() =
        StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    for (name, value) in &error.headers {
        put_header(answer.headers_mut(), name, value);
    }
    if error.has_body() && !is_head {
        let mut document = error.to_xml(&audit.path, &audit.request_id, host_id);
        if audit.is_control {
            document = control::wrap_error(&document);
        }
        answer
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        *answer.body_mut() = ResponseBody::Full(document.into());
    }
    answer
}
