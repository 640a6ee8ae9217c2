//! Sends requests, and learns the store's regions and clock from its refusals.

use crate::boxed;
use crate::config::{Route, origin_of};
use crate::profile::BucketProfile;
use crate::request::S3Request;
use crate::retry::{Backoff, Failure};
use crate::xml::{parse_tree, root_name};
use crate::{Clock, Credentials, RemoteConfig, RemoteError};
use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, Response, Uri};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use ringfort_http_client::{BodyStream, HttpClient, HttpError, PooledClient, Proxies, read_body};
use ringfort_s3::xml::tree::Element;
use ringfort_tls::Trust;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::timeout;

/// Ringfort sends it with the versioning state of a bucket that an import is filling. Such a bucket lacks its locks and settings.
pub const IMPORTING_HEADER: &str = "x-ringfort-importing";

/// For the headers of a response, and again for a document. A listing on spinning disks can be this slow.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const DOCUMENT_BYTES_MAX: usize = 64 << 20;
const ERROR_BYTES_MAX: usize = 1 << 20;
const ERROR_TEXT_CHARS_MAX: usize = 300;
/// Redirects and corrections of the region or the clock, in one attempt.
const CORRECTIONS_MAX: usize = 5;
const CLOCK_SKEW_MAX_MS: u64 = 120_000;
/// A century. A `Date` that is further off is not believed.
const CLOCK_CORRECTION_MAX_MS: u64 = 36_525 * 86_400_000;

/// Another S3 store. Clones share connections, and what has been learned about the store.
#[derive(Clone, derive_more::Debug)]
#[debug("RemoteStore({})", _0.default_route.origin)]
pub struct RemoteStore(Arc<Shared>);

struct Shared {
    http: Arc<dyn HttpClient>,
    credentials: Credentials,
    default_route: Route,
    bucket_routes: Mutex<BTreeMap<String, Route>>,
    profiles: Mutex<BTreeMap<String, BucketProfile>>,
    clock: Clock,
    clock_offset_ms: AtomicI64,
    calls: AtomicU32,
    is_minio: AtomicBool,
}

impl RemoteStore {
    /// Checks the settings, and sends nothing.
    ///
    /// # Errors
    /// [`RemoteError::Config`].
    pub fn new(
        config: RemoteConfig,
        http: Arc<dyn HttpClient>,
        clock: Clock,
    ) -> Result<Self, RemoteError> {
        Ok(Self(Arc::new(Shared {
            http,
            default_route: config.route()?,
            credentials: config.credentials,
            bucket_routes: Mutex::default(),
            profiles: Mutex::default(),
            clock,
            clock_offset_ms: AtomicI64::new(0),
            calls: AtomicU32::new(0),
            is_minio: AtomicBool::new(false),
        })))
    }

    /// As [`Self::new`], over the network unless a test supplies a `client`. `ca_pem` has certificate authorities to trust besides
    /// the machine's.
    ///
    /// # Errors
    /// [`RemoteError::Config`].
    pub fn connect(
        config: RemoteConfig,
        ca_pem: Option<&str>,
        client: Option<Arc<dyn HttpClient>>,
        clock: Clock,
    ) -> Result<Self, RemoteError> {
        let trust = ca_pem.map(|pem| Trust::system_and(Some(pem.as_bytes())));
        let trust = trust
            .transpose()
            .map_err(|why| RemoteError::Config(format!("the CA file {why}")))?;
        let http =
            client.unwrap_or_else(|| Arc::new(PooledClient::new(trust, Proxies::FromEnvironment)));
        Self::new(config, http, clock)
    }

    /// Whether a response so far has shown that the store is MinIO. The list of buckets shows it even through a proxy.
    pub fn is_minio(&self) -> bool {
        self.0.is_minio.load(Relaxed)
    }

    /// The secret that signs the requests. MinIO's admin API also encrypts bodies with it.
    pub fn secret_key(&self) -> &str {
        &self.0.credentials.secret_key
    }

    pub(crate) fn mark_as_minio(&self) {
        self.0.is_minio.store(true, Relaxed);
    }

    pub(crate) fn profile(&self, bucket: &str) -> MappedMutexGuard<'_, BucketProfile> {
        MutexGuard::map(self.0.profiles.lock(), |it| {
            it.entry(bucket.to_owned()).or_default()
        })
    }

    /// Whether an answer so far has shown that the bucket has Google Cloud Storage's generations.
    pub fn has_generations(&self, bucket: &str) -> bool {
        self.0
            .profiles
            .lock()
            .get(bucket)
            .is_some_and(|it| it.has_generations)
    }

    /// A signed GET of up to 64 MiB, for the routes that a store has beside S3.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn get_document(&self, path: &str) -> Result<Bytes, RemoteError> {
        self.fetch(&S3Request::path(path), Ok).await
    }

    /// Fetches a document. One that `parse` refuses may have been cut short, so it is fetched again.
    pub(crate) async fn fetch<T>(
        &self,
        request: &S3Request,
        parse: impl Fn(Bytes) -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        self.retry(|| async {
            let (_, body) = self.attempt_document(request).await?;
            parse(body).map_err(Failure::Transient)
        })
        .await
    }

    /// Returns the headers and the whole body of a response that is no error.
    #[boxed]
    pub(crate) async fn attempt_document(
        &self,
        request: &S3Request,
    ) -> Result<(HeaderMap, Bytes), Failure> {
        let (head, body) = self.attempt(request).await?.into_parts();
        let body = read_document(body, DOCUMENT_BYTES_MAX).await?;
        if body.is_empty() && head.status == 200 && !head.headers.contains_key("content-length") {
            return Err(Failure::cut_short());
        }
        if root_name(&body).as_deref() == Some("Error") {
            let error = parse_tree(&body).map_err(Failure::Transient)?;
            return Err(refusal(&head, &error));
        }
        Ok((head.headers, body))
    }

    pub(crate) async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, RemoteError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut backoff = self.backoff();
        loop {
            let failure = match attempt().await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            backoff.wait(failure).await?;
        }
    }

    pub(crate) fn backoff(&self) -> Backoff {
        Backoff::new(self.0.calls.fetch_add(1, Relaxed))
    }

    /// Returns a response with a 2xx status.
    #[boxed]
    pub(crate) async fn attempt(
        &self,
        request: &S3Request,
    ) -> Result<Response<BodyStream>, Failure> {
        let shared = &*self.0;
        let mut request = Cow::Borrowed(request);
        if self.has_generations(&request.bucket) {
            request.to_mut().use_generation();
        }
        for _ in 0..=CORRECTIONS_MAX {
            let route = self.route(&request.bucket);
            let now_ms =
                (shared.clock)().saturating_add_signed(shared.clock_offset_ms.load(Relaxed));
            let signed = request
                .sign(&route, &shared.credentials, now_ms)
                .map_err(Failure::Permanent)?;
            let mut response = match &request.payload {
                Some(payload) => payload.send(&*shared.http, signed).await?,
                None => shared.http.open(signed, RESPONSE_TIMEOUT).await?,
            };
            if header(response.headers(), "server").is_some_and(|name| name.starts_with("MinIO")) {
                self.mark_as_minio();
            }
            if response.headers().contains_key(IMPORTING_HEADER) {
                return Err(Failure::Permanent(RemoteError::Config(format!(
                    "{} leads to a Ringfort that is still importing this bucket: leave the source at its address until the import has finished",
                    route.origin
                ))));
            }
            if response.status().is_success() {
                self.profile(&request.bucket)
                    .accept_response(response.headers_mut());
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let body = read_document(body, ERROR_BYTES_MAX).await?;
            // A response to HEAD, or from a proxy, has only its status to tell.
            let error = match request.admin_body {
                Some(_) if body.starts_with(b"{") => admin_error(&body),
                _ => parse_tree(&body).unwrap_or_default(),
            };
            let status = head.status.as_u16();
            let region = header(&head.headers, "x-amz-bucket-region").or(error.text_of("Region"));
            if matches!(status, 301 | 307 | 400)
                && let Some(route) = region.and_then(|region| route.to_region(region))
            {
                shared
                    .bucket_routes
                    .lock()
                    .insert(request.bucket.clone(), route);
            } else if head.status.is_redirection()
                && let Some(location) = header(&head.headers, "location")
            {
                request.to_mut().path_and_query =
                    redirected_path(&route, &request.path_and_query, location)
                        .map_err(Failure::Permanent)?;
            } else if matches!(status, 400 | 403)
                && let Some(offset_ms) = self.clock_correction(&head.headers, now_ms)
            {
                shared.clock_offset_ms.store(offset_ms, Relaxed);
            } else if status == 404 && !body.is_empty() && error.text_of("Code").is_none() {
                // The response was cut short, or comes from a proxy whose server is down. The caller must not take it to mean
                // that a setting is absent.
                let why = "404 with a page that is no S3 error: check the address, and any proxy before the store";
                return Err(Failure::Transient(RemoteError::protocol(why)));
            } else {
                return Err(refusal(&head, &error));
            }
        }
        Err(Failure::Transient(RemoteError::protocol(
            "too many redirects",
        )))
    }

    pub(crate) fn route(&self, bucket: &str) -> Route {
        let routes = self.0.bucket_routes.lock();
        routes
            .get(bucket)
            .or(routes.get(""))
            .unwrap_or(&self.0.default_route)
            .clone()
    }

    /// How far the store's clock is ahead of ours, if that can explain a refusal.
    fn clock_correction(&self, headers: &HeaderMap, signed_ms: u64) -> Option<i64> {
        let date = httpdate::parse_http_date(header(headers, "date")?).ok()?;
        let remote_ms = date.duration_since(UNIX_EPOCH).ok()?.as_secs() * 1000;
        let offset_ms = remote_ms.checked_signed_diff((self.0.clock)())?;
        let is_skewed = remote_ms.abs_diff(signed_ms) > CLOCK_SKEW_MAX_MS;
        (is_skewed && offset_ms.unsigned_abs() < CLOCK_CORRECTION_MAX_MS).then_some(offset_ms)
    }
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

async fn read_document(body: BodyStream, bytes_max: usize) -> Result<Bytes, HttpError> {
    timeout(RESPONSE_TIMEOUT, read_body(body, bytes_max))
        .await
        .map_err(|_| HttpError::TimedOut)?
}

fn redirected_path(
    route: &Route,
    path_and_query: &str,
    location: &str,
) -> Result<String, RemoteError> {
    let invalid = || RemoteError::protocol("a redirect has an invalid location");
    let uri: Uri = location.parse().map_err(|_| invalid())?;
    if uri.authority().is_some() {
        let origin = origin_of(&uri).ok_or_else(invalid)?;
        if origin != route.origin {
            return Err(RemoteError::Config(format!(
                "{} redirects to {origin}: if you trust that server, use it as the endpoint",
                route.origin
            )));
        }
    }
    // Some web servers redirect `a//b` to `a/b`, which is another object.
    let (path, query) =
        path_and_query.split_at(path_and_query.find('?').unwrap_or(path_and_query.len()));
    if !location.starts_with("//") && uri.path().ends_with(path) {
        // Without its query, the request would be for another version.
        let keeps_query = |theirs: &&str| theirs.contains(query.trim_start_matches('?'));
        return Ok(match uri.query().filter(keeps_query) {
            Some(theirs) => format!("{}?{theirs}", uri.path()),
            None => format!("{}{query}", uri.path()),
        });
    }
    Err(RemoteError::Protocol(format!(
        "{path} is redirected to {}",
        uri.path()
    )))
}

/// MinIO's admin API sends S3's errors as JSON.
fn admin_error(body: &[u8]) -> Element {
    let error: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = ["Code", "Message"].map(|name| Element {
        text: error[name].as_str().unwrap_or_default().to_owned(),
        ..Element::new(name, Vec::new())
    });
    Element::new("Error", fields.into())
}

fn refusal(head: &Parts, error: &Element) -> Failure {
    let reason = head.status.canonical_reason().unwrap_or("Unknown");
    let printable = |name: &str| -> String {
        let text = error.text_of(name).unwrap_or(reason);
        text.chars()
            .filter(|it| !it.is_control())
            .take(ERROR_TEXT_CHARS_MAX)
            .collect()
    };
    let retry_after = header(&head.headers, "retry-after").and_then(|seconds| seconds.parse().ok());
    let is_marker =
        head.status == 404 && header(&head.headers, "x-amz-delete-marker") == Some("true");
    let code = match error.text_of("Code") {
        None if is_marker => crate::error::DELETE_MARKER.to_owned(),
        _ => printable("Code").replace(' ', ""),
    };
    Failure::refusal(
        head.status.as_u16(),
        code,
        printable("Message"),
        Duration::from_secs(retry_after.unwrap_or(0)),
    )
}
