//! Both ends of a handshake, over loopback.

use super::*;
use crate::self_signed::{SelfSigned, self_signed};
use crate::{Pair, Trust};
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::net::TcpListener;

#[allow(
    clippy::disallowed_methods,
    reason = "clients judge by the system's clock"
)]
fn now_s() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
}

fn made(names: &[&str], now_s: u64) -> SelfSigned {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    self_signed(&names, now_s).unwrap()
}

fn pair(made: &SelfSigned) -> Pair {
    Pair::read(made.certificate.as_bytes(), made.key.as_bytes()).unwrap()
}

/// Greets clients and sends each of them "hello".
async fn serve(served: &Arc<Served>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, acceptor) = (listener.local_addr().unwrap(), served.acceptor().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            match acceptor.greet(stream, 1 << 10).await {
                Ok(Greeted::Tls(mut stream)) => {
                    stream.write_all(b"hello").await.unwrap();
                    stream.shutdown().await.unwrap();
                }
                Ok(Greeted::Http(stream)) => {
                    refuse_http(stream, "text/plain", "use TLS").await.unwrap()
                }
                Err(_) => {}
            }
        }
    });
    address
}

async fn ask(trust: &Trust, host: &str, address: SocketAddr) -> io::Result<String> {
    let stream = TcpStream::connect(address).await.unwrap();
    let mut text = String::new();
    trust
        .connect(host, stream)
        .await?
        .read_to_string(&mut text)
        .await?;
    Ok(text)
}

#[tokio::test]
async fn a_client_believes_the_server_that_it_means_and_no_other() {
    let own = made(&["s3.test", "127.0.0.1", "::1"], now_s());
    let address = serve(&Served::new(vec![pair(&own)])).await;
    let trust = Trust::only(own.authority.as_bytes()).unwrap();
    for host in ["s3.test", "127.0.0.1", "[::1]", "::1"] {
        assert_eq!(ask(&trust, host, address).await.unwrap(), "hello", "{host}");
    }
    assert!(ask(&trust, "other.test", address).await.is_err());
    let stranger = Trust::only(made(&["s3.test"], now_s()).authority.as_bytes()).unwrap();
    assert!(ask(&stranger, "s3.test", address).await.is_err());
    // Its own certificate will do too, for its own names.
    let pinned = Trust::only(own.certificate.as_bytes()).unwrap();
    assert!(ask(&pinned, "s3.test", address).await.is_ok());
    assert!(ask(&pinned, "other.test", address).await.is_err());
}

#[tokio::test]
async fn an_old_certificate_is_refused_even_if_it_is_trusted_itself() {
    let old = made(&["s3.test"], 1_500_000_000);
    let address = serve(&Served::new(vec![pair(&old)])).await;
    for trusted in [&old.authority, &old.certificate] {
        let trust = Trust::only(trusted.as_bytes()).unwrap();
        let error = ask(&trust, "s3.test", address).await.unwrap_err();
        assert!(error.to_string().contains("xpired"), "{error}");
    }
}

#[tokio::test]
async fn a_new_certificate_counts_from_the_next_connection_on() {
    let (old, new) = (made(&["s3.test"], now_s()), made(&["s3.test"], now_s()));
    let served = Served::new(vec![pair(&old)]);
    let address = serve(&served).await;
    let trust = Trust::only(new.authority.as_bytes()).unwrap();
    assert!(ask(&trust, "s3.test", address).await.is_err());
    served.replace(0, pair(&new));
    assert_eq!(ask(&trust, "s3.test", address).await.unwrap(), "hello");
}

#[tokio::test]
async fn plain_http_gets_an_answer_that_can_be_read() {
    let address = serve(&Served::new(vec![pair(&made(&["s3.test"], now_s()))])).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let body = vec![b'x'; 1 << 20];
    stream
        .write_all(b"PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: 1048576\r\n\r\n")
        .await
        .unwrap();
    stream.write_all(&body).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 400 Bad Request\r\n"),
        "{answer}"
    );
    assert!(answer.ends_with("\r\n\r\nuse TLS"), "{answer}");
}
