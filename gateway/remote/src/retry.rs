//! Which failures to retry, and how long to wait.

use crate::RemoteError;
use ringfort_http_client::HttpError;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DELAY_FIRST: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(5);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
const ELAPSED_MAX: Duration = Duration::from_secs(120);
/// About five seconds of delays.
const RETRIES_MAX: u32 = 7;
/// About a minute of delays.
const THROTTLED_RETRIES_MAX: u32 = 22;

/// Why one attempt failed.
pub(crate) enum Failure {
    Permanent(RemoteError),
    Transient(RemoteError),
    /// With the delay that the store has asked for, or zero.
    Throttled(RemoteError, Duration),
}

impl Failure {
    pub(crate) fn cut_short() -> Self {
        Self::Transient(RemoteError::Unavailable("a body was cut short".to_owned()))
    }

    pub(crate) fn refusal(
        status: u16,
        code: String,
        message: String,
        retry_after: Duration,
    ) -> Self {
        let unavailable = || RemoteError::Unavailable(format!("{status} {code}: {message}"));
        match (status, code.as_str()) {
            (429 | 503, _) | (_, "SlowDown" | "Throttling" | "RequestLimitExceeded") => {
                Self::Throttled(unavailable(), retry_after)
            }
            (408 | 500 | 502.., _)
            | (_, "InternalError" | "RequestTimeout" | "ServiceUnavailable") => {
                Self::Transient(unavailable())
            }
            _ => Self::Permanent(RemoteError::Refused {
                status,
                code,
                message,
            }),
        }
    }
}

impl From<HttpError> for Failure {
    fn from(error: HttpError) -> Self {
        let why = error.to_string();
        match error {
            HttpError::Unreachable(_) | HttpError::TimedOut => {
                Self::Transient(RemoteError::Unavailable(why))
            }
            // A server that restarts during the handshake looks the same.
            HttpError::Untrusted(_) => Self::Transient(RemoteError::Config(format!(
                "no secure connection to the remote store ({why}): name its certificate authority, or use http:// if it has no TLS"
            ))),
            HttpError::InvalidRequest(_) => Self::Permanent(RemoteError::Config(why)),
            HttpError::TooLarge(_) => Self::Permanent(RemoteError::Protocol(why)),
        }
    }
}

/// Exponential backoff for one call.
pub(crate) struct Backoff {
    started: Instant,
    retries: u32,
    throttled_retries: u32,
    /// From 50 to 100, so that calls that failed together do not return together.
    delay_percent: u32,
}

impl Backoff {
    pub(crate) fn new(call_number: u32) -> Self {
        Self {
            started: Instant::now(),
            retries: 0,
            throttled_retries: 0,
            delay_percent: 50 + call_number.wrapping_mul(31) % 51,
        }
    }

    /// Waits for the next attempt, or returns the error if there is to be none.
    pub(crate) async fn wait(&mut self, failure: Failure) -> Result<(), RemoteError> {
        let (error, count, count_max, requested) = match failure {
            Failure::Permanent(error) => return Err(error),
            Failure::Transient(error) => (error, &mut self.retries, RETRIES_MAX, Duration::ZERO),
            Failure::Throttled(error, delay) => (
                error,
                &mut self.throttled_retries,
                THROTTLED_RETRIES_MAX,
                delay,
            ),
        };
        if *count == count_max || self.started.elapsed() >= ELAPSED_MAX {
            return Err(error);
        }
        let delay = (DELAY_FIRST * (1 << *count)).min(DELAY_MAX) * self.delay_percent / 100;
        *count += 1;
        sleep(delay + requested.min(RETRY_AFTER_MAX)).await;
        Ok(())
    }
}
