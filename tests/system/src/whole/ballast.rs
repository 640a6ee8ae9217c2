//! One large object, written before the faults begin. Each of its chunks fills a tiny segment, so every disk has hundreds.

use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use super::settings::{REPLICAS, Settings, coordinator};
use crate::clients::client::{Client, Request, create_bucket};
use bytes::Bytes;
use http::Method;
use std::time::Duration;

const BUCKET: &str = "ballast";
const PATH: &str = "/ballast/object";
const CHUNKS_PER_DISK: usize = 200;
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Ballast;

impl Part for Ballast {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            create_bucket(run.clients, BUCKET).await?;
            let request = Request {
                body: body(run.settings),
                ..Request::new(Method::PUT, PATH)
            };
            Client::new(run.clients, PATIENCE)
                .insist(request)
                .await
                .map(drop)
        })
    }

    fn judge<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            report.check(Promise::ReadsBack, read_back(run).await);
            Ok(())
        })
    }
}

fn body(settings: &Settings) -> Bytes {
    let chunks = CHUNKS_PER_DISK * usize::from(settings.nodes) / usize::from(REPLICAS);
    let len = chunks * coordinator().chunk_bytes;
    (0..=250).cycle().take(len).collect()
}

async fn read_back(run: Run<'_>) -> Result<(), String> {
    let mut client = Client::new(run.clients, PATIENCE);
    let answer = client.insist(Request::new(Method::GET, PATH)).await?;
    match answer.body == body(run.settings) {
        true => Ok(()),
        false => Err(format!("{PATH} has other bytes than were written")),
    }
}
