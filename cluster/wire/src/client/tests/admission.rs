//! Who is talked to: eras, certificates, feature levels, strangers and garbage.

use super::*;

#[tokio::test]
async fn an_older_era_is_refused_everything_but_the_way_to_the_newer_one() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    send(&transport, fetch(1), Payload::new()).await.unwrap();
    served.era.raise(Era(2));
    let outcome = send(&transport, fetch(1), Payload::new()).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::WrongCluster);
    send(&transport, ping(), Payload::new()).await.unwrap();
    transport.era.raise(Era(2));
    send(&transport, fetch(1), Payload::new()).await.unwrap();
}

/// Who was given up may be alive and not know: its answers must not count, or it would still vote.
#[tokio::test]
async fn an_answer_from_an_older_era_does_not_count_but_for_what_a_node_says_of_itself() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
    transport.era.raise(Era(2));
    let outcome = send(&transport, fetch(1), Payload::new()).await;
    assert_eq!(refused_with(outcome), NodeErrorCode::WrongCluster);
    send(&transport, ping(), Payload::new()).await.unwrap();
    served.era.raise(Era(2));
    send(&transport, fetch(1), Payload::new()).await.unwrap();
}

#[tokio::test]
async fn the_certificate_of_another_node_or_of_a_gateway_or_another_authority_is_not_taken_for_the_node()
 {
    let authority = authority();
    let foreign = Authority::create(CLUSTER).unwrap();
    for wrong in [
        identity(&authority, B, Role::Node),
        identity(&authority, A, Role::Gateway),
        identity(&foreign, A, Role::Node),
    ] {
        let (service, mut events) = Echo::watched();
        let served = Served::start(wrong, service).await;
        let transport = transport(&authority, &served);
        let outcome = send(&transport, ping(), Payload::new()).await;
        assert_unreachable(&outcome);
        assert!(events.try_recv().is_err());
    }
}

#[tokio::test]
async fn a_member_of_another_authority_is_refused_by_the_node() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    // It trusts the node, by knowing its authority; but its own certificate is another's.
    let foreign = identity(&Authority::create(CLUSTER).unwrap(), GATEWAY, Role::Gateway);
    let hello = hello_of(Some(CLUSTER));
    let tls = tls::stranger_config(authority.fingerprint()).unwrap();
    let mut with_certificate = ClientConfig::clone(&tls);
    let theirs = tls::client_config(&foreign).unwrap();
    with_certificate.client_auth_cert_resolver = Arc::clone(&theirs.client_auth_cert_resolver);
    let outcome = converse(&served, Arc::new(with_certificate), &hello, ping()).await;
    assert!(outcome.is_err(), "{outcome:?}");
    assert!(events.try_recv().is_err());
}

#[tokio::test]
async fn any_node_of_the_cluster_answers_at_an_address_and_says_who_it_is() {
    let authority = authority();
    let served = Served::start(identity(&authority, B, Role::Node), Echo::shared()).await;
    let member = client(
        &identity(&authority, GATEWAY, Role::Gateway),
        1,
        patient_client(),
    );
    let answer = member.ask(&served.address.to_string(), ping(), LONG).await;
    assert_eq!(answer, Ok((B, pong())));
    let other = Authority::create(CLUSTER).unwrap();
    let outsider = client(
        &identity(&other, GATEWAY, Role::Gateway),
        1,
        patient_client(),
    );
    let answer = outsider
        .ask(&served.address.to_string(), ping(), LONG)
        .await;
    assert_unreachable(&answer);
}

#[tokio::test]
async fn asking_at_an_address_needs_no_handshake_if_a_connection_is_open() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    // A relay in front of the node counts the connections.
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = relay.local_addr().unwrap().to_string();
    let connections = Arc::new(AtomicUsize::new(0));
    let (counted, behind) = (Arc::clone(&connections), served.address);
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            counted.fetch_add(1, Ordering::Relaxed);
            let mut far = TcpStream::connect(behind).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    let member = transport(&authority, &served);
    member.set_address(A, &address);
    assert_eq!(member.ask(&address, ping(), LONG).await, Ok((A, pong())));
    let sent = member.send(A, Lane::Metadata, ping(), Payload::new(), LONG);
    sent.await.unwrap();
    assert_eq!(connections.load(Ordering::Relaxed), 2);
    assert_eq!(member.ask(&address, ping(), LONG).await, Ok((A, pong())));
    assert_eq!(connections.load(Ordering::Relaxed), 2);
}

/// The previous release may be connected when the level rises: then it
/// could write over what it cannot read, or be counted on for what it does not keep.
#[tokio::test]
async fn whoever_cannot_do_the_feature_level_is_turned_away_connected_or_not() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let tls = tls::client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap();
    let hello = hello_of(Some(CLUSTER));
    let mut connected = Greeted::new(&served, Arc::clone(&tls), &hello)
        .await
        .unwrap();
    assert_eq!(connected.ask(ping()).await, Ok(FrameType::Response));
    let own = transport(&authority, &served);
    send(&own, ping(), Payload::new()).await.unwrap();
    served.era.raise_level(Level::NEWEST);
    let told = [
        connected.ask(ping()).await,
        converse(&served, tls, &hello, ping()).await,
    ];
    for told in told {
        let told = told.unwrap_err().to_string();
        assert!(told.contains("the cluster is at feature level 7"), "{told}");
    }
    send(&own, ping(), Payload::new()).await.unwrap();
    // And the other way round.
    let era = Arc::new(CurrentEra::default());
    let (to_old_node, _theirs) = over_memory_in(Arc::clone(&era)).await;
    era.raise_level(Level::NEWEST);
    let outcome = to_old_node.call(ping(), Payload::new(), Instant::now() + LONG);
    let told = outcome.await.unwrap_err().to_string();
    assert!(told.contains("release 0.6.0"), "{told}");
}

#[tokio::test]
async fn a_stranger_may_join_and_nothing_else() {
    let authority = authority();
    let (service, mut events) = Echo::watched();
    let served = Served::start(identity(&authority, A, Role::Node), service).await;
    let tls = tls::stranger_config(authority.fingerprint()).unwrap();
    for request in [ping(), fetch(1)] {
        for cluster in [None, Some(CLUSTER)] {
            let hello = hello_of(cluster);
            let outcome = converse(&served, Arc::clone(&tls), &hello, request.clone()).await;
            assert!(
                matches!(&outcome, Err(CallError::Refused(error)) if error.code == NodeErrorCode::Unauthorised),
                "{outcome:?}"
            );
        }
    }
    assert!(events.try_recv().is_err());
    let join = Request::Join(join_request());
    let outcome = converse(&served, tls, &hello_of(None), join).await;
    assert_eq!(outcome, Ok(FrameType::Response));
    assert_eq!(
        events.recv().await,
        Some(Event::Started(Peer::Stranger, "Join"))
    );
}

#[tokio::test]
async fn a_hello_that_the_certificate_does_not_bear_out_is_refused_with_the_reason() {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let tls = tls::client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap();
    let other_cluster = hello_of(Some(ClusterId([1; 16])));
    let other_sender = Hello {
        sender: B,
        ..hello_of(Some(CLUSTER))
    };
    for (hello, code) in [
        (other_cluster, NodeErrorCode::WrongCluster),
        (other_sender, NodeErrorCode::Unauthorised),
    ] {
        let outcome = converse(&served, Arc::clone(&tls), &hello, ping()).await;
        assert!(
            matches!(&outcome, Err(CallError::Refused(error)) if error.code == code),
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn garbage_at_the_port_does_no_harm_and_silence_is_cut() {
    let authority = authority();
    let options = ServerOptions {
        handshake_max: Duration::from_secs(5),
        unproved_max: 4,
        ..patient_server()
    };
    let node = identity(&authority, A, Role::Node);
    let served = Served::start_with(node, Echo::shared(), options).await;
    let transport = transport(&authority, &served);
    let garbage: [&[u8]; 4] = [
        b"GET / HTTP/1.1\r\n\r\n",
        &[0xff; 4096],
        &[0x16, 3, 1, 0xff, 0xff],
        &[],
    ];
    join_all(garbage.map(async |garbage| {
        let mut socket = TcpStream::connect(served.address).await.unwrap();
        socket.write_all(garbage).await.unwrap();
        // The server closes by itself; how much it says before does not matter.
        let mut rest = Vec::new();
        let _ = timeout(LONG, socket.read_to_end(&mut rest)).await.unwrap();
    }))
    .await;
    send(&transport, ping(), Payload::new()).await.unwrap();
    // Behind TLS too, before the hello and after it.
    let tls = tls::client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap();
    for says_hello in [false, true] {
        let address = served.address.to_string();
        let (mut stream, _) = connect(&address, tls::any_node(), Arc::clone(&tls))
            .await
            .unwrap();
        if says_hello {
            let era = CurrentEra::new(Era(1));
            say_hello(&mut stream, &hello_of(Some(CLUSTER)), &era, LONG)
                .await
                .unwrap();
        }
        stream.write_all(&[0x5a; 5000]).await.unwrap();
        stream.flush().await.unwrap();
        let mut rest = Vec::new();
        let _ = timeout(LONG, stream.read_to_end(&mut rest)).await.unwrap();
    }
    send(&transport, ping(), Payload::new()).await.unwrap();
}
