//! Notices when two clusters claim one address, as they do after a new store was created on a reinstalled machine.
//!
//! The evidence comes from failed handshakes, so it is not authenticated: it never changes what a running cluster does.

use crate::cause::FailureCause::AnotherCluster;
use crate::tls::ALPN;
use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Members call a node that they miss about once a second, so a longer pause ends a series of calls.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Fewer calls are more likely a port scan.
const CALLS_MIN: u32 = 3;
/// More than any ClientHello of ours.
const HELLO_MAX_BYTES: usize = 8 * 1024;

/// The latest series of calls from processes that expect another cluster at this node's address.
#[derive(Debug, Default)]
pub struct ForeignCalls(Mutex<Option<Series>>);

#[derive(Clone, Copy, Debug)]
struct Series {
    calls: u32,
    last_at: Instant,
    last_from: IpAddr,
}

impl ForeignCalls {
    /// Counts a failed handshake, if the caller rejected this cluster's authority.
    pub(crate) fn note(&self, error: &io::Error, from: IpAddr, now: Instant) {
        if tls_error(error) != Some(&rustls::Error::AlertReceived(AlertDescription::UnknownCA)) {
            return;
        }
        let mut series = self.0.lock();
        let ongoing = series.filter(|series| now < series.last_at + PAUSE_MAX);
        let calls = ongoing.map_or(1, |series| series.calls.saturating_add(1));
        *series = Some(Series {
            calls,
            last_at: now,
            last_from: from,
        });
        if calls == CALLS_MIN {
            tracing::warn!(%from, "another cluster expects one of its nodes at this address: `ringfort doctor` says what to do");
        }
    }

    /// One of the callers, while they keep calling.
    pub fn caller(&self, now: Instant) -> Option<IpAddr> {
        let series = (*self.0.lock())?;
        (series.calls >= CALLS_MIN && now < series.last_at + PAUSE_MAX).then_some(series.last_from)
    }
}

/// Names the cause if a caller's handshake failed because another cluster answered.
pub(crate) fn explain(error: io::Error) -> io::Error {
    if tls_error(&error) == Some(&CertificateError::UnknownIssuer.into()) {
        return io::Error::new(error.kind(), format!("{AnotherCluster} ({error})"));
    }
    error
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Waits for a call from a Ringfort process of any cluster, and returns where it came from. Answers nobody. Safe to cancel.
///
/// # Errors
/// If the listener fails.
pub async fn next_caller(listener: &TcpListener) -> io::Result<IpAddr> {
    let mut hellos = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (socket, from) = accepted?;
                hellos.spawn(async move { offers_our_protocol(socket).await.then_some(from.ip()) });
            }
            Some(read) = hellos.join_next() => {
                if let Some(from) = read? {
                    return Ok(from);
                }
            }
        }
    }
}

/// A ClientHello names its protocols in the clear.
async fn offers_our_protocol(mut socket: TcpStream) -> bool {
    let mut hello = Vec::with_capacity(HELLO_MAX_BYTES);
    while hello.len() < HELLO_MAX_BYTES && matches!(socket.read_buf(&mut hello).await, Ok(1..)) {
        if hello.windows(ALPN.len()).any(|bytes| bytes == ALPN) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ongoing_series_of_rejections_counts() {
        let (calls, from, now) = (
            ForeignCalls::default(),
            IpAddr::from([127, 0, 0, 2]),
            Instant::now(),
        );
        let alert = |alert| io::Error::other(rustls::Error::AlertReceived(alert));
        for _ in 0..CALLS_MIN {
            // Members send this one to a node that has replaced the node they want.
            calls.note(&alert(AlertDescription::BadCertificate), from, now);
            assert_eq!(calls.caller(now), None);
            calls.note(&alert(AlertDescription::UnknownCA), from, now);
        }
        assert_eq!(calls.caller(now), Some(from));
        assert_eq!(calls.caller(now + PAUSE_MAX), None);
    }
}
