//! A client of the admin API: one connection per call, bounded in time and size. It never uses a proxy, which could read the token.

use crate::change::{ChangeRequest, LAYOUT_CHANGES_PATH, LAYOUT_PLAN_PATH};
use crate::health::{DOCTOR_PATH, Diagnosis, REPAIR_PATH, RepairStarted, RepairState};
use crate::layout::{Changed, LAYOUT_PATH, LayoutPlan, LayoutState};
use crate::message::{
    BUCKETS_PATH, BucketInfo, BucketList, ClusterStatus, CreateBucket, CreateKey, CreateToken,
    CreatedKey, CreatedToken, Deleted, KEYS_PATH, KeyList, Problem, RevokeToken, SCRUB_PATH,
    STARTING, STATUS_PATH, ScrubStarted, ScrubState, StartScrub, TOKEN_REVOKED_PATH, TOKENS_PATH,
};
use bytes::Bytes;
use http::{Method, Request, Uri, header};
use ringfort_http_client::{HttpClient, HttpError, Limits, PooledClient, Proxies};
use ringfort_tls::Trust;
use ringfort_wire::task::boxed;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

/// The longest answer lists a full account: 5,000 users, 300 groups and 1,500 policies. Each has 21 KiB of policies, which
/// escapes can double, and the names of 200 groups and policies.
const ANSWER_MAX_BYTES: usize = (5_000 + 300 + 1_500) * (2 * (21 << 10) + 200 * 160);

/// Between two tries at a process that is starting.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Whether a refusal says that the process is starting.
fn is_starting(answer: &[u8]) -> bool {
    let problem: Result<Problem, _> = serde_json::from_slice(answer);
    problem.is_ok_and(|problem| problem.code == STARTING)
}

/// Why a call brought nothing.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The endpoint is not one.
    #[error("`{0}` is not an admin endpoint; an example is http://127.0.0.1:9001")]
    Endpoint(String),
    /// Nobody answers.
    #[error(
        "no answer from the admin API at {endpoint} ({why}): is the process running, and is this its --admin-listen?"
    )]
    Unreachable {
        /// Who was asked.
        endpoint: String,
        /// What happened.
        why: String,
    },
    /// The server is not trusted, or does not speak TLS.
    #[error(
        "no secure connection to {endpoint} ({why}): name the certificate authority to trust with --ca-file, or use http:// if \
         the port does not speak TLS"
    )]
    Untrusted {
        /// Who was asked.
        endpoint: String,
        /// What happened.
        why: String,
    },
    /// The API said no.
    #[error("{} ({})", problem.message, problem.code)]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The refusal.
        problem: Problem,
    },
    /// Whatever answered is not the admin API.
    #[error("the server at {endpoint} is not Ringfort's admin API: {why}")]
    Foreign {
        /// Who was asked.
        endpoint: String,
        /// What was odd.
        why: String,
    },
}

/// A client.
#[derive(Clone)]
pub struct AdminClient {
    endpoint: String,
    authority: String,
    token: String,
    pub(crate) timeout: Duration,
    is_secure: bool,
    http: Arc<dyn HttpClient>,
}

impl std::fmt::Debug for AdminClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AdminClient({})", self.endpoint)
    }
}

impl AdminClient {
    /// A client of an endpoint such as `http://127.0.0.1:9001`. It trusts the machine's authorities.
    ///
    /// # Errors
    /// The endpoint is not one: it has a path, for instance.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, AdminError> {
        let wrong = || AdminError::Endpoint(endpoint.to_owned());
        let uri: Uri = endpoint.parse().map_err(|_| wrong())?;
        let authority = uri.authority().ok_or_else(wrong)?;
        let (is_secure, default_port) = match uri.scheme_str() {
            Some("http") => (false, 80),
            Some("https") => (true, 443),
            _ => return Err(wrong()),
        };
        if !matches!(uri.path(), "" | "/")
            || uri.query().is_some()
            || authority.as_str().contains('@')
        {
            return Err(wrong());
        }
        let port = authority.port_u16().unwrap_or(default_port);
        Ok(Self {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            authority: format!("{}:{port}", authority.host()),
            token: token.to_owned(),
            timeout: Duration::from_secs(30),
            is_secure,
            http: Arc::new(PooledClient::new(None, Proxies::Never)),
        })
    }

    /// Whether it speaks TLS.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// The same client, which believes these servers.
    #[must_use]
    pub fn trusting(mut self, trust: Trust) -> Self {
        self.http = Arc::new(PooledClient::new(Some(trust), Proxies::Never));
        self
    }

    /// The cluster's state.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn status(&self) -> Result<ClusterStatus, AdminError> {
        self.call(Method::GET, STATUS_PATH, None::<&()>).await
    }

    /// What is wrong and what to do.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn doctor(&self) -> Result<Diagnosis, AdminError> {
        self.call(Method::GET, DOCTOR_PATH, None::<&()>).await
    }

    /// Begins comparisons of all replicas.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn start_repair(&self) -> Result<RepairStarted, AdminError> {
        self.call(Method::POST, REPAIR_PATH, None::<&()>).await
    }

    /// How far they are, and what they found.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn repair(&self) -> Result<RepairState, AdminError> {
        self.call(Method::GET, REPAIR_PATH, None::<&()>).await
    }

    /// Begins scrubs.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn start_scrub(&self, wanted: &StartScrub) -> Result<ScrubStarted, AdminError> {
        self.call(Method::POST, SCRUB_PATH, Some(wanted)).await
    }

    /// How far scrubs are, and what they found.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn scrub(&self) -> Result<ScrubState, AdminError> {
        self.call(Method::GET, SCRUB_PATH, None::<&()>).await
    }

    /// Makes an access key.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn create_key(&self, key: &CreateKey) -> Result<CreatedKey, AdminError> {
        self.call(Method::POST, KEYS_PATH, Some(key)).await
    }

    /// The access keys, without secrets.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn list_keys(&self) -> Result<KeyList, AdminError> {
        self.call(Method::GET, KEYS_PATH, None::<&()>).await
    }

    /// Deletes an access key; when it returns, no gateway takes it any more.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn delete_key(&self, id: &str) -> Result<Deleted, AdminError> {
        let path = format!("{KEYS_PATH}/{}", segment(id));
        self.call(Method::DELETE, &path, None::<&()>).await
    }

    /// Creates a bucket.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn create_bucket(&self, bucket: &CreateBucket) -> Result<BucketInfo, AdminError> {
        self.call(Method::POST, BUCKETS_PATH, Some(bucket)).await
    }

    /// The buckets.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn list_buckets(&self) -> Result<BucketList, AdminError> {
        self.call(Method::GET, BUCKETS_PATH, None::<&()>).await
    }

    /// One bucket.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn bucket(&self, name: &str) -> Result<BucketInfo, AdminError> {
        let path = format!("{BUCKETS_PATH}/{}", segment(name));
        self.call(Method::GET, &path, None::<&()>).await
    }

    /// Makes a join token worth nothing.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn revoke_token(&self, token: String) -> Result<Deleted, AdminError> {
        self.call(
            Method::POST,
            TOKEN_REVOKED_PATH,
            Some(&RevokeToken { token }),
        )
        .await
    }

    /// Makes a join token. Only the nodes of the control set can.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn create_token(&self, wanted: CreateToken) -> Result<CreatedToken, AdminError> {
        self.call(Method::POST, TOKENS_PATH, Some(&wanted)).await
    }

    /// The layout.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn layout(&self) -> Result<LayoutState, AdminError> {
        self.call(Method::GET, LAYOUT_PATH, None::<&()>).await
    }

    /// Previews layout changes without making them.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn plan_layout(&self, wanted: &ChangeRequest) -> Result<LayoutPlan, AdminError> {
        self.call(Method::POST, LAYOUT_PLAN_PATH, Some(wanted))
            .await
    }

    /// Changes the layout.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn change_layout(&self, wanted: &ChangeRequest) -> Result<Changed, AdminError> {
        self.call(Method::POST, LAYOUT_CHANGES_PATH, Some(wanted))
            .await
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, AdminError> {
        let body = match body {
            Some(body) => serde_json::to_vec(body).map_err(|error| self.foreign(error))?,
            None => Vec::new(),
        };
        let answer = self.call_encoded(method, path, body).await?;
        serde_json::from_slice(&answer).map_err(|error| self.foreign(error))
    }

    #[boxed]
    async fn call_encoded(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<Bytes, AdminError> {
        let began = tokio::time::Instant::now();
        let exchange = async {
            // A process that starts is waited for; then it says for what it waits.
            loop {
                let answer = self.exchange(method.clone(), path, body.clone()).await?;
                if began.elapsed() > self.timeout / 2 || !is_starting(&answer.1) {
                    return Ok(answer);
                }
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        };
        let (status, bytes) = match tokio::time::timeout(self.timeout, exchange).await {
            Ok(answer) => answer?,
            Err(_) => return Err(self.unreachable("timed out")),
        };
        if (200..300).contains(&status) {
            return Ok(bytes);
        }
        match serde_json::from_slice(&bytes) {
            Ok(problem) => Err(AdminError::Refused { status, problem }),
            Err(_) => Err(self.foreign(format!("status {status}"))),
        }
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<(u16, Bytes), AdminError> {
        let scheme = if self.is_secure { "https" } else { "http" };
        let request = Request::builder()
            .method(method)
            .uri(format!("{scheme}://{}{path}", self.authority))
            // The server limits the age of a connection, so a reused one could end in the middle of a call.
            .header(header::CONNECTION, "close")
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Bytes::from(body))
            // A token with a line break in it, for one.
            .map_err(|_| AdminError::Refused {
                status: 401,
                problem: Problem {
                    code: "Unauthorised".to_owned(),
                    message: "the admin token contains invalid characters: copy it again"
                        .to_owned(),
                },
            })?;
        let limits = Limits {
            timeout: self.timeout,
            body_bytes_max: ANSWER_MAX_BYTES,
        };
        match self.http.send(request, limits).await {
            Ok(response) => Ok((response.status().as_u16(), response.into_body())),
            Err(HttpError::TimedOut) => Err(self.unreachable("timed out")),
            Err(HttpError::Unreachable(why)) => Err(self.unreachable(why)),
            Err(HttpError::Untrusted(why)) => Err(self.untrusted(why)),
            Err(error @ HttpError::TooLarge(_)) => Err(self.foreign(error)),
            Err(HttpError::InvalidRequest(message)) => Err(AdminError::Refused {
                status: 400,
                problem: Problem {
                    code: "Invalid".to_owned(),
                    message,
                },
            }),
        }
    }

    fn unreachable(&self, why: impl std::fmt::Display) -> AdminError {
        AdminError::Unreachable {
            endpoint: self.endpoint.clone(),
            why: why.to_string(),
        }
    }

    fn untrusted(&self, why: impl std::fmt::Display) -> AdminError {
        AdminError::Untrusted {
            endpoint: self.endpoint.clone(),
            why: why.to_string(),
        }
    }

    fn foreign(&self, why: impl std::fmt::Display) -> AdminError {
        AdminError::Foreign {
            endpoint: self.endpoint.clone(),
            why: why.to_string(),
        }
    }
}

/// A path segment, percent-encoded (RFC 3986, 2.3).
pub(crate) fn segment(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    // `.` and `..` would be taken for a walk.
    match encoded.as_str() {
        "." => "%2E".to_owned(),
        ".." => "%2E%2E".to_owned(),
        _ => encoded,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_http_host_and_port_and_nothing_else() {
        for good in [
            "http://127.0.0.1:9001",
            "http://[::1]:9001/",
            "http://admin",
            "https://admin:9001",
        ] {
            assert!(AdminClient::new(good, "t").is_ok(), "{good}");
        }
        for bad in [
            "",
            "127.0.0.1:9001",
            "ftp://a:1",
            "http://a:1/b",
            "http://u:p@a:1",
            "http://a?b",
        ] {
            assert!(AdminClient::new(bad, "t").is_err(), "{bad}");
        }
        assert_eq!(
            AdminClient::new("http://admin", "t").unwrap().authority,
            "admin:80"
        );
        let secure = AdminClient::new("https://admin", "t").unwrap();
        assert_eq!(
            (secure.authority.as_str(), secure.is_secure()),
            ("admin:443", true)
        );
    }

    #[test]
    fn a_name_stays_one_segment() {
        assert_eq!(segment("a/../b?c"), "a%2F..%2Fb%3Fc");
        assert_eq!(segment(".."), "%2E%2E");
        assert_eq!(segment("AKIA-1_2.3~"), "AKIA-1_2.3~");
    }

    #[test]
    fn the_debug_forms_keep_secrets() {
        let client = AdminClient::new("http://a:1", "s3cret").unwrap();
        assert!(!format!("{client:?}").contains("s3cret"));
    }
}
