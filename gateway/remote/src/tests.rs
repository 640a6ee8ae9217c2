//! The client against scripted stores, with the clock paused.

mod downloads;
mod listings;
mod probes;
mod requests;

use crate::xml::url_decode;
use crate::{Credentials, ObjectRef, RemoteConfig, RemoteStore};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use http::{Request, Response};
use parking_lot::Mutex;
use ringfort_http_client::{BodyStream, HttpClient, HttpError, Limits, ResponseFuture};
use std::sync::Arc;
use std::time::Duration;

const ENDPOINT: &str = "https://store.invalid";
const OBJECT: ObjectRef<'static> = ObjectRef {
    bucket: "b",
    key: "k",
    version_id: Some("v1"),
};

type Reply = Result<Response<BodyStream>, HttpError>;
type Sent = Arc<Mutex<Vec<Request<Bytes>>>>;

struct FakeServer<F>(Mutex<F>, Sent);

impl<F: FnMut(&Request<Bytes>) -> Reply + Send> HttpClient for FakeServer<F> {
    fn send(&self, _: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        unreachable!("every response is streamed")
    }

    fn open(&self, request: Request<Bytes>, _: Duration) -> ResponseFuture<'_, BodyStream> {
        let reply = (self.0.lock())(&request);
        self.1.lock().push(request);
        Box::pin(async { reply })
    }
}

fn config(endpoint: &str) -> RemoteConfig {
    let credentials = Credentials {
        access_key: "id".to_owned(),
        secret_key: "secret".to_owned(),
        session_token: Some("token".to_owned()),
    };
    RemoteConfig {
        endpoint: endpoint.to_owned(),
        region: None,
        credentials,
    }
}

fn serve(
    endpoint: &str,
    handler: impl FnMut(&Request<Bytes>) -> Reply + Send + 'static,
) -> (RemoteStore, Sent) {
    let sent = Sent::default();
    let server = Arc::new(FakeServer(Mutex::new(handler), Arc::clone(&sent)));
    (
        RemoteStore::new(config(endpoint), server, Arc::new(|| 0)).unwrap(),
        sent,
    )
}

/// A store that gives these replies, and then goes away.
fn script(replies: Vec<Reply>) -> (RemoteStore, Sent) {
    let mut replies = replies.into_iter();
    serve(ENDPOINT, move |_| {
        replies.next().unwrap_or(Err(HttpError::TimedOut))
    })
}

fn reply(status: u16, headers: &[(&str, &str)], body: &str) -> Reply {
    let mut response = Response::builder().status(status);
    for (name, value) in headers {
        response = response.header(*name, *value);
    }
    Ok(response
        .body(stream::iter([Ok(Bytes::from(body.to_owned()))]).boxed())
        .unwrap())
}

fn ok(body: &str) -> Reply {
    reply(200, &[], body)
}

fn error(status: u16, code: &str) -> Reply {
    reply(
        status,
        &[],
        &format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code></Error>"),
    )
}

fn parameter(request: &Request<Bytes>, name: &str) -> String {
    let mut pairs = request.uri().query().unwrap_or_default().split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    url_decode(value.unwrap_or_default()).unwrap()
}
