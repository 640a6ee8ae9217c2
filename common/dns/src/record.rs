//! What is known about one name, and how long a caller waits for more. Pure.

use crate::DnsError;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// How long a look-up may take before callers go on with what the last one found.
const GRACE: Duration = Duration::from_millis(300);
/// A burst of connections shares one answer.
const REUSE: Duration = Duration::from_millis(100);
/// A look-up that takes this long has waited for a silent name server.
const SLOW: Duration = Duration::from_secs(1);
/// `EAI_NONAME` and `EAI_NODATA` in glibc and musl. The standard library passes on only their texts.
const NO_SUCH_NAME: [&str; 4] = [
    "Name or service not known",
    "No address associated with hostname",
    "Name does not resolve",
    "Name has no usable address",
];

#[derive(Clone, Default)]
pub(crate) struct Record {
    /// The last good answer.
    addresses: Vec<SocketAddr>,
    /// The start of the look-up in progress.
    began: Option<Instant>,
    /// When the last look-up ended, how long it took, and why it failed.
    ended: Option<Instant>,
    took: Duration,
    failure: Option<String>,
    /// Whether a name server has denied the name since the last good answer.
    is_deleted: bool,
}

impl Record {
    pub(crate) fn of_ip(ip: IpAddr) -> Self {
        Self {
            addresses: vec![SocketAddr::new(ip, 0)],
            ..Self::default()
        }
    }

    /// Whether the caller must start a look-up.
    pub(crate) fn begin(&mut self, now: Instant) -> bool {
        let is_fresh = self.failure.is_none() && self.ended.is_some_and(|at| now < at + REUSE);
        let is_due = self.began.is_none() && !is_fresh;
        if is_due {
            self.began = Some(now);
        }
        is_due
    }

    /// Until when to wait for the look-up in progress.
    pub(crate) fn deadline(&self, now: Instant, timeout: Duration) -> Option<Instant> {
        let is_dns_down = self.failure.as_deref().is_some_and(|it| !is_denial(it));
        let wait = match self.has_address() || is_dns_down {
            true => timeout.min(GRACE),
            false => timeout,
        };
        Some(self.began? + wait).filter(|deadline| *deadline > now)
    }

    /// Takes an answer. Returns a warning when trouble begins that callers may not notice.
    pub(crate) fn finish(
        &mut self,
        now: Instant,
        answer: io::Result<Vec<SocketAddr>>,
    ) -> Option<String> {
        let (was_slow, had_failed) = (self.took >= SLOW, self.failure.is_some());
        self.took = now - self.began.take().unwrap_or(now);
        self.ended = Some(now);
        let cause = match answer {
            Ok(addresses) if addresses.is_empty() => "the answer has no address".to_owned(),
            Ok(addresses) => {
                (self.addresses, self.failure, self.is_deleted) = (addresses, None, false);
                let seconds = self.took.as_secs();
                return (self.took >= SLOW && !was_slow)
                    .then(|| format!("a DNS look-up took {seconds} s: check the name servers"));
            }
            Err(error) => error.to_string(),
        };
        let cause = cause.trim_start_matches("failed to lookup address information: ");
        self.is_deleted |= is_denial(cause);
        self.failure = Some(cause.to_owned());
        (!had_failed && !self.addresses.is_empty())
            .then(|| format!("DNS no longer resolves this name: {cause}"))
    }

    pub(crate) fn addresses(mut self, host: &str, port: u16) -> Result<Vec<SocketAddr>, DnsError> {
        if self.addresses.is_empty() {
            return Err(self.error(host));
        }
        for address in &mut self.addresses {
            address.set_port(port);
        }
        Ok(self.addresses)
    }

    pub(crate) fn error(self, host: &str) -> DnsError {
        let silence = || "no name server has answered in time".to_owned();
        DnsError {
            host: host.to_owned(),
            cause: self.failure.unwrap_or_else(silence),
        }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    pub(crate) fn has_address(&self) -> bool {
        !self.addresses.is_empty() && !self.is_deleted
    }

    pub(crate) fn is_prompt(&self, now: Instant) -> bool {
        let is_overdue = self.began.is_some_and(|at| now >= at + GRACE);
        self.has_address() && self.failure.is_none() && self.took < SLOW && !is_overdue
    }

    pub(crate) fn idle_since(&self) -> Option<Instant> {
        self.ended.filter(|_| self.began.is_none())
    }
}

fn is_denial(cause: &str) -> bool {
    NO_SUCH_NAME.iter().any(|text| cause.contains(text))
}
