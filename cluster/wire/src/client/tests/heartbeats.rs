//! Either end cuts a connection that falls silent, and keeps one that sends heartbeats.

use super::*;

#[tokio::test]
async fn a_member_or_stranger_that_falls_silent_after_its_hello_is_cut_by_the_node() {
    let authority = authority();
    let options = ServerOptions {
        liveness: Liveness {
            silence_max: Duration::from_millis(500),
            ..Liveness::default()
        },
        ..patient_server()
    };
    let node = identity(&authority, A, Role::Node);
    let served = Served::start_with(node, Echo::shared(), options).await;
    let member = tls::client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap();
    let stranger = tls::stranger_config(authority.fingerprint()).unwrap();
    for (tls, cluster) in [(member, Some(CLUSTER)), (stranger, None)] {
        let address = served.address.to_string();
        let (mut stream, _) = connect(&address, tls::any_node(), tls).await.unwrap();
        let era = CurrentEra::new(Era(1));
        say_hello(&mut stream, &hello_of(cluster), &era, LONG)
            .await
            .unwrap();
        // Welcome and heartbeats, and then the end.
        let mut heard = Vec::new();
        let _ = timeout(LONG, stream.read_to_end(&mut heard)).await.unwrap();
        assert!(!heard.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_falls_silent_is_noticed_within_two_seconds() {
    let (connection, _theirs) = over_memory().await;
    let started = Instant::now();
    let outcome = connection
        .call(ping(), Payload::new(), started + LONG)
        .await;
    assert_unreachable(&outcome);
    assert!(
        started.elapsed() <= Duration::from_millis(2100),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_sends_heartbeats_may_take_as_long_as_the_deadline() {
    let (connection, theirs) = over_memory().await;
    let (mut read, mut write) = tokio::io::split(theirs);
    let beats = tokio::spawn(async move {
        loop {
            let beat = Frame::bare(Label::plain(FrameType::Heartbeat, Era(1)));
            if crate::link::write_one(&mut write, beat, LONG)
                .await
                .is_err()
            {
                return;
            }
            tokio::time::sleep(Liveness::default().heartbeat).await;
        }
    });
    let swallowed = tokio::spawn(async move {
        let mut sink = [0; 4096];
        while read.read(&mut sink).await.is_ok_and(|count| count > 0) {}
    });
    let started = Instant::now();
    let outcome = connection
        .call(ping(), Payload::new(), started + LONG)
        .await;
    assert_eq!(outcome, Err(CallError::TimedOut));
    assert!(started.elapsed() >= LONG);
    beats.abort();
    swallowed.abort();
}
