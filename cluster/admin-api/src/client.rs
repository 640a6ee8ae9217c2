//! A client of the admin API: one connection per call, bounded in time and size. It never uses a proxy, which could read the token.

use crate::endpoint::{EncodedRequest, Endpoint};
use crate::message::{Problem, STARTING};
use bytes::Bytes;
use http::{Request, Uri, header};
use ringfort_http_client::{HttpClient, HttpError, Limits, PooledClient, Proxies};
use ringfort_tls::Trust;
use ringfort_wire::task::boxed;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

/// The longest answer lists a full account: 5,000 users, 300 groups and 1,500 policies. Each has 21 KiB of policies, which
/// escapes can double, and the names of 200 groups and policies.
const ANSWER_MAX_BYTES: usize = (5_000 + 300 + 1_500) * (2 * (21 << 10) + 200 * 160);

/// For requests that wait for another store, which is retried for up to three minutes.
pub(crate) const REMOTE_TIMEOUT: Duration = Duration::from_mins(5);

/// The header in which a successful response warns its caller.
pub const WARNING_HEADER: &str = "x-ringfort-warning";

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
#[derive(Clone, derive_more::Debug)]
#[debug("AdminClient({endpoint})")]
pub struct AdminClient {
    endpoint: String,
    authority: String,
    token: String,
    is_secure: bool,
    http: Arc<dyn HttpClient>,
    warn: fn(&str),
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
            is_secure,
            http: Arc::new(PooledClient::new(None, Proxies::Never)),
            warn: |_| (),
        })
    }

    /// The URL that it calls.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Whether it speaks TLS.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// The same client, which believes these servers.
    #[must_use]
    pub fn trusting(mut self, trust: Trust) -> Self {
        self.http = Arc::new(PooledClient::new(Some(trust), Proxies::Never));
        self
    }

    /// The same client, which sends its requests through `http`.
    #[must_use]
    pub fn through(mut self, http: Arc<dyn HttpClient>) -> Self {
        self.http = http;
        self
    }

    /// The same client, which passes the server's warnings to `warn`.
    #[must_use]
    pub fn warning(self, warn: fn(&str)) -> Self {
        Self { warn, ..self }
    }

    /// Sends a request to its endpoint, and returns the response.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub fn call<E>(&self, endpoint: E) -> impl Future<Output = Result<E::Response, AdminError>>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        self.call_encoded(endpoint.encode(), E::TIMEOUT)
    }

    /// Like [`Self::call`], for a request whose duration depends on its size.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn call_within<E>(
        &self,
        timeout: Duration,
        endpoint: E,
    ) -> Result<E::Response, AdminError>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        self.call_encoded(endpoint.encode(), timeout).await
    }

    /// The part of a call that all endpoints with this response share, so that it is compiled once for them.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn call_encoded<T: DeserializeOwned>(
        &self,
        request: serde_json::Result<EncodedRequest>,
        timeout: Duration,
    ) -> Result<T, AdminError> {
        let request = request.map_err(|error| self.foreign(error))?;
        let answer = self.send(&request, timeout).await?;
        serde_json::from_slice(&answer).map_err(|error| self.foreign(error))
    }

    #[boxed]
    async fn send(&self, request: &EncodedRequest, timeout: Duration) -> Result<Bytes, AdminError> {
        let began = tokio::time::Instant::now();
        let exchange = async {
            // A process that starts is waited for; then it says for what it waits.
            loop {
                let answer = self.exchange(request, timeout).await?;
                if began.elapsed() > timeout / 2 || !is_starting(&answer.1) {
                    return Ok(answer);
                }
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        };
        let (status, bytes) = match tokio::time::timeout(timeout, exchange).await {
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
        request: &EncodedRequest,
        timeout: Duration,
    ) -> Result<(u16, Bytes), AdminError> {
        let scheme = if self.is_secure { "https" } else { "http" };
        let request = Request::builder()
            .method(request.method.clone())
            .uri(format!(
                "{scheme}://{}{}",
                self.authority, request.path_and_query
            ))
            // The server limits the age of a connection, so a reused one could end in the middle of a call.
            .header(header::CONNECTION, "close")
            .header(
                header::AUTHORIZATION,
                format!("Bearer {}", self.token).into_bytes(),
            )
            .header(header::CONTENT_TYPE, "application/json")
            .body(Bytes::from(request.body.clone()))
            // A token with a line break in it, for one.
            .map_err(|_| AdminError::Refused {
                status: 401,
                problem: Problem {
                    code: "Unauthorised".to_owned(),
                    message: "the admin token contains invalid characters: copy it again"
                        .to_owned(),
                    steps: Vec::new(),
                },
            })?;
        let limits = Limits {
            timeout,
            body_bytes_max: ANSWER_MAX_BYTES,
        };
        match self.http.send(request, limits).await {
            Ok(response) => {
                if let Some(warning) = response.headers().get(WARNING_HEADER) {
                    (self.warn)(&String::from_utf8_lossy(warning.as_bytes()));
                }
                Ok((response.status().as_u16(), response.into_body()))
            }
            Err(HttpError::TimedOut) => Err(self.unreachable("timed out")),
            Err(HttpError::Unreachable(why)) => Err(self.unreachable(why)),
            Err(HttpError::Untrusted(why)) => Err(self.untrusted(why)),
            Err(error @ HttpError::TooLarge(_)) => Err(self.foreign(error)),
            Err(HttpError::InvalidRequest(message)) => Err(AdminError::Refused {
                status: 400,
                problem: Problem {
                    code: "Invalid".to_owned(),
                    message,
                    steps: Vec::new(),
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
    fn the_debug_forms_keep_secrets() {
        let client = AdminClient::new("http://a:1", "s3cret").unwrap();
        assert!(!format!("{client:?}").contains("s3cret"));
    }
}
