//! Tests the timeouts that close a connection whose client stops sending or reading. They use tokio's paused clock.

use super::*;
use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUTS: Timeouts = Timeouts {
    head: Duration::from_secs(10),
    idle: Duration::from_secs(90),
    stall: Duration::from_secs(300),
    crowded_stall: Duration::from_secs(25),
};
const REQUESTS_MAX: usize = 32;

struct Connection {
    client: DuplexStream,
    guard: GuardedStream<DuplexStream>,
    state: Arc<ConnectionState>,
    requests: Arc<Occupancy>,
}

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: h\r\n\r\n";

impl Connection {
    fn new() -> Self {
        let (client, server) = duplex(1024);
        let requests = Occupancy::new(REQUESTS_MAX);
        let load = LoadMonitor {
            requests: Arc::clone(&requests),
            memory_bytes: REQUESTS_MAX << 17,
        };
        let state = ConnectionState::new(String::new(), None);
        Self {
            client,
            guard: GuardedStream::new(server, Arc::clone(&state), TIMEOUTS, load),
            state,
            requests,
        }
    }

    /// Sends a request as the client, and reads it through the guard as hyper would.
    async fn request(&mut self) {
        self.client.write_all(REQUEST).await.unwrap();
        let mut read = vec![0; REQUEST.len()];
        self.guard.read_exact(&mut read).await.unwrap();
        assert_eq!(read, REQUEST);
    }

    /// Returns how long the connection stays open while the client sends nothing.
    async fn silence(&mut self) -> Duration {
        let began = Instant::now();
        assert_eq!(self.guard.read(&mut [0; 1024]).await.unwrap(), 0);
        began.elapsed()
    }

    /// Writes more than the client reads, and returns how long it takes until the write times out.
    async fn stall(&mut self) -> Duration {
        let began = Instant::now();
        let error = self.guard.write_all(&[0; 4096]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        began.elapsed()
    }
}

/// Asserts a duration with some tolerance, because timers round up even with a paused clock.
#[track_caller]
fn check_about(took: Duration, expected: Duration) {
    assert!(
        took >= expected && took < expected + SECOND,
        "{took:?} instead of {expected:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_client_may_leave_its_answer_for_minutes_and_go_on() {
    let mut connection = Connection::new();
    let (mut client, mut guard) = (connection.client, connection.guard);
    let reader = tokio::spawn(async move {
        let mut taken = vec![0; 4096];
        for half in taken.chunks_mut(2048) {
            tokio::time::sleep(299 * SECOND).await;
            client.read_exact(half).await.unwrap();
        }
        client
    });
    guard.write_all(&[7; 4096]).await.unwrap();
    connection.client = reader.await.unwrap();
    connection.guard = guard;
    check_about(connection.stall().await, TIMEOUTS.stall);
}

#[tokio::test(start_paused = true)]
async fn row_173_in_a_crowd_an_answer_that_nobody_takes_is_cut_soon() {
    for (in_flight, expected) in [(2, TIMEOUTS.stall), (3, TIMEOUTS.crowded_stall)] {
        let mut connection = Connection::new();
        let requests = Arc::clone(&connection.requests);
        let _held: Vec<_> = (0..in_flight).map(|_| requests.take().unwrap()).collect();
        check_about(connection.stall().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_idle_from_the_end_of_its_last_answer_on() {
    for answer_takes in [Duration::ZERO, 10 * TIMEOUTS.idle] {
        let mut connection = Connection::new();
        connection.request().await;
        let under_way = connection.state.mark();
        // Do not read meanwhile, just as hyper does not read while it responds.
        tokio::time::sleep(answer_takes).await;
        drop(under_way);
        check_about(connection.silence().await, TIMEOUTS.idle);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_has_less_time_and_its_first_head_as_much_as_any() {
    check_about(Connection::new().silence().await, TIMEOUTS.head);
    let mut connection = Connection::new();
    let mut client = connection.client;
    let sender = tokio::spawn(async move {
        let (first, rest) = REQUEST.split_at(5);
        for piece in [first, rest] {
            tokio::time::sleep(TIMEOUTS.head - SECOND).await;
            client.write_all(piece).await.unwrap();
        }
        client
    });
    let mut read = vec![0; REQUEST.len()];
    connection.guard.read_exact(&mut read).await.unwrap();
    assert_eq!(read, REQUEST);
    drop(sender.await);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_waits_for_a_request_keeps_a_small_buffer() {
    let mut connection = Connection::new();
    let body = "x".repeat(900);
    let request = format!("PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: 900\r\n\r\n{body}");
    for _ in 0..2 {
        let mut read = vec![0; request.len()];
        {
            let waiting = connection.guard.read_exact(&mut read);
            tokio::pin!(waiting);
            assert!(futures_util::poll!(&mut waiting).is_pending());
        }
        assert!(connection.guard.buffer.capacity() <= 2 * IDLE_READ_BYTES);
        connection
            .client
            .write_all(request.as_bytes())
            .await
            .unwrap();
        connection.guard.read_exact(&mut read).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn what_arrives_with_the_end_of_a_body_is_checked() {
    const HEAD: &[u8] = b"PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\n";
    const TWO_HOSTS: &[u8] = b"GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n";
    for (next, is_valid) in [(REQUEST, true), (TWO_HOSTS, false)] {
        let Connection {
            mut client,
            mut guard,
            ..
        } = Connection::new();
        let mut bytes = [0; 1024];
        let mut read = ReadBuf::new(&mut bytes);
        for piece in [HEAD, b"bo", &[b"dy", next].concat()] {
            client.write_all(piece).await.unwrap();
            let reading = std::future::poll_fn(|cx| Pin::new(&mut guard).poll_read(cx, &mut read));
            reading.await.unwrap();
        }
        assert_eq!(read.filled(), [HEAD, b"body"].concat());
        let count = guard.read(&mut bytes).await.unwrap();
        assert_eq!(bytes[..count] == *next, is_valid);
        assert_eq!(guard.is_refused, !is_valid);
    }
}

#[tokio::test(start_paused = true)]
async fn the_data_of_a_chunk_passes_whole_and_what_follows_it_is_checked() {
    const HEAD: &[u8] =
        b"PUT /b/k HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n30000\r\n";
    for (end, is_valid) in [(&b"\r\n0\r\n\r\n"[..], true), (b"x\r\n0\r\n\r\n", false)] {
        let Connection { mut guard, .. } = Connection::new();
        let (mut client, server) = duplex(1 << 20);
        guard.stream = server;
        let mut buffer = vec![0; 1 << 20];
        client.write_all(HEAD).await.unwrap();
        assert_eq!(guard.read(&mut buffer).await.unwrap(), HEAD.len());
        client.write_all(&vec![7; 0x2_ffff]).await.unwrap();
        assert_eq!(guard.read(&mut buffer).await.unwrap(), 0x2_ffff);
        client.write_all(&[&[7], end].concat()).await.unwrap();
        assert_eq!(guard.read(&mut buffer).await.unwrap(), 1);
        let rest = guard.read(&mut buffer).await.ok();
        assert_eq!(rest, is_valid.then_some(end.len()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_read_in_smaller_pieces_as_requests_crowd_in() {
    let Connection {
        mut guard,
        requests,
        ..
    } = Connection::new();
    let (mut client, server) = duplex(2 << 20);
    guard.stream = server;
    let head = b"PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 2000000\r\n\r\n";
    client.write_all(head).await.unwrap();
    let mut buffer = vec![0; 256 << 10];
    assert_eq!(guard.read(&mut buffer).await.unwrap(), head.len());
    client.write_all(&vec![7; 1 << 20]).await.unwrap();
    assert_eq!(guard.read(&mut buffer).await.unwrap(), buffer.len());
    let _held: Vec<_> = std::iter::from_fn(|| requests.take()).collect();
    assert_eq!(guard.read(&mut buffer).await.unwrap(), (16 << 10) - 1);
}
