//! The receiver of both sites' notifications about new objects.

use crate::whole::stores::denial::respond;
use bytes::Bytes;
use http::Request;
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Default)]
pub(in super::super) struct Webhook {
    /// Each version's id, with the side that has announced it.
    pub(super) announced: Mutex<BTreeSet<(String, usize)>>,
}

impl HttpClient for Webhook {
    fn send(&self, request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        let side = usize::from(request.uri().path() == "/1");
        let message: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        let records = message["Records"].as_array().into_iter().flatten();
        let ids = records.filter_map(|it| it["s3"]["object"]["versionId"].as_str());
        self.announced
            .lock()
            .extend(ids.map(|id| (id.to_owned(), side)));
        Box::pin(async { Ok(respond(200, Bytes::new())) })
    }
}
