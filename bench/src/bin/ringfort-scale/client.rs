//! Requests that have to succeed, and how long they took.

use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_bench::connection::{Call, Connection, Tcp};
use ringfort_bench::encode;
use ringfort_bench::sign::Signer;
use std::time::{Duration, Instant};
use time::OffsetDateTime;

pub(crate) struct Client(Connection<Tcp>);

pub(crate) struct Reply {
    /// Empty without versioning.
    pub(crate) version_id: String,
    pub(crate) body: String,
    pub(crate) took: Duration,
}

impl Client {
    pub(crate) fn new(address: &str, signer: Signer) -> Self {
        Self(Connection::new(Tcp(address.to_owned()), signer, false))
    }

    pub(crate) async fn send(
        &mut self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: &'static [u8],
    ) -> Result<Reply, String> {
        let call = Call {
            query: &encode::query(query),
            pieces: vec![Bytes::from_static(body)],
            ..Call::new(method.clone(), path)
        };
        let began = Instant::now();
        let sent = self.0.send(call, OffsetDateTime::now_utc()).await;
        let took = began.elapsed();
        let (head, body) = sent.map_err(|why| format!("{method} {path}: {why}"))?;
        let body = String::from_utf8_lossy(&body).into_owned();
        if !head.status.is_success() {
            return Err(format!("{method} {path}: {} {body}", head.status));
        }
        let id = head.headers.get("x-amz-version-id");
        let version_id = id.and_then(|id| id.to_str().ok()).unwrap_or("").to_owned();
        Ok(Reply {
            version_id,
            body,
            took,
        })
    }

    /// Times a GET that has to return `body`.
    pub(crate) async fn get(
        &mut self,
        path: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Duration, String> {
        let reply = self.send(Method::GET, path, query, b"").await?;
        match reply.body.as_bytes() == body {
            true => Ok(reply.took),
            false => Err(format!("GET {path} returned a wrong body")),
        }
    }

    pub(crate) async fn exists(&mut self, path: &str) -> Result<bool, String> {
        let sent = self
            .0
            .send(Call::new(Method::HEAD, path), OffsetDateTime::now_utc());
        let (head, _) = sent.await.map_err(|why| format!("HEAD {path}: {why}"))?;
        match head.status {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            status => Err(format!("HEAD {path}: {status}")),
        }
    }
}

impl Reply {
    /// The keys of a listing.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let entries = self.body.split("<Key>").skip(1);
        entries.filter_map(|rest| Some(rest.split_once('<')?.0))
    }
}

/// One line of the report. On a busy machine, the minimum says most about the work that a request takes.
pub(crate) fn summary(name: &str, mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let ms = |percent: usize| {
        let time = times.get(times.len() * percent / 100);
        time.map_or(f64::NAN, |time| time.as_secs_f64() * 1e3)
    };
    format!(
        "  {name:<28} min {:>6.2} ms  p50 {:>7.2} ms  p99 {:>7.2} ms  {:>6} requests",
        ms(0),
        ms(50),
        ms(99),
        times.len()
    )
}
