//! The pooled client against a scripted server on loopback.

use crate::pooled::is_this_machine;
use crate::{HttpClient, HttpError, Limits, PooledClient};
use bytes::Bytes;
use http::{Request, Response};
use hyper_util::client::proxy::matcher::Matcher;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Gives this response to every request on one connection, and refuses further connections.
async fn server(response: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (input, mut output) = listener.accept().await.unwrap().0.into_split();
        drop(listener);
        let mut lines = BufReader::new(input).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if line.is_empty() {
                output.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    url
}

async fn get(client: &PooledClient, url: &str) -> Result<Response<Bytes>, HttpError> {
    let limits = Limits {
        timeout: Duration::from_secs(60),
        body_bytes_max: 4,
    };
    client
        .send(Request::get(url).body(Bytes::new()).unwrap(), limits)
        .await
}

#[tokio::test]
async fn a_connection_is_reused() {
    let url = server("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfour").await;
    let client = PooledClient::default();
    for _ in 0..2 {
        assert_eq!(get(&client, &url).await.unwrap().body(), "four");
        // The connection's task returns it to the pool.
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_redirect_is_returned() {
    let url = server("HTTP/1.1 307 Moved\r\nlocation: /b\r\ncontent-length: 0\r\n\r\n").await;
    let response = get(&PooledClient::default(), &url).await.unwrap();
    assert_eq!(response.status(), 307);
    assert_eq!(response.headers()["location"], "/b");
}

#[tokio::test]
async fn an_endless_body_ends_at_the_limit() {
    let url =
        server("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n")
            .await;
    let error = get(&PooledClient::default(), &url).await.unwrap_err();
    assert_eq!(error, HttpError::TooLarge(4));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_server_times_out() {
    let url = server("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nf").await;
    let error = get(&PooledClient::default(), &url).await.unwrap_err();
    assert_eq!(error, HttpError::TimedOut);
}

/// Refuses one request, and returns its head. Gives the address to send it to.
async fn recorder() -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let recording = tokio::spawn(async move {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > 2 {}
        stream.write_all(b"HTTP/1.1 403 No\r\n\r\n").await.unwrap();
        head
    });
    (address, recording)
}

#[tokio::test]
async fn a_path_goes_out_unchanged() {
    for path in ["/a/../b", "/.", "/a/%2E%2e/b", "//a//"] {
        let (address, head) = recorder().await;
        get(&PooledClient::default(), &format!("http://{address}{path}"))
            .await
            .unwrap();
        assert_eq!(head.await.unwrap().split(' ').nth(1), Some(path));
    }
}

#[tokio::test]
async fn a_proxy_gets_its_credentials_and_forwards_or_tunnels() {
    for (url, start) in [
        (
            "http://store.invalid/a/..",
            "GET http://store.invalid/a/.. ",
        ),
        ("https://store.invalid/a", "CONNECT store.invalid:443 "),
    ] {
        let (address, head) = recorder().await;
        let mut client = PooledClient::default();
        client.proxies = Arc::new(
            Matcher::builder()
                .all(format!("http://a:b@{address}"))
                .build_lossy(),
        );
        let outcome = get(&client, url).await;
        assert!(
            matches!(outcome, Ok(_) | Err(HttpError::Unreachable(_))),
            "{outcome:?}"
        );
        let head = head.await.unwrap();
        assert!(
            head.starts_with(start) && head.contains("Basic YTpi"),
            "{head}"
        );
    }
}

#[test]
fn this_machine_is_known_by_all_its_names() {
    for host in [
        "localhost",
        "a.LocalHost.",
        "127.0.0.2",
        "[::1]",
        "[::ffff:7f00:1]",
        "0.0.0.0",
    ] {
        assert!(is_this_machine(host), "{host}");
    }
    for host in ["localhost.example", "notlocalhost", "192.0.2.1"] {
        assert!(!is_this_machine(host), "{host}");
    }
}
