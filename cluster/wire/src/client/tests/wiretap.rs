//! What a wiretap sees of a connection.

use super::*;
use parking_lot::Mutex;

/// [`Echo`] answers a fetch of this length with as many bytes `x`.
const LEN: u32 = 0x4_0078;

/// A transport whose connections pass a proxy. The proxy keeps what the node sends.
async fn tapped() -> (Arc<TcpTransport>, Arc<Mutex<Vec<u8>>>) {
    let authority = authority();
    let served = Served::start(identity(&authority, A, Role::Node), Echo::shared()).await;
    let transport = transport(&authority, &served);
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
                let mut buffer = vec![0; 4096];
                while let Ok(count @ 1..) = answers.read(&mut buffer).await {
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
async fn a_plaintext_chunk_is_unreadable_on_every_lane() {
    for lane in Lane::ALL {
        let (transport, heard) = tapped().await;
        let answer = transport
            .send(A, lane, fetch(LEN), Payload::new(), LONG)
            .await;
        assert!(answer.unwrap().1 == vec![b'x'; LEN as usize]);
        let is_readable = heard.lock().chunks(64).any(|piece| piece == [b'x'; 64]);
        assert!(!is_readable, "{lane:?}");
    }
}

#[tokio::test]
async fn a_sealed_payload_bypasses_tls_and_its_header_does_not() {
    let Request::FetchChunk(request) = fetch(LEN) else {
        unreachable!()
    };
    let (transport, heard) = tapped().await;
    let sealed = Request::FetchSealedChunk(request.clone().into());
    let calls = (0..5).map(|_| send(&transport, sealed.clone(), Payload::new()));
    for answer in futures_util::future::join_all(calls).await {
        assert!(answer.unwrap().1 == vec![b'x'; LEN as usize]);
    }
    let heard = heard.lock();
    assert!(heard.chunks(64).any(|piece| piece == [b'x'; 64]));
    assert!(!heard.windows(6).any(|piece| piece == b"RFW\x01\x0f\x00"));
}
