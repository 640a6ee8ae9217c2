//! A source for imports: a cluster's bucket `source`, under the name `bucket`, behind a proxy that a test can make misbehave.

use super::denial::error;
use super::tier_store::decode;
use crate::clients::client::{Client, Request};
use crate::clients::cluster::Cluster;
use bytes::Bytes;
use http::{Method, Response};
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use std::collections::VecDeque;
use std::time::Duration;

const BUCKETS: &str = "<ListAllMyBucketsResult><Buckets><Bucket><Name>bucket</Name></Bucket></Buckets></ListAllMyBucketsResult>";

/// Gets the path with its query, and changes the response.
type Fault = Box<dyn FnMut(&str, &mut Response<Bytes>) + Send>;

/// The proxy. It panics at a request that is no read.
pub struct Source {
    cluster: Cluster,
    fault: Mutex<Fault>,
    /// The buckets that serve the next requests. The last one stays.
    buckets: Mutex<VecDeque<&'static str>>,
    /// The path and query of each request.
    pub requests: Mutex<Vec<String>>,
}

impl Source {
    /// One that works.
    #[must_use]
    pub fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            fault: Mutex::new(Box::new(|_, _| ())),
            buckets: Mutex::new(VecDeque::from(["source"])),
            requests: Mutex::default(),
        }
    }

    /// From now on, `fault` sees each response.
    pub fn misbehave(&self, fault: impl FnMut(&str, &mut Response<Bytes>) + Send + 'static) {
        *self.fault.lock() = Box::new(fault);
    }

    /// Leaves responses alone again.
    pub fn recover(&self) {
        self.misbehave(|_, _| ());
    }

    /// After so many more requests, it shows another of the cluster's buckets, as if it ran on another volume.
    pub fn serve_from(&self, bucket: &'static str, after_requests: usize) {
        let mut buckets = self.buckets.lock();
        *buckets = vec![buckets[0]; after_requests].into();
        buckets.push_back(bucket);
    }

    fn next_bucket(&self) -> &'static str {
        let mut buckets = self.buckets.lock();
        let bucket = buckets[0];
        if buckets.len() > 1 {
            buckets.pop_front();
        }
        bucket
    }

    async fn forward(&self, request: &http::Request<Bytes>) -> Response<Bytes> {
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
        let headers: Vec<_> = ["range", "user-agent", "x-amz-checksum-mode"]
            .into_iter()
            .filter_map(|name| Some((name, request.headers().get(name)?.to_str().ok()?)))
            .collect();
        let path = format!("/{}{}", self.next_bucket(), decode(key));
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
    fn send(&self, mut request: http::Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        super::wire::name_the_client(&mut request);
        Box::pin(async move {
            assert!(
                matches!(*request.method(), Method::GET | Method::HEAD),
                "the source is only read"
            );
            let uri = request.uri().path_and_query().map_or("", |it| it.as_str());
            self.requests.lock().push(uri.to_owned());
            let mut response = self.forward(&request).await;
            (self.fault.lock())(uri, &mut response);
            Ok(response)
        })
    }
}

/// Removes the versions whose entry in a listing contains `text`.
pub fn omit(response: &mut Response<Bytes>, text: &str) {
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
