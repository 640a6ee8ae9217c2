//! The other end of these tests is rustls's own stream, which earlier releases use.

use super::*;
use crate::authority::Authority;
use crate::message::Role;
use crate::testing::{A, CLUSTER, GATEWAY, identity};
use crate::tls::{accept, any_node, chain, client_config, connect, provider, server_config};
use futures_util::FutureExt as _;
use ringfort_fuzz::fuzz;
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio_rustls::{TlsAcceptor, TlsConnector};

type Ours = TlsStream<DuplexStream>;
type Theirs = tokio_rustls::client::TlsStream<DuplexStream>;

fn configs() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let authority = Authority::create(CLUSTER).unwrap();
    (
        server_config(&identity(&authority, A, Role::Node)).unwrap(),
        client_config(&identity(&authority, GATEWAY, Role::Gateway)).unwrap(),
    )
}

/// Our server and their client, with `in_transit` bytes of room between them.
async fn pair(in_transit: usize) -> (Ours, Theirs) {
    let ((server, client), (near, far)) = (configs(), duplex(in_transit));
    let connecting = TlsConnector::from(client).connect(any_node(), far);
    let ((ours, name), theirs) = tokio::try_join!(accept(near, server), connecting).unwrap();
    assert_eq!(name.unwrap().id, GATEWAY);
    (ours, theirs)
}

/// Sends `len` bytes, and reads them in pieces.
async fn transfer(from: &mut impl Duplex, to: &mut impl Duplex, len: usize, piece: usize) {
    let mut sent = vec![0; len];
    blake3::Hasher::new()
        .finalize_xof()
        .fill(&mut sent[..len / 2]);
    let send = async {
        from.write_all(&sent).await.unwrap();
        from.flush().await.unwrap();
    };
    let mut received = vec![0xff; len];
    let receive = async {
        for piece in received.chunks_mut(piece) {
            to.read_exact(piece).await.unwrap();
        }
    };
    tokio::join!(send, receive);
    assert!(received == sent, "{len} bytes in pieces of {piece}");
}

#[tokio::test]
async fn data_arrives_however_it_is_cut() {
    let full = CONTENT_MAX_BYTES;
    for in_transit in [1_009, RECORD_MAX_BYTES + 2, 1 << 20] {
        let (mut ours, mut theirs) = pair(in_transit).await;
        for len in [1, full - 1, full, full + 1, 2 * BATCH_BYTES + 7] {
            for piece in [1_000, full, full + 1, len] {
                transfer(&mut ours, &mut theirs, len, piece).await;
                transfer(&mut theirs, &mut ours, len, piece).await;
            }
        }
    }
}

#[tokio::test]
async fn a_client_works_with_every_cipher() {
    let node = identity(&Authority::create(CLUSTER).unwrap(), A, Role::Node);
    for suite in &provider().cipher_suites {
        let only = CryptoProvider {
            cipher_suites: vec![*suite],
            ..(*provider()).clone()
        };
        let mut server = ServerConfig::builder_with_provider(only.into())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain(&node), node.key().der())
            .unwrap();
        server.send_tls13_tickets = 0;
        server.max_fragment_size = Some(100);
        let (near, far) = duplex(1 << 16);
        let connecting = connect(near, client_config(&node).unwrap(), any_node());
        let accepting = TlsAcceptor::from(Arc::new(server)).accept(far);
        let ((mut ours, name), mut theirs) = tokio::try_join!(connecting, accepting).unwrap();
        assert_eq!(name.unwrap().id, A);
        transfer(&mut ours, &mut theirs, 50_000, 50_000).await;
        transfer(&mut theirs, &mut ours, 50_000, 1_000).await;
    }
}

#[tokio::test]
async fn a_key_is_replaced_at_its_limit() {
    let (mut ours, mut theirs) = pair(4_096).await;
    ours.records_per_key = 3;
    transfer(&mut ours, &mut theirs, 50 * CONTENT_MAX_BYTES, 9_999).await;
    assert_eq!(ours.sending.key.records(), 50 % 3);
}

#[tokio::test]
async fn both_keys_are_replaced_when_the_peer_asks() {
    let (mut ours, mut theirs) = pair(4_096).await;
    for len in [1, 100, 1] {
        theirs.get_mut().1.refresh_traffic_keys().unwrap();
        transfer(&mut theirs, &mut ours, len, len).await;
        transfer(&mut ours, &mut theirs, len, len).await;
        assert_eq!(ours.sending.key.records(), 1);
    }
}

#[tokio::test]
async fn a_flood_of_key_updates_ends_the_connection() {
    let ((server, client), (near, far)) = (configs(), duplex(1 << 16));
    let both = tokio::try_join!(accept(near, server), connect(far, client, any_node()));
    let ((mut server, _), (mut client, _)) = both.unwrap();
    for updates in [WITHOUT_DATA_MAX, WITHOUT_DATA_MAX, WITHOUT_DATA_MAX + 1] {
        for _ in 0..updates {
            let update =
                std::future::poll_fn(|cx| client.poll_seal(cx, ContentType::Handshake, KEY_UPDATE));
            update.await.unwrap();
            client.sending.key = client.schedule.next_sending().unwrap();
        }
        client.write_u8(7).await.unwrap();
        client.flush().await.unwrap();
        assert_eq!(server.read_u8().await.is_ok(), updates <= WITHOUT_DATA_MAX);
    }
}

/// Sends the records of "ab" and "cd" as `tamper` joins them. Returns what is read before the error.
async fn read_tampered(piece: usize, tamper: impl Fn([Vec<u8>; 2]) -> Vec<u8>) -> Vec<u8> {
    let (mut ours, theirs) = pair(4_096).await;
    let (mut socket, mut tls) = theirs.into_inner();
    let records = [b"ab", b"cd"].map(|data| {
        io::Write::write_all(&mut tls.writer(), data).unwrap();
        let mut record = Vec::new();
        tls.write_tls(&mut record).unwrap();
        record
    });
    socket.write_all(&tamper(records)).await.unwrap();
    drop(socket);
    let (mut read, mut piece) = (Vec::new(), vec![0; piece]);
    while let Ok(count) = ours.read(&mut piece).await {
        assert!(count > 0, "a cut looks like the end");
        read.extend(&piece[..count]);
    }
    assert!(ours.read(&mut piece).await.is_err());
    read
}

#[tokio::test]
async fn nothing_is_read_from_a_changed_repeated_or_missing_record_on() {
    for piece in [1, 100] {
        assert_eq!(read_tampered(piece, |both| both.concat()).await, b"abcd");
        assert_eq!(read_tampered(piece, |[_, second]| second).await, b"");
        assert_eq!(
            read_tampered(piece, |[first, _]| first.repeat(2)).await,
            b"ab"
        );
        for at in 0..RECORD_MAX_BYTES - CONTENT_MAX_BYTES + 2 {
            let flip = |mut both: [Vec<u8>; 2]| {
                both[0][at] ^= 1;
                both.concat()
            };
            assert_eq!(read_tampered(piece, flip).await, b"", "byte {at}");
        }
    }
}

#[tokio::test]
async fn an_idle_stream_has_no_buffers_and_ends_cleanly() {
    let (mut ours, mut theirs) = pair(4_096).await;
    transfer(&mut ours, &mut theirs, 10, 1).await;
    transfer(&mut theirs, &mut ours, 10, 1).await;
    assert!(ours.read_u8().now_or_never().is_none());
    assert!(ours.sending.buffer.is_empty() && ours.receiving.buffer.is_empty());
    ours.shutdown().await.unwrap();
    assert_eq!(theirs.read(&mut [0]).await.unwrap(), 0);
    theirs.shutdown().await.unwrap();
    assert_eq!(ours.read(&mut [0]).await.unwrap(), 0);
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
    for sent in [b"GET / HTTP/1.1\r\n".to_vec(), endless] {
        let (near, mut far) = duplex(1 << 20);
        far.write_all(&sent).await.unwrap();
        let accepting = tokio::task::unconstrained(accept(near, configs().0));
        assert!(accepting.now_or_never().unwrap().is_err());
    }
}

/// A stranger can send any bytes, and can encrypt any content.
#[test]
fn fuzz_records() {
    let key = || {
        let (key, iv) = ([1; 32].into(), [2; 12].into());
        Key::new((0, rustls::ConnectionTrafficSecrets::Aes256Gcm { key, iv })).unwrap()
    };
    let open = |bytes: &[u8]| {
        let record = &bytes[..whole_len(bytes)?.ok_or(Error::DecryptError)?];
        let (mut apart, mut in_place) = (vec![0; plaintext_len(record)], record.to_vec());
        let content = key().open(record, &mut apart);
        assert_eq!(content, key().open_in_place(&mut in_place));
        if let Ok(Content::Data(len)) = content {
            assert_eq!(apart[..len], in_place[HEADER_BYTES..][..len]);
        }
        content
    };
    let seal = |plaintext: &[u8]| {
        let (kind, content) = plaintext.split_last().ok_or(Error::EncryptError)?;
        let mut record = vec![0; RECORD_MAX_BYTES];
        let len = key().seal((*kind).into(), content, &mut record)?;
        Ok::<_, Error>(record[..len].to_vec())
    };
    let plaintexts: [&[u8]; 3] = [b"data\x17\0\0", &[24, 0, 0, 1, 1, 22], &[1, 0, 21]];
    fuzz("TLS contents", &plaintexts, |input| open(&seal(input)?));
    let records = plaintexts.map(|it| seal(it).unwrap());
    fuzz("TLS records", &records, |input| {
        open(input).inspect(|_| assert!(records.iter().any(|it| input.starts_with(it))))
    });
}
