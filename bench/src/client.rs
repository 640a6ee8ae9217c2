//! The load generator's connection: signs by the system's time, and compares what arrives as it arrives.

use bytes::Bytes;
use http::response::Parts;
use ringfort_bench::connection;
use ringfort_bench::payload::Payload;
use ringfort_bench::sign::Signer;

use crate::body::Checker;
use crate::endpoint::Endpoint;
use crate::scenario::Client;

pub(crate) use ringfort_bench::connection::Call;

pub(crate) struct Connection(connection::Connection<Endpoint>);

impl Connection {
    pub(crate) fn new(
        endpoint: &str,
        signer: Signer,
        is_payload_signed: bool,
        client: Client,
    ) -> Result<Self, String> {
        let has_tls = endpoint.starts_with("https:");
        let endpoint = Endpoint::parse(endpoint)?;
        let mut connection = connection::Connection::new(endpoint, signer, is_payload_signed);
        match client {
            Client::Plain => {}
            Client::Signing => connection.upload_as(Payload::SignedChunks),
            Client::AwsCli if has_tls => connection.upload_as(Payload::Trailer),
            Client::AwsCli => connection.upload_as(Payload::Signed),
        }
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
