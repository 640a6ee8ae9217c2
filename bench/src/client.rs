//! The load generator's connection: signs by the system's time, and compares what arrives as it arrives.

use bytes::Bytes;
use http::response::Parts;
use ringfort_bench::connection::{self, Tcp};
use ringfort_bench::sign::Signer;

use crate::body::Checker;

pub(crate) use ringfort_bench::connection::Call;

pub(crate) struct Connection(connection::Connection<Tcp>);

impl Connection {
    /// `endpoint` is `http://host:port`; anything else is refused, TLS too.
    pub(crate) fn new(
        endpoint: &str,
        signer: Signer,
        is_payload_signed: bool,
    ) -> Result<Self, String> {
        let host = endpoint
            .strip_prefix("http://")
            .map(|host| host.trim_end_matches('/'))
            .filter(|host| !host.contains('/'))
            .ok_or_else(|| format!("--endpoint {endpoint}: use the form http://HOST:PORT"))?
            .to_owned();
        let connection = connection::Connection::new(Tcp(host), signer, is_payload_signed);
        Ok(Self(connection))
    }

    /// Sends, and reads the whole answer: into `check` when it is given and the request succeeds, else into the result.
    pub(crate) async fn send(
        &mut self,
        call: Call<'_>,
        mut check: Option<&mut Checker>,
    ) -> Result<(Parts, Bytes), String> {
        let now = time::OffsetDateTime::now_utc();
        let mut pieces = Vec::new();
        let take = |head: &Parts, piece: Bytes| match &mut check {
            Some(check) if head.status.is_success() => check.take(&piece),
            _ => pieces.push(piece),
        };
        let head = self.0.send_to(call, now, take).await;
        let head = head.map_err(|failure| failure.to_string())?;
        Ok((head, connection::joined(pieces)))
    }
}
