//! TLS and the bytes that bypass it, on one socket.

use super::*;
use crate::authority::Authority;
use crate::message::Role;
use crate::socket::BYPASS_MARKER;
use crate::testing::{A, CLUSTER, GATEWAY, identity};
use crate::tls::{any_node, client_config, server_config};
use futures_util::FutureExt as _;
use std::future::poll_fn;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

type Client = tokio_rustls::client::TlsStream<DuplexStream>;

fn configs() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let authority = Authority::create(CLUSTER).unwrap();
    (
        server_config(&identity(&authority, A, Role::Node)).unwrap(),
        client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap(),
    )
}

/// Our server and a plain rustls client, with `in_transit` bytes of room between them.
async fn pair(in_transit: usize) -> (TlsStream<DuplexStream>, Client) {
    let ((server, client), (near, far)) = (configs(), duplex(in_transit));
    let connecting = TlsConnector::from(client).connect(any_node(), far);
    let ((server, name), client) = tokio::try_join!(accept(near, server), connecting).unwrap();
    assert_eq!(name.unwrap().id, GATEWAY);
    (server, client)
}

#[tokio::test]
async fn records_key_updates_and_payloads_alternate_however_they_are_cut() {
    // Payloads that look like markers and like TLS records.
    let rounds = [
        (1, BYPASS_MARKER),
        (5, 23),
        (40_000, BYPASS_MARKER),
        (16_384, 23),
        (2, 0),
    ];
    for in_transit in [7, 1_009, 1 << 20] {
        let (mut server, mut client) = pair(in_transit).await;
        let send = async {
            for (len, byte) in rounds {
                client.write_all(&vec![1; len]).await.unwrap();
                if byte == 23 {
                    client.get_mut().1.refresh_traffic_keys().unwrap();
                }
                client.flush().await.unwrap();
                let payload = [vec![BYPASS_MARKER], vec![byte; len]].concat();
                client.get_mut().0.write_all(&payload).await.unwrap();
            }
        };
        let receive = async {
            let mut bypass = server.below_tls();
            for (len, byte) in rounds {
                let mut read = vec![9; len];
                server.read_exact(&mut read).await.unwrap();
                assert!(read == vec![1; len]);
                poll_fn(|cx| bypass.poll_skip_marker(cx)).await.unwrap();
                bypass.read_exact(&mut read).await.unwrap();
                assert!(read == vec![byte; len]);
            }
        };
        tokio::join!(send, receive);
    }
}

#[tokio::test]
async fn bytes_outside_tls_are_never_taken_for_bytes_inside() {
    let (mut server, mut client) = pair(4_096).await;
    client
        .get_mut()
        .0
        .write_all(&[BYPASS_MARKER, 1])
        .await
        .unwrap();
    assert!(server.read_u8().await.is_err());
}

#[tokio::test]
async fn a_missing_payload_is_an_error() {
    let (server, mut client) = pair(4_096).await;
    client.write_u8(1).await.unwrap();
    assert!(poll_fn(|cx| server.poll_skip_marker(cx)).await.is_err());
}

#[tokio::test]
async fn a_refused_peer_is_told_why() {
    let (near, far) = duplex(1 << 16);
    let (refused, refusing) = tokio::join!(
        accept(near, configs().0),
        connect(far, configs().1, any_node())
    );
    let why = refusing.err().unwrap().to_string();
    assert!(why.contains("invalid peer certificate"), "{why}");
    let why = refused.err().unwrap().to_string();
    assert!(why.contains("received fatal alert"), "{why}");
}

#[tokio::test]
async fn other_protocols_and_endless_handshakes_are_refused_at_once() {
    let long_hello = [22, 3, 1, 0, 4, 1, 0, 0xff, 0];
    let more = [&[22, 3, 1, 0, 100][..], &[0; 100]].concat();
    let endless = [&long_hello[..], &more.repeat(200)].concat();
    for sent in [b"GET / HTTP/1.1\r\n".to_vec(), vec![BYPASS_MARKER], endless] {
        let (near, mut far) = duplex(1 << 20);
        far.write_all(&sent).await.unwrap();
        let accepting = tokio::task::unconstrained(accept(near, configs().0));
        assert!(accepting.now_or_never().unwrap().is_err());
    }
}
