//! Connections for chunks that leave TLS, as a wiretap sees them.

use super::*;
use parking_lot::Mutex;

/// [`Echo`] answers a fetch of this length with as many bytes `x`.
const LEN: u32 = 0x4_0078;

/// A transport whose connections pass a proxy. The proxy keeps what the node sends, and can flip a bit in the middle.
async fn tapped(
    has_unencrypted_chunks: bool,
    flips: bool,
) -> (Arc<TcpTransport>, Arc<Mutex<Vec<u8>>>) {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let options = ClientOptions {
        has_unencrypted_chunks,
        ..patient_client()
    };
    let transport = transport_with(&authority, &served, options);
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    transport.set_address(A, &proxy.local_addr().unwrap().to_string());
    let heard = Arc::<Mutex<Vec<u8>>>::default();
    let tape = Arc::clone(&heard);
    tokio::spawn(async move {
        let served = served;
        while let Ok((near, _)) = proxy.accept().await {
            let far = TcpStream::connect(served.address).await.unwrap();
            let ((mut asks, mut back), (mut answers, mut forth)) =
                (near.into_split(), far.into_split());
            tokio::spawn(async move { tokio::io::copy(&mut asks, &mut forth).await });
            let tape = Arc::clone(&tape);
            tokio::spawn(async move {
                let (mut buffer, mut passed) = (vec![0; 4096], 0);
                while let Ok(count @ 1..) = answers.read(&mut buffer).await {
                    buffer[0] ^= u8::from(flips && (passed..passed + count).contains(&100_000));
                    passed += count;
                    tape.lock().extend_from_slice(&buffer[..count]);
                    back.write_all(&buffer[..count]).await?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    (transport, heard)
}

#[tokio::test]
async fn only_chunks_are_readable_and_only_on_request() {
    for is_asked in [false, true] {
        for lane in Lane::ALL {
            let (transport, heard) = tapped(is_asked, false).await;
            let answer = transport
                .send(A, lane, fetch(LEN), Payload::new(), LONG)
                .await;
            assert!(answer.unwrap().1 == vec![b'x'; LEN as usize]);
            let is_readable = heard.lock().chunks(64).any(|piece| piece == [b'x'; 64]);
            assert_eq!(is_readable, is_asked && lane == Lane::Chunks, "{lane:?}");
        }
    }
}

#[tokio::test]
async fn nothing_else_is_served_without_tls() {
    let (transport, _) = tapped(true, false).await;
    let answer = send(&transport, ping(), Payload::new()).await;
    assert_eq!(refused_with(answer), NodeErrorCode::Unauthorised);
}

#[tokio::test]
async fn a_flipped_bit_is_noticed_without_tls() {
    let (transport, _) = tapped(true, true).await;
    let answer = send(&transport, fetch(LEN), Payload::new()).await;
    let error = answer.map(drop).unwrap_err();
    assert!(error.to_string().contains("checksum"), "{error}");
}

#[tokio::test]
async fn a_sealed_payload_bypasses_tls_and_its_header_does_not() {
    let Request::FetchChunk(request) = fetch(LEN) else {
        unreachable!()
    };
    for has_left_tls in [false, true] {
        let (transport, heard) = tapped(has_left_tls, false).await;
        let sealed = Request::FetchSealedChunk(request.clone().into());
        let calls = (0..5).map(|_| send(&transport, sealed.clone(), Payload::new()));
        for answer in futures_util::future::join_all(calls).await {
            assert!(answer.unwrap().1 == vec![b'x'; LEN as usize]);
        }
        let heard = heard.lock();
        assert!(heard.chunks(64).any(|piece| piece == [b'x'; 64]));
        assert_eq!(
            heard.windows(6).any(|piece| piece == b"RFW\x01\x0f\x00"),
            has_left_tls
        );
    }
}
