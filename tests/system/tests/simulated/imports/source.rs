//! A source for imports: the cluster's own bucket `source`, under the name `bucket`, behind a proxy that a test can make misbehave.

use bytes::Bytes;
use http::{Method, Response};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use ringfort_tests::clients::client::{Client, Request};
use ringfort_tests::clients::cluster::Cluster;
use std::time::Duration;

const BUCKETS: &str = "<ListAllMyBucketsResult><Buckets><Bucket><Name>bucket</Name></Bucket></Buckets></ListAllMyBucketsResult>";

/// Gets the path with its query, and changes the response.
type Fault = Box<dyn FnMut(&str, &mut Response<Bytes>) + Send>;

pub(super) struct Source {
    cluster: Cluster,
    fault: Mutex<Fault>,
    /// The path and query of each request.
    pub(super) requests: Mutex<Vec<String>>,
}

impl Source {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            fault: Mutex::new(Box::new(|_, _| ())),
            requests: Mutex::default(),
        }
    }

    pub(super) fn misbehave(&self, fault: impl FnMut(&str, &mut Response<Bytes>) + Send + 'static) {
        *self.fault.lock() = Box::new(fault);
    }

    pub(super) fn recover(&self) {
        self.misbehave(|_, _| ());
    }

    async fn forward(&self, request: &http::Request<Bytes>) -> Response<Bytes> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
        let Some(key) = request.uri().path().strip_prefix("/bucket") else {
            return Response::new(BUCKETS.into());
        };
        let pairs = request
            .uri()
            .query()
            .unwrap_or_default()
            .split_terminator('&');
        let pairs: Vec<_> = pairs
            .map(|it| it.split_once('=').unwrap_or((it, "")))
            .map(|(name, value)| (name, decode(value)))
            .collect();
        let query: Vec<_> = pairs
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let headers: Vec<_> = ["range", "x-amz-checksum-mode"]
            .into_iter()
            .filter_map(|name| Some((name, request.headers().get(name)?.to_str().ok()?)))
            .collect();
        let path = format!("/source{}", decode(key));
        let request = Request {
            query: &query,
            headers: &headers,
            ..Request::new(request.method().clone(), &path)
        };
        let answer = Client::new(&self.cluster, Duration::from_secs(60))
            .ask(0, request)
            .await
            .answer;
        answer.map_or_else(
            |_| error(503, "ServiceUnavailable", ""),
            |it| Response::from_parts(it.head, it.body),
        )
    }
}

impl HttpClient for Source {
    fn send(&self, request: http::Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            assert!(
                matches!(*request.method(), Method::GET | Method::HEAD),
                "the source is only read"
            );
            let uri = request.uri().path_and_query().unwrap().as_str();
            self.requests.lock().push(uri.to_owned());
            let mut response = self.forward(&request).await;
            (self.fault.lock())(uri, &mut response);
            Ok(response)
        })
    }
}

pub(super) fn error(status: u16, code: &str, message: &str) -> Response<Bytes> {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    Response::builder()
        .status(status)
        .body(body.into())
        .unwrap()
}

/// Removes the versions whose entry in a listing contains `text`.
pub(super) fn omit(response: &mut Response<Bytes>, text: &str) {
    let listing = String::from_utf8_lossy(response.body());
    let entries =
        listing
            .split_inclusive("</Version>")
            .map(|piece| match piece.split_once("<Version>") {
                Some((before, entry)) if entry.contains(text) => before,
                _ => piece,
            });
    *response = Response::new(entries.collect::<String>().into());
}
