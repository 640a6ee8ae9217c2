//! The audit log: one line per request, whatever its outcome. Health checks are not logged.
//!
//! Text from clients is logged as a quoted string, so a line feed or an escape sequence in it cannot forge a log line. Headers,
//! queries and bodies are never logged as sent: they carry signatures and secrets.

use crate::occupancy::Occupant;
use http::Method;
use ringfort_access::sts;
use ringfort_catalog::AccessKey;
use ringfort_catalog::audit::{object_name, shortened};
use ringfort_s3::error::S3Error;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::origin::Origin;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::route::RoutedRequest;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::TraceTotals;
use ringfort_wire::timeline::Timeline;
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The address of a connection's peer, formatted once and reused for all requests on the connection.
#[derive(Default)]
pub(super) struct PeerText {
    ip: Option<IpAddr>,
    with_port: String,
    without_port: String,
}

impl PeerText {
    pub(super) fn of(address: Option<SocketAddr>) -> Self {
        address.map_or_else(Self::default, |address| {
            let ip = address.ip().to_canonical();
            Self {
                ip: Some(ip),
                with_port: address.to_string(),
                without_port: ip.to_string(),
            }
        })
    }

    /// Formats the client's address. Reuses the peer's text, unless the client is behind a proxy.
    pub(super) fn client(&self, address: Option<IpAddr>) -> Cow<'_, str> {
        if address == self.ip {
            return Cow::Borrowed(&self.without_port);
        }
        Cow::Owned(address.map(|ip| ip.to_string()).unwrap_or_default())
    }
}

/// The facts about a request that the audit log, metrics and traces need.
#[derive(Default)]
pub(super) struct RequestLog {
    pub(super) request_id: String,
    /// The other end of the connection: a proxy, if there is one.
    pub(super) peer: Arc<PeerText>,
    pub(super) origin: Origin,
    pub(super) method: Method,
    pub(super) path: String,
    /// AWS's name for the operation; empty until it is known.
    pub(super) operation: &'static str,
    /// Whether the request is for the S3 Control API.
    pub(super) is_control: bool,
    pub(super) bucket: Option<BucketName>,
    pub(super) key: Option<ObjectKey>,
    pub(super) version: Option<VersionId>,
    /// The source object, if the request is a CopyObject or UploadPartCopy.
    pub(super) source: Option<String>,
    /// The ACL in the headers.
    pub(super) acl: Option<String>,
    /// The access key id that the request claimed, if its signature was wrong, or if that or the key had expired. An unknown id is not logged, because
    /// the client may have sent its secret key in that field by mistake.
    pub(super) claimed_key_id: Option<String>,
    /// The error code of the response; empty if there is none.
    pub(super) code: &'static str,
    /// The response's status. For an error inside a 200, this is the status that the error would normally have.
    pub(super) status: u16,
    pub(super) signer: Option<Arc<AccessKey>>,
    /// Counts the request for its caller, if the gateway was busy when it arrived.
    pub(super) occupant: Option<Occupant>,
    pub(super) began: Option<Instant>,
    /// The body bytes received and sent so far.
    pub(super) bytes: u64,
    /// How many of `bytes` are the request's body. Set once the response's head is ready.
    pub(super) received: u64,
    pub(super) timeline: Timeline,
    /// The bytes and time that this request has already reported to live traces while it was running. `traced_round` is the time
    /// of that report, on a counter that the tracer advances about once a second.
    pub(super) traced: TraceTotals,
    pub(super) traced_round: Option<u32>,
}

impl RequestLog {
    pub(super) fn record_route(&mut self, routed: &RoutedRequest) {
        self.operation = routed.operation.name();
        self.bucket.clone_from(&routed.bucket);
        self.key.clone_from(&routed.key);
        self.version.clone_from(&routed.version);
    }

    pub(super) fn record_error(&mut self, status: u16, code: &'static str, message: &str) {
        self.code = code;
        if matches!(status, 500 | 503) {
            self.timeline.0.lock().cause.get_or_insert(message.into());
        }
    }

    /// Names the key of a request that has failed because that key has expired.
    pub(super) fn record_expiry(&mut self, id: &str, error: &S3Error) {
        self.claimed_key_id = (error.message == sts::KEY_EXPIRED).then(|| id.to_owned());
    }

    pub(super) fn record_key(&mut self, key: &Arc<AccessKey>, is_verified: bool) {
        if is_verified {
            self.signer = Some(Arc::clone(key));
            if let Some(occupant) = &mut self.occupant {
                occupant.identify(key);
            }
        } else {
            self.claimed_key_id = Some(key.id.clone());
        }
    }

    pub(super) fn record_parameters(&mut self, parameters: &Parameters) {
        if let Some(source) = &parameters.copy_source {
            let version = source.version.as_ref().map(VersionId::as_str);
            let name = object_name(source.bucket.as_str(), source.key.as_str(), version);
            self.source = Some(name);
        }
        self.acl = parameters.acl.as_ref().map(ToString::to_string);
    }

    /// The operation's name for metrics.
    pub(super) fn operation(&self) -> &'static str {
        if self.operation.is_empty() {
            "Unknown"
        } else {
            self.operation
        }
    }

    /// Writes the request's audit line. `code` is S3's error code, or empty.
    pub(super) fn write(&self, status: u16, code: &'static str, received: u64, took: Duration) {
        ringfort_catalog::audit_line!(
            "request", request_id = self.request_id.as_str();
            peer = self.peer.with_port.as_str(),
            client = &*self.peer.client(self.origin.address),
            tls = self.origin.is_secure,
            method = self.method.as_str(),
            path = shortened(&self.path),
            operation = self.operation(),
            access_key_id = self.signer.as_ref().map_or("", |it| it.id.as_str()),
            user = self.signer.as_ref().map_or("", |it| it.audit_user()),
            account = self.signer.as_ref().map_or("", |it| it.owner.as_str()),
            status = status,
            code = code,
            received = received,
            took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            bucket = self.bucket.as_ref().map(BucketName::as_str),
            key = self.key.as_ref().map(ObjectKey::as_str),
            version_id = self.version.as_ref().map(VersionId::as_str),
            source = self.source.as_deref(),
            acl = self.acl.as_deref(),
            claimed_key_id = self.claimed_key_id.as_deref()
        );
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::io;
    use tracing_subscriber::fmt;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn audit() -> RequestLog {
        RequestLog {
            method: Method::GET,
            path: "/b/\"k\n\u{1b}[2J".to_owned(),
            claimed_key_id: Some("AKID".to_owned()),
            ..RequestLog::default()
        }
    }

    #[test]
    fn strings_are_quoted_once_in_json() {
        let lines = Lines::default();
        let written = lines.clone();
        let log = fmt()
            .json()
            .flatten_event(true)
            .with_writer(move || lines.clone())
            .finish();
        tracing::subscriber::with_default(log, || audit().write(200, "", 0, Duration::ZERO));
        let line: serde_json::Value = serde_json::from_slice(&written.0.lock()).unwrap();
        assert_eq!(line["method"], "GET");
        assert_eq!(line["path"], "/b/\"k\n\u{1b}[2J");
        assert_eq!(line["claimed_key_id"], "AKID");
    }

    #[test]
    fn what_a_client_chose_stays_inside_its_quotes_in_text() {
        let lines = Lines::default();
        let written = lines.clone();
        let log = fmt()
            .with_ansi(false)
            .with_writer(move || lines.clone())
            .finish();
        tracing::subscriber::with_default(log, || audit().write(200, "", 0, Duration::ZERO));
        let text = String::from_utf8(written.0.lock().clone()).unwrap();
        assert_eq!(text.matches('\n').count(), 1, "{text}");
        assert!(text.contains(r#"method="GET""#), "{text}");
        assert!(text.contains(r#"path="/b/\"k\n\u{1b}[2J""#), "{text}");
    }

    #[test]
    fn a_client_behind_a_proxy_keeps_its_own_address() {
        let peer = PeerText::of("192.0.2.1:4000".parse().ok());
        assert_eq!(peer.with_port, "192.0.2.1:4000");
        for client in ["192.0.2.1", "192.0.2.2", "2001:db8::1", ""] {
            assert_eq!(peer.client(client.parse().ok()), client);
        }
    }
}
