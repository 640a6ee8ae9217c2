//! The server's end: accepts connections, identifies the callers, and hands their requests to the service.
//!
//! A peer that is silent, slow or speaks another protocol is disconnected in bounded time. Connections, requests in progress and
//! bytes in memory are bounded, separately for each lane. A stranger (no certificate) can send one small `Join` and nothing else.
//! A connection that is waiting for permits is not read from, so that backpressure reaches the sender.

#[cfg(test)]
pub(crate) mod in_memory;
mod limits;
mod member;
mod serial_executor;
mod stranger;

pub use limits::{LaneLimits, ServerOptions};

use crate::error::{NodeError, NodeErrorCode};
use crate::foreign::ForeignCalls;
use crate::frame::{BODY_MAX_BYTES, Frame, FrameError, FrameType, Header, Label};
use crate::hello::{self, Accepted, CurrentEra, Hello, REPORTS_TIMEOUTS, Welcome};
use crate::identity::{Identity, Name};
use crate::link::{FrameReader, LinkError, write_one};
use crate::message;
use crate::metrics;
use crate::release::Release;
use crate::socket::{Bypass, Encrypted as _, Stream};
use crate::task::boxed;
use crate::tls::{self, TlsError};
use crate::transport::{ConnectedMember, Service};
use bytes::Bytes;
use limits::Limits;
use rustls::ServerConfig;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The maximum size of a hello.
const HELLO_MAX_BYTES: u32 = 4 * 1024;
/// How long to wait after `accept` fails (too many open files).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What all connections share.
struct Shared {
    name: Name,
    tls: Arc<ServerConfig>,
    service: Arc<dyn Service>,
    options: ServerOptions,
    limits: Limits,
    served: metrics::Requests,
    era: Arc<CurrentEra>,
    foreign: Arc<ForeignCalls>,
    shutdown: watch::Receiver<bool>,
}

/// Serves until `shutdown` turns true or its sender is dropped. Then stops accepting connections, asks callers to go elsewhere,
/// gives requests in progress up to [`ServerOptions::drain_max`] to finish, and returns.
///
/// # Errors
/// If the identity is unusable for TLS.
// Boxed, so that it is compiled here for speed, and not in its caller for size.
#[boxed]
pub async fn serve(
    listener: TcpListener,
    identity: &Identity,
    service: Arc<dyn Service>,
    era: Arc<CurrentEra>,
    foreign: Arc<ForeignCalls>,
    options: ServerOptions,
    shutdown: watch::Receiver<bool>,
) -> Result<(), TlsError> {
    let mut stop = shutdown.clone();
    let shared = Arc::new(Shared {
        name: *identity.name(),
        tls: tls::server_config(identity)?,
        service,
        options,
        limits: Limits::new(&options),
        served: metrics::Requests::served(),
        era,
        foreign,
        shutdown,
    });
    let mut connections = JoinSet::new();
    let accepting = accept(&listener, &shared, &mut connections);
    tokio::select! {
        () = stopped(&mut stop) => {}
        () = accepting => {}
    }
    drop(listener);
    // Each connection drains within its own bound, so this ends.
    while connections.join_next().await.is_some() {}
    Ok(())
}

async fn accept(listener: &TcpListener, shared: &Arc<Shared>, connections: &mut JoinSet<()>) {
    loop {
        while connections.try_join_next().is_some() {}
        // Take both permits before accepting, so that excess connections wait in the kernel's backlog.
        let (open, unproved) = shared.limits.connection().await;
        match listener.accept().await {
            Ok((socket, _)) => {
                let shared = Arc::clone(shared);
                connections.spawn(async move {
                    connection(socket, &shared, unproved).await;
                    drop(open);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    // An error means that the sender is gone: the process is exiting.
    let _ = shutdown.wait_for(|is_stopping| *is_stopping).await;
}

/// Who is at the other end.
enum Caller {
    Member(ConnectedMember, Accepted),
    Stranger,
}

/// Reports a member's connection to the service for as long as it is open.
struct PresenceGuard<'a>(&'a Shared, ConnectedMember);

impl<'a> PresenceGuard<'a> {
    fn new(shared: &'a Shared, member: ConnectedMember) -> Self {
        shared.service.note_connection(&member, true);
        Self(shared, member)
    }
}

impl Drop for PresenceGuard<'_> {
    fn drop(&mut self) {
        self.0.service.note_connection(&self.1, false);
    }
}

struct GreetedConnection {
    caller: Caller,
    reader: FrameReader<ReadHalf<Stream>>,
    write: WriteHalf<Stream>,
    bypass: Option<Box<dyn Bypass>>,
}

async fn connection(socket: TcpStream, shared: &Arc<Shared>, unproved: OwnedSemaphorePermit) {
    let mut stop = shared.shutdown.clone();
    let greeting = timeout(shared.options.handshake_max, greet(socket, shared));
    let greeted = tokio::select! {
        greeted = greeting => greeted,
        () = stopped(&mut stop) => return,
    };
    let greeted = match greeted {
        Ok(Ok(greeted)) => greeted,
        Ok(Err(error)) => {
            metrics::cut("handshake");
            tracing::debug!(%error, "a connection was refused");
            return;
        }
        Err(_) => {
            metrics::cut("handshake");
            return;
        }
    };
    drop(unproved);
    let GreetedConnection {
        caller,
        reader,
        write,
        bypass,
    } = greeted;
    match caller {
        Caller::Member(member, accepted) => {
            let (name, lane) = (member.name, accepted.lane);
            let _present = PresenceGuard::new(shared, member);
            if let Err(error) = member::serve(shared, name, accepted, reader, write, bypass).await {
                metrics::cut("broken");
                tracing::debug!(peer = %name, lane = lane.name(), %error, "a connection ended");
            }
        }
        Caller::Stranger => {
            let served = stranger::serve(shared, reader, write);
            let served = tokio::select! {
                served = timeout(shared.options.stranger_max, served) => served,
                () = stopped(&mut stop) => return,
            };
            if !matches!(served, Ok(Ok(()))) {
                metrics::cut("stranger");
            }
        }
    }
}

/// The handshake, the hello, and the answer to it. Cancelling drops the socket.
async fn greet(socket: TcpStream, shared: &Shared) -> Result<GreetedConnection, LinkError> {
    socket.set_nodelay(true)?;
    let from = socket.peer_addr()?.ip();
    let address = from.to_string();
    let (mut stream, certified) = tls::accept(socket, Arc::clone(&shared.tls))
        .await
        .inspect_err(|error| shared.foreign.note(error, from, Instant::now()))?;
    let liveness = shared.options.liveness;
    let mut greeting = FrameReader::unbuffered(&mut stream, liveness.silence_max);
    let judged = read_hello(&mut greeting).await?.and_then(|hello| {
        let (cluster, level) = (shared.name.cluster, shared.era.level());
        hello::judge(&hello, certified.as_ref(), cluster, level)
    });
    let accepted = match judged {
        Ok(accepted) => accepted,
        Err(error) => {
            let what = error.to_string();
            let label = Label::plain(FrameType::Error, shared.era.get());
            refuse(&mut stream, label, &error, liveness.stall_max).await?;
            return Err(LinkError::Protocol(what));
        }
    };
    welcome(&mut stream, &accepted, shared).await?;
    let (bypass_in, bypass) = (stream.bypass(), stream.bypass());
    let (read, write) = tokio::io::split::<Stream>(Box::new(stream));
    let mut reader = FrameReader::new(read, liveness.silence_max);
    reader.set_bypass(bypass_in);
    let caller = match certified {
        Some(name) => {
            let release = accepted.release.clone();
            let member = ConnectedMember {
                name,
                address,
                release,
            };
            Caller::Member(member, accepted)
        }
        None => Caller::Stranger,
    };
    Ok(GreetedConnection {
        caller,
        reader,
        write,
        bypass,
    })
}

async fn welcome(
    stream: &mut (impl AsyncWrite + Unpin),
    accepted: &Accepted,
    shared: &Shared,
) -> Result<(), LinkError> {
    let mut welcome = Welcome {
        protocol: accepted.protocol,
        cluster: shared.name.cluster,
        node: shared.name.id,
        extensions: Release::own().to_extensions(),
    };
    welcome.extensions.push(REPORTS_TIMEOUTS);
    let label = Label::plain(FrameType::Welcome, shared.era.get());
    let frame = Frame::new(label, &message::encode(&welcome), Bytes::new())?;
    write_one(stream, frame, shared.options.liveness.stall_max).await
}

async fn read_hello(
    reader: &mut FrameReader<impl AsyncRead + Unpin>,
) -> Result<Result<Hello, NodeError>, LinkError> {
    let header = reader.header().await?;
    expect(&header, FrameType::Hello, HELLO_MAX_BYTES)?;
    let (body, _) = reader.data(&header).await?;
    Ok(message::decode(&body))
}

/// Checks the header before any data is read: the frame must have this type, a body within `body_max`, and no payload.
fn expect(header: &Header, frame_type: FrameType, body_max: u32) -> Result<(), LinkError> {
    if header.frame_type != frame_type {
        let what = format!(
            "received a {:?} instead of a {frame_type:?}",
            header.frame_type
        );
        return Err(LinkError::Protocol(what));
    }
    if header.body_len > body_max {
        return Err(FrameError::BodyTooLong(header.body_len).into());
    }
    if header.payload_len > 0 {
        return Err(FrameError::PayloadTooLong(header.payload_len).into());
    }
    Ok(())
}

async fn refuse(
    write: &mut (impl AsyncWrite + Unpin),
    label: Label,
    error: &NodeError,
    stall_max: Duration,
) -> Result<(), LinkError> {
    write_one(write, error_frame(label, error), stall_max).await?;
    finish(write, stall_max).await
}

/// Shuts down the write half, so that the other end can read everything sent so far.
async fn finish(
    write: &mut (impl AsyncWrite + Unpin),
    stall_max: Duration,
) -> Result<(), LinkError> {
    use tokio::io::AsyncWriteExt as _;
    match timeout(stall_max, write.shutdown()).await {
        Ok(ended) => Ok(ended?),
        Err(_) => Err(LinkError::Stalled(stall_max)),
    }
}

/// Encodes an error as a frame. An oversized message is replaced by a short one.
fn error_frame(label: Label, error: &NodeError) -> Frame {
    let label = Label {
        frame_type: FrameType::Error,
        ..label
    };
    let body = message::encode(error);
    Frame::new(label, &body, Bytes::new()).unwrap_or_else(|_| {
        let what = format!("an error of more than {BODY_MAX_BYTES} bytes");
        let body = message::encode(&NodeError::new(error.code, what));
        Frame::new(label, &body, Bytes::new()).expect("a sentence is within every limit")
    })
}

fn unavailable(why: &str) -> NodeError {
    NodeError::new(NodeErrorCode::Unavailable, why)
}
