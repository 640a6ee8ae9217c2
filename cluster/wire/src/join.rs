//! Joining a cluster: the token that an operator hands over, and the protocol for a process that has no certificate yet.
//!
//! The token holds an address, the authority's fingerprint and a single-use secret. The joining process trusts only a node whose
//! certificate that authority signed. The cluster trusts only a process that knows the secret, and keeps only a digest of it. The
//! authority decides whether a secret was used before.

use crate::authority;
use crate::client::{broken, connect, read_welcome, say_hello, too_long, unreachable};
use crate::error::CallError;
use crate::frame::{Frame, FrameType, Label};
use crate::hello::{CurrentEra, Hello, PROTOCOLS};
use crate::identity::{Identity, IdentityError, NodeKey};
use crate::link::{FrameReader, Liveness, write_one};
use crate::message::{self, JoinReply, JoinRequest, Request, Response, Role};
use crate::release::Release;
use crate::tls::{self, TlsError};
use crate::transport::Lane;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_types::id::Payload;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use subtle::ConstantTimeEq as _;
use tokio::time::timeout;

const FINGERPRINT_BYTES: usize = 32;
const SECRET_BYTES: usize = 32;

/// What a process needs to join. The control crate reads it from the text that an operator hands over.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("JoinToken({address}, secret)")]
pub struct JoinToken {
    /// Where to join: `host:port` of a node.
    pub address: String,
    /// SHA-256 of the authority's certificate.
    pub authority_fingerprint: [u8; FINGERPRINT_BYTES],
    /// Can be used once.
    pub secret: [u8; SECRET_BYTES],
}

/// SHA-256 of a token's secret: enough to recognise it, but not to join.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("SecretDigest({})", hex::encode(_0))]
pub struct SecretDigest(pub [u8; 32]);

impl SecretDigest {
    /// The digest of a secret.
    pub fn of(secret: &[u8; SECRET_BYTES]) -> Self {
        Self(Sha256::digest(secret).into())
    }

    /// Whether this is the digest of that secret. Runs in constant time.
    pub fn is_of(&self, secret: &[u8; SECRET_BYTES]) -> bool {
        Self::of(secret).0.ct_eq(&self.0).into()
    }
}

/// What a joining process says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    /// The role to join as.
    pub role: Role,
    /// Its id.
    pub id: NodeId,
    /// Its human-readable name.
    pub name: String,
    /// For a node: where its internode listener is reached.
    pub address: String,
    /// For a node: its failure domain.
    pub zone: String,
    /// For a node: its disks and their capacities in bytes.
    pub disks: Vec<(DiskId, u64)>,
}

/// What a process has when it has joined.
#[derive(Debug)]
pub struct Joined {
    /// To be saved before anything else is done.
    pub identity: Identity,
    /// The cluster.
    pub cluster: ClusterId,
    /// Where members are reached.
    pub seeds: Vec<String>,
    /// The hash of the admin token.
    pub admin_token_hash: [u8; 32],
}

/// Why joining failed.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// There was no answer, or the answer was an error. After a timeout the token may have been used, so retry with the same key.
    #[error("joining at {address}: {source}")]
    Call {
        /// The address.
        address: String,
        /// Why.
        source: CallError,
    },
    /// The cluster said no.
    #[error("the cluster refused: {0}")]
    Refused(String),
    /// Our key or the answer is unusable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// Joins the cluster that a token names, within `deadline`.
///
/// Save the key first (see [`NodeKey::load_or_create`]). Then a join whose answer was lost can be repeated, and is recognised by
/// its key.
///
/// # Errors
/// See [`JoinError`]. Cancelling may leave the token used.
pub async fn join(
    token: &JoinToken,
    applicant: Applicant,
    key: NodeKey,
    deadline: Duration,
) -> Result<Joined, JoinError> {
    let role = applicant.role;
    let id = applicant.id;
    let request = JoinRequest {
        secret: token.secret,
        role,
        id,
        name: applicant.name,
        address: applicant.address,
        zone: applicant.zone,
        disks: applicant.disks,
        csr: key.signing_request()?,
    };
    let tls = tls::stranger_config(token.authority_fingerprint)?;
    let exchange = ask_as_stranger(&token.address, tls, request, deadline);
    let reply = timeout(deadline, exchange)
        .await
        .unwrap_or(Err(CallError::TimedOut))
        .map_err(|source| JoinError::Call {
            address: token.address.clone(),
            source,
        })?;
    let (cluster, authority, certificate, seeds, admin_token_hash) = match reply {
        JoinReply::Refused(why) => return Err(JoinError::Refused(why)),
        JoinReply::Joined {
            cluster,
            authority,
            certificate,
            seeds,
            admin_token_hash,
        } => (cluster, authority, certificate, seeds, admin_token_hash),
    };
    let malformed = |what: &str| JoinError::Identity(IdentityError::Malformed(what.to_owned()));
    let fingerprint = authority::fingerprint(&CertificateDer::from(authority.as_slice()));
    if !bool::from(fingerprint.ct_eq(&token.authority_fingerprint)) {
        return Err(malformed(
            "the certificate authority in the answer does not match the join token",
        ));
    }
    let identity = Identity::new(key, certificate, authority)?;
    let name = identity.name();
    if (name.id, name.role, name.cluster) != (id, role, cluster) {
        return Err(malformed(
            "the certificate does not have the requested name",
        ));
    }
    Ok(Joined {
        identity,
        cluster,
        seeds,
        admin_token_hash,
    })
}

async fn ask_as_stranger(
    address: &str,
    tls: std::sync::Arc<rustls::ClientConfig>,
    request: JoinRequest,
    deadline: Duration,
) -> Result<JoinReply, CallError> {
    let liveness = Liveness::default();
    let era = CurrentEra::default();
    let (protocol_min, protocol_max) = PROTOCOLS;
    let hello = Hello {
        protocol_min,
        protocol_max,
        cluster: None,
        sender: request.id,
        role: request.role,
        lane: Lane::Metadata.number(),
        extensions: Release::own().to_extensions(),
    };
    let (mut stream, _) = connect(address, tls::any_node(), tls).await?;
    say_hello(&mut stream, &hello, &era, liveness.stall_max).await?;
    let (read, mut write) = tokio::io::split(stream);
    // A stranger gets no heartbeats: the authority may take its time, up to the deadline.
    let mut reader = FrameReader::new(read, deadline);
    let welcome = read_welcome(&mut reader).await?;
    Release::of(&welcome.extensions)?.admit("the node", era.level())?;
    let request = Request::Join(request);
    let label = Label {
        frame_type: FrameType::Request,
        kind: request.kind(),
        id: 1,
        deadline_ms: u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX),
        era: era.get(),
    };
    let frame = Frame::new(label, &request.encode(), Payload::new()).map_err(too_long)?;
    write_one(&mut write, frame, liveness.stall_max)
        .await
        .map_err(unreachable)?;
    let header = reader.header().await.map_err(unreachable)?;
    let (body, _) = reader.data(&header).await.map_err(unreachable)?;
    match header.frame_type {
        FrameType::Error => Err(CallError::Refused(message::decode(&body)?)),
        FrameType::Response => match Response::decode(header.kind, &body)? {
            Response::Join(reply) => Ok(reply),
            _ => Err(broken("an unexpected answer")),
        },
        other => Err(broken(&format!(
            "received a {other:?} instead of an answer"
        ))),
    }
}

#[cfg(test)]
mod tests;
