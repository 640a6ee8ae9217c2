//! Sends a message to another Ringfort, and decodes its answer.

use crate::ReplicationError;
use crate::link::Link;
use crate::protocol::message::Message;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use ringfort_remote::{Payload, RemoteError};
use ringfort_s3::replication::{REPLICA_PARAMETER, ReplicaOperation};
use serde::de::DeserializeOwned;
use std::sync::Arc;

impl Link {
    /// Sends a message about a key, followed by `body`.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        key: &str,
        message: Message,
        body: Option<Payload>,
    ) -> Result<T, ReplicationError> {
        self.send(key, message.operation(), message.to_bytes(), body)
            .await
    }

    /// The same for the encoded message of any operation.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        key: &str,
        operation: ReplicaOperation,
        message: Vec<u8>,
        body: Option<Payload>,
    ) -> Result<T, ReplicationError> {
        let revision = match (operation, &self.gate) {
            (ReplicaOperation::List | ReplicaOperation::Piece, _) => None,
            (ReplicaOperation::Role, Some(gate)) => gate.peer_revision().await?,
            _ => self.pass_gate().await?,
        };
        let is_change = revision.is_some() && operation != ReplicaOperation::Role;
        let origin = is_change.then(|| self.bucket.pairing.origin.to_string());
        let revision = revision.map(|it| it.to_string());
        let (encoded, body) = (
            Bytes::from(message),
            body.unwrap_or_else(|| Payload::of("")),
        );
        let (length, digest) = (encoded.len().to_string(), blake3::hash(&encoded).to_hex());
        let now_ms = self.now_ms().to_string();
        let mut query = vec![
            (REPLICA_PARAMETER, operation.name()),
            ("length", length.as_str()),
            ("digest", digest.as_str()),
            ("sent-ms", now_ms.as_str()),
        ];
        query.extend(revision.as_deref().map(|it| (crate::SITE_REVISION, it)));
        query.extend(origin.as_deref().map(|it| (crate::SITE_BUCKET, it)));
        let payload = Payload {
            length: encoded.len() as u64 + body.length,
            md5: None,
            open: Arc::new(move || {
                let first = stream::iter([Ok(encoded.clone())]);
                first.chain((body.open)()).boxed()
            }),
        };
        let answer = self
            .store()
            .post_object(self.at(key, None), &query, payload);
        let answer = answer.await?;
        match postcard::take_from_bytes(&answer) {
            Ok((answer, [])) => Ok(answer),
            _ => Err(RemoteError::Protocol("it is not a Ringfort's answer".to_owned()).into()),
        }
    }
}
