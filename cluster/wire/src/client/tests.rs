//! Client and server over real loopback sockets and TLS.
#![allow(clippy::unwrap_used, reason = "test code")]

mod admission;
mod heartbeats;
mod slow_links;
mod wiretap;

use super::*;
use crate::authority::Authority;
use crate::error::NodeErrorCode;
use crate::frame::{Frame, FrameType, Label, PAYLOAD_MAX_BYTES};
use crate::hello::{Hello, PROTOCOLS};
use crate::link::FrameReader;
use crate::message::{self, FetchChunkReply, PingRequest};
use crate::server::{LaneLimits, ServerOptions};
use crate::testing::*;
use crate::transport::{Peer, call};
use futures_util::future::join_all;
use ringfort_ring::id::ClusterId;
use ringfort_ring::level::Level;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::net::TcpListener;

fn authority() -> Authority {
    Authority::create(CLUSTER).unwrap()
}

/// A gateway's transport that knows node A.
fn transport(authority: &Authority, served: &Served) -> Arc<TcpTransport> {
    transport_with(authority, served, patient_client())
}

fn transport_with(
    authority: &Authority,
    served: &Served,
    options: ClientOptions,
) -> Arc<TcpTransport> {
    let identity = identity(authority, GATEWAY, Role::Gateway);
    let transport = client(&identity, 1, options);
    transport.set_address(A, &served.address.to_string());
    transport
}

async fn send(
    transport: &TcpTransport,
    request: Request,
    payload: Payload,
) -> Result<(Response, Payload), CallError> {
    transport
        .send(A, Lane::Chunks, request, payload, LONG)
        .await
}

fn refused_with(outcome: Result<(Response, Payload), CallError>) -> NodeErrorCode {
    match outcome {
        Err(CallError::Refused(error)) => error.code,
        other => panic!("not refused: {other:?}"),
    }
}

fn assert_unreachable<T: std::fmt::Debug>(outcome: &Result<T, CallError>) {
    assert!(
        matches!(outcome, Err(CallError::Unreachable(_))),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn many_calls_at_once_each_get_their_own_answer_and_the_peer_is_who_its_certificate_says() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let transport = transport(&authority, &served);
    let calls = (0..300_u32).map(|len| {
        let lane = Lane::ALL[len as usize % 3];
        let transport = &transport;
        async move {
            let (response, payload) = transport
                .send(A, lane, fetch(len), Payload::new(), LONG)
                .await
                .unwrap();
            assert_eq!(response, Response::FetchChunk(FetchChunkReply::Found));
            assert_eq!(payload, vec![len.to_le_bytes()[0]; len as usize]);
        }
    });
    join_all(calls).await;
    assert_eq!(
        events.recv().await.unwrap(),
        Event::Started(Peer::Gateway(GATEWAY), "FetchChunk")
    );
    let (reply, _) = call(
        &*transport,
        A,
        Lane::Metadata,
        PingRequest {},
        Payload::new(),
        LONG,
    )
    .await
    .unwrap();
    assert_eq!(Response::Ping(reply), pong());
}

#[tokio::test]
async fn the_largest_payload_goes_both_ways_and_a_larger_one_is_refused_before_it_is_sent() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    let bytes: Vec<u8> = (0..PAYLOAD_MAX_BYTES)
        .map(|at| at.to_le_bytes()[1])
        .collect();
    let largest = Payload::from(bytes);
    let calls = (0..4).map(|_| send(&transport, ping(), largest.clone()));
    for outcome in join_all(calls).await {
        assert_eq!(outcome.unwrap(), (pong(), largest.clone()));
    }
    let larger = Payload::from(vec![0; PAYLOAD_MAX_BYTES as usize + 1]);
    let outcome = send(&transport, ping(), larger).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::Malformed);
    // So is an answer that is too large, and the connection lives on.
    let outcome = send(&transport, fetch(PAYLOAD_MAX_BYTES + 1), Payload::new()).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::Malformed);
    assert!(send(&transport, ping(), Payload::new()).await.is_ok());
}

#[tokio::test]
async fn an_error_of_the_node_and_a_panic_in_it_are_refusals() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    let full = Request::GetLayout(message::GetLayoutRequest { have_version: 0 });
    let outcome = send(&transport, full, Payload::new()).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::Full);
    let outcome = send(&transport, fetch(PANIC), Payload::new()).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::Unavailable);
    assert!(send(&transport, ping(), Payload::new()).await.is_ok());
}

#[tokio::test]
async fn a_server_killed_in_mid_call_is_unreachable_and_is_found_again_when_it_is_back() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let transport = transport(&authority, &served);
    let address = served.address;
    let hanging = tokio::spawn(transport.send(A, Lane::Chunks, fetch(HANG), Payload::new(), LONG));
    events.recv().await.unwrap();
    served.kill().await;
    assert_unreachable(&hanging.await.unwrap());
    // Nobody listens there now: no call waits for its deadline.
    let again = send(&transport, ping(), Payload::new()).await;
    assert_unreachable(&again);

    let listener = TcpListener::bind(address).await.unwrap();
    let node = identity(&authority, A, Role::Node);
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    tokio::spawn(async move {
        let era = Arc::default();
        crate::server::serve(
            listener,
            &node,
            Echo::shared(),
            era,
            Arc::default(),
            patient_server(),
            stopped,
        )
        .await
        .unwrap();
    });
    let back = async {
        while send(&transport, ping(), Payload::new()).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(LONG, back).await.unwrap();
}

#[tokio::test]
async fn a_call_ends_at_its_deadline_and_the_node_stops_working_on_it() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let transport = transport(&authority, &served);
    send(&transport, ping(), Payload::new()).await.unwrap();
    events.recv().await.unwrap();
    let short = Duration::from_secs(1);
    let outcome = transport
        .send(A, Lane::Chunks, fetch(HANG), Payload::new(), short)
        .await;
    assert_eq!(outcome, Err(CallError::TimedOut));
    assert!(matches!(events.recv().await, Some(Event::Started(..))));
    assert_eq!(events.recv().await, Some(Event::Dropped));
}

#[tokio::test]
async fn a_call_that_nobody_awaits_is_answered_or_times_out_even_if_its_transport_is_gone() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    let start = |request, within| {
        let (sender, outcome) = tokio::sync::oneshot::channel();
        let done = Box::new(|outcome| sender.send(outcome).unwrap());
        Arc::clone(&transport).start(A, Lane::Metadata, request, Payload::new(), within, done);
        outcome
    };
    // The first call has to wait for the connection.
    assert_eq!(start(ping(), LONG).await.unwrap().unwrap().0, pong());
    let mut patient = start(fetch(HANG), LONG * 1_000);
    assert!(start(ping(), LONG).await.unwrap().is_ok());
    let hasty = start(fetch(HANG), Duration::from_millis(50));
    drop(transport);
    let outcome = timeout(LONG / 2, hasty).await.unwrap();
    assert_eq!(outcome.unwrap(), Err(CallError::TimedOut));
    assert!(patient.try_recv().is_err());
}

#[tokio::test]
async fn a_call_that_its_caller_drops_is_cancelled_at_the_node() {
    let authority = authority();
    let (service, mut events) = Echo::that_never_answers();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let transport = transport(&authority, &served);
    for request in [fetch(1), crate::testing::read()] {
        let hanging = tokio::spawn(transport.send(A, Lane::Chunks, request, Payload::new(), LONG));
        assert!(matches!(events.recv().await, Some(Event::Started(..))));
        hanging.abort();
        assert_eq!(events.recv().await, Some(Event::Dropped));
    }
}

#[tokio::test]
async fn a_node_that_accepts_and_never_speaks_is_given_up_in_bounded_time() {
    let authority = authority();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let identity = identity(&authority, GATEWAY, Role::Gateway);
    let transport = client(
        &identity,
        1,
        ClientOptions {
            connect_max: Duration::from_millis(100),
            ..patient_client()
        },
    );
    transport.set_address(A, &listener.local_addr().unwrap().to_string());
    let outcome = timeout(LONG, send(&transport, ping(), Payload::new())).await;
    assert_unreachable(&outcome.unwrap());
}

#[tokio::test]
async fn a_full_lane_makes_calls_wait_in_their_callers_and_other_lanes_go_on() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let one = PoolOptions {
        connections: 1,
        in_flight_max: 1,
    };
    let options = ClientOptions {
        repair: one,
        ..patient_client()
    };
    let transport = transport_with(&authority, &served, options);
    let hanging = tokio::spawn(transport.send(A, Lane::Repair, fetch(HANG), Payload::new(), LONG));
    events.recv().await.unwrap();
    let short = Duration::from_millis(50);
    let waiting = transport.send(A, Lane::Repair, ping(), Payload::new(), short);
    assert_eq!(waiting.await, Err(CallError::TimedOut));
    send(&transport, ping(), Payload::new()).await.unwrap();
    hanging.abort();
    let freed = transport.send(A, Lane::Repair, ping(), Payload::new(), LONG);
    assert!(freed.await.is_ok());
}

#[tokio::test]
async fn a_hung_disk_fills_no_lane_to_its_node() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    let Request::FetchChunk(mut healthy) = fetch(7) else {
        panic!("it fetches a chunk");
    };
    healthy.to.disk.0[0] ^= 1;
    let ended = Arc::new(AtomicUsize::new(0));
    for lane in Lane::ALL {
        let request = || Request::FetchChunk(healthy.clone());
        let read = || transport.send(A, lane, request(), Payload::new(), LONG);
        read().await.unwrap();
        for _ in 0..600 {
            let ended = Arc::clone(&ended);
            let done: Done = Box::new(move |_| ended.store(1, Ordering::SeqCst));
            Arc::clone(&transport).start(A, lane, fetch(HANG), Payload::new(), LONG, done);
        }
        for outcome in join_all((0..300).map(|_| read())).await {
            assert_eq!(outcome.unwrap().1.len(), 7);
        }
        assert_eq!(ended.load(Ordering::SeqCst), 0);
    }
}

#[tokio::test]
async fn small_calls_use_a_second_connection_only_while_the_first_is_busy() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let options = ClientOptions {
        metadata: PoolOptions {
            connections: 2,
            in_flight_max: 4,
        },
        ..patient_client()
    };
    let transport = transport_with(&authority, &served, options);
    let pools = transport.pools_of(A).unwrap();
    let uses_second = || (0..256).any(|_| pools[Lane::Metadata as usize].turn(Lane::Metadata) == 1);
    assert!(!uses_second());
    let hanging =
        tokio::spawn(transport.send(A, Lane::Metadata, fetch(HANG), Payload::new(), LONG));
    events.recv().await.unwrap();
    assert!(uses_second());
    hanging.abort();
    hanging.await.unwrap_err();
    assert!(!uses_second());
}

#[tokio::test]
async fn what_is_above_the_servers_limits_waits_and_is_served_later() {
    let authority = authority();
    let tight = LaneLimits {
        on_connection_max: 2,
        in_all_max: 2,
        bytes_max: 0,
    };
    let options = ServerOptions {
        chunks: tight,
        ..patient_server()
    };
    let node = identity(&authority, A, Role::Node);
    let served = Served::start_with(node, Echo::shared(), options).await;
    let transport = transport(&authority, &served);
    let payload = Payload::from(vec![7; 3 * 1024 * 1024]);
    let calls = (0..30).map(|_| send(&transport, ping(), payload.clone()));
    for outcome in join_all(calls).await {
        assert_eq!(outcome.unwrap().1, payload);
    }
}

#[tokio::test]
async fn a_stopping_server_finishes_what_is_under_way_and_takes_no_more() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let options = ServerOptions {
        drain_max: Duration::from_secs(5),
        ..patient_server()
    };
    let node = identity(&authority, A, Role::Node);
    let served = Served::start_with(node, service, options).await;
    let transport = transport(&authority, &served);
    let big = Payload::from(vec![1; 1024 * 1024]);
    let slow = tokio::spawn(transport.send(A, Lane::Chunks, ping(), big.clone(), LONG));
    let hanging = tokio::spawn(transport.send(A, Lane::Repair, fetch(HANG), Payload::new(), LONG));
    events.recv().await.unwrap();
    events.recv().await.unwrap();
    served.stop.send(true).unwrap();
    assert_eq!(slow.await.unwrap().unwrap().1, big);
    assert_unreachable(&hanging.await.unwrap());
    timeout(LONG, served.task).await.unwrap().unwrap();
    let outcome = send(&transport, ping(), Payload::new()).await;
    assert!(outcome.is_err(), "{outcome:?}");
}

/// The extensions with which the previous release greets.
fn previous_release() -> Vec<(u16, Vec<u8>)> {
    use ringfort_ring::level::Level;
    let release = crate::release::Release {
        version: "0.6.0".to_owned(),
        levels: (Level::FIRST, Level::OLDEST),
    };
    release.to_extensions()
}

fn hello_of(cluster: Option<ClusterId>) -> Hello {
    Hello {
        protocol_min: PROTOCOLS.0,
        protocol_max: PROTOCOLS.1,
        cluster,
        sender: GATEWAY,
        role: Role::Gateway,
        lane: Lane::Metadata.number(),
        extensions: previous_release(),
    }
}

/// A connection by hand, after its welcome.
struct Greeted {
    reader: FrameReader<ReadHalf<TlsStream>>,
    write: WriteHalf<TlsStream>,
}

impl Greeted {
    async fn new(
        served: &Served,
        tls: Arc<ClientConfig>,
        hello: &Hello,
    ) -> Result<Self, CallError> {
        let address = served.address.to_string();
        let (mut stream, _) = connect(&address, tls::any_node(), tls).await?;
        let era = CurrentEra::new(Era(1));
        say_hello(&mut stream, hello, &era, LONG).await?;
        let (read, write) = tokio::io::split(stream);
        let mut reader = FrameReader::new(read, LONG);
        read_welcome(&mut reader).await?;
        Ok(Self { reader, write })
    }

    /// One request and its answer.
    async fn ask(&mut self, request: Request) -> Result<FrameType, CallError> {
        let label = Label {
            frame_type: FrameType::Request,
            kind: request.kind(),
            id: 1,
            deadline_ms: 60_000,
            era: Era(1),
        };
        let frame = Frame::new(label, &request.encode(), Payload::new()).unwrap();
        crate::link::write_one(&mut self.write, frame, LONG)
            .await
            .map_err(unreachable)?;
        loop {
            let header = self.reader.header().await.map_err(unreachable)?;
            let (body, _) = self.reader.data(&header).await.map_err(unreachable)?;
            match header.frame_type {
                FrameType::Heartbeat => {}
                FrameType::Error => {
                    return Err(CallError::Refused(message::decode(&body).unwrap()));
                }
                other => return Ok(other),
            }
        }
    }
}

/// A conversation by hand: hello, one request, its answer.
async fn converse(
    served: &Served,
    tls: Arc<ClientConfig>,
    hello: &Hello,
    request: Request,
) -> Result<FrameType, CallError> {
    Greeted::new(served, tls, hello).await?.ask(request).await
}

/// The client's end of a connection over memory, with a node's end that has said welcome.
async fn over_memory() -> (Connection, tokio::io::DuplexStream) {
    over_memory_in(Arc::default()).await
}

async fn over_memory_in(era: Arc<CurrentEra>) -> (Connection, tokio::io::DuplexStream) {
    let (ours, mut theirs) = tokio::io::duplex(1024 * 1024);
    let sender = Name {
        id: GATEWAY,
        role: Role::Gateway,
        cluster: CLUSTER,
    };
    let welcome = crate::hello::Welcome {
        protocol: 1,
        cluster: CLUSTER,
        node: A,
        extensions: previous_release(),
    };
    let label = Label::plain(FrameType::Welcome, Era(1));
    let frame = Frame::new(label, &message::encode(&welcome), Payload::new()).unwrap();
    crate::link::write_one(&mut theirs, frame, LONG)
        .await
        .unwrap();
    let options = ConnectionOptions {
        lane: Lane::Metadata,
        in_flight_max: 8,
        liveness: Liveness::default(),
        era,
    };
    let connection = Connection::open(ours, None, &sender, options)
        .await
        .unwrap();
    (connection, theirs)
}
