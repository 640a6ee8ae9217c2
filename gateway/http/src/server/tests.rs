//! Tests what a client receives while the document of its response is still being produced.

use super::guard::ConnectionState;
use super::outgoing::OutgoingBody;
use super::request::end_with_connection;
use crate::exchange::{KeepAliveBody, ResponseBody};
use crate::metrics::InFlight;
use bytes::Bytes;
use http::{Request, Response};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::write::DECLARATION;
use ringfort_s3::xml::write_object::copy_object;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

/// Returns the raw response, head and body, for a document that takes 12 seconds to produce.
async fn answer(version: &str, document: Option<String>) -> String {
    let (mut client, server) = tokio::io::duplex(64 * 1024);
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let document = document.clone();
        let document = async move {
            sleep(Duration::from_secs(12)).await;
            document.map(Bytes::from)
        };
        let lasting = KeepAliveBody::new(document, std::future::ready(None));
        let mut answer = Response::new(ResponseBody::Lasting(lasting));
        end_with_connection(&mut answer, request.version());
        let mark = ConnectionState::new(String::new(), None).mark();
        let held = (mark, InFlight::request(), None);
        let answer = answer.map(|body| OutgoingBody::new(body, "CopyObject", None, held));
        std::future::ready(Ok::<_, Infallible>(answer))
    });
    let serving = http1::Builder::new().serve_connection(TokioIo::new(server), service);
    // Ignore the result, because an aborted response ends the connection with an error.
    tokio::spawn(async move { drop(serving.await) });

    let request = format!("PUT /b/k {version}\r\nhost: h\r\nconnection: keep-alive\r\n\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut read = Vec::new();
    while !(read.ends_with(b"\r\n0\r\n\r\n")) {
        match client.read_u8().await {
            Ok(byte) => read.push(byte),
            Err(_) => break,
        }
    }
    String::from_utf8(read).unwrap()
}

#[tokio::test(start_paused = true)]
async fn white_space_stands_between_the_declaration_and_the_document() {
    let documents = [
        copy_object("e", 0, &Default::default()),
        S3Error::new(ErrorCode::InternalError).to_xml("/b/k", "r", "h"),
    ];
    for document in documents {
        let read = answer("HTTP/1.1", Some(document.clone())).await;
        let (head, body) = read.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 OK"), "{head}");
        assert!(head.contains("transfer-encoding: chunked"), "{head}");
        let rest = document.strip_prefix(DECLARATION).unwrap();
        let chunks: String = [DECLARATION, " ", " ", rest]
            .iter()
            .map(|chunk| format!("{:X}\r\n{chunk}\r\n", chunk.len()))
            .collect();
        assert_eq!(body, format!("{chunks}0\r\n\r\n"));
    }
}

/// HTTP/1.0 has no chunked encoding, so the client reads until the connection closes. nginx uses HTTP/1.0 by default when it
/// proxies.
#[tokio::test(start_paused = true)]
async fn a_client_of_http_1_0_gets_it_without_chunks_and_then_the_end() {
    let document = copy_object("e", 0, &Default::default());
    let read = answer("HTTP/1.0", Some(document.clone())).await;
    let (head, body) = read.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.0 200 OK"), "{head}");
    assert!(head.contains("connection: close"), "{head}");
    assert!(
        !head.contains("keep-alive") && !head.contains("chunked"),
        "{head}"
    );
    let rest = document.strip_prefix(DECLARATION).unwrap();
    assert_eq!(body, format!("{DECLARATION}  {rest}"));
}

#[tokio::test(start_paused = true)]
async fn an_answer_without_a_document_never_looks_whole() {
    let read = answer("HTTP/1.1", None).await;
    assert!(!read.ends_with("0\r\n\r\n"), "{read}");
}
