//! Both ends of a connection over a link of 80 KiB/s with large socket buffers, by a paused clock.

use super::*;
use tokio::io::{DuplexStream, duplex, split};
use tokio::time::sleep;

const LIMIT: Duration = Duration::from_secs(5);
const MIB: usize = 1 << 20;
const IN_FLIGHT_MAX: usize = 8;

/// Like a socket, it takes a megabyte at once, and then nothing until that is sent.
async fn carry(
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
) -> std::io::Result<()> {
    let mut buffer = vec![0; MIB];
    while let len @ 1.. = from.read(&mut buffer).await? {
        for piece in buffer[..len].chunks(4096) {
            sleep(Duration::from_millis(50)).await;
            to.write_all(piece).await?;
        }
    }
    Ok(())
}

async fn over_slow_link() -> Connection {
    let ((ours, near), (theirs, far)) = (duplex(MIB), duplex(MIB));
    let (near, far) = (split(near), split(far));
    tokio::spawn(carry(near.0, far.1));
    tokio::spawn(carry(far.0, near.1));
    let sender = Name {
        id: GATEWAY,
        role: Role::Gateway,
        cluster: CLUSTER,
    };
    let node = identity(&authority(), A, Role::Node);
    tokio::spawn(crate::server::in_memory::serve(
        Box::new(theirs),
        node,
        sender,
        Echo::shared(),
    ));
    let options = ConnectionOptions {
        lane: Lane::Metadata,
        in_flight_max: IN_FLIGHT_MAX,
        liveness: Liveness::default(),
        era: Arc::default(),
    };
    Connection::open(ours, None, &sender, options)
        .await
        .unwrap()
}

async fn echo(connection: &Connection, len: usize) {
    let sent = connection
        .clone()
        .call(ping(), vec![7; len].into(), Instant::now() + LIMIT);
    assert_eq!(sent.await.unwrap().1.len(), len);
}

#[tokio::test(start_paused = true)]
async fn a_chunk_crosses_in_both_directions_and_so_do_the_calls_behind_it() {
    let connection = over_slow_link().await;
    let lens = std::iter::once(4 * MIB).chain([4096; 200]);
    join_all(lens.map(|len| echo(&connection, len))).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_times_out_while_others_move_data() {
    let (connection, began) = (over_slow_link().await, Instant::now());
    tokio::select! {
        biased;
        outcome = connection.clone().call(fetch(HANG), Payload::new(), began + LIMIT) => assert_eq!(outcome, Err(CallError::TimedOut)),
        () = echo(&connection, MIB) => panic!("it takes far longer than the limit"),
    }
}

/// The node reports the timeout of a call that it has received. One that was never sent depends on the connection's timer.
#[tokio::test(start_paused = true)]
async fn an_unsent_call_times_out_before_earlier_calls_with_later_deadlines() {
    let connection = over_slow_link().await;
    for _ in 0..IN_FLIGHT_MAX {
        let id = connection.start(&fetch(HANG), Payload::new(), Instant::now() + LONG, drop);
        assert!(id.is_some());
    }
    // The timer is set for their deadline meanwhile.
    sleep(Duration::from_secs(1)).await;
    let began = Instant::now();
    let hasty = connection.call(fetch(1), Payload::new(), began + LIMIT);
    assert_eq!(hasty.await, Err(CallError::TimedOut));
    assert!(began.elapsed() < 2 * LIMIT);
}

#[tokio::test(start_paused = true)]
async fn small_calls_overtake_bodies() {
    let slot = || {
        let dial: Dial = Arc::new(|| Box::pin(async { Ok(over_slow_link().await) }));
        Slot::new(
            Lane::Metadata,
            dial,
            LONG,
            Reconnect::default(),
            Environment::os(),
        )
    };
    let pool = Pool {
        slots: vec![slot()],
        express: slot(),
        next: AtomicUsize::new(0),
    };
    let connection = async |is_small| {
        pool.connection(Lane::Metadata, is_small, Instant::now() + LONG)
            .await
            .unwrap()
    };
    let small = async {
        // The first small call that finds the congestion opens the other connection.
        sleep(Duration::from_secs(1)).await;
        connection(true).await;
        sleep(Duration::from_secs(1)).await;
        echo(&connection(true).await, 0).await;
    };
    let first = connection(false).await;
    tokio::select! {
        biased;
        () = echo(&first, MIB) => panic!("the small call has waited for the body"),
        () = small => {}
    }
}
