//! A planned switch whose fence meets writes half-way. Each of them must end up at both sites or at neither.
//!
//! The switches amid faults cannot demand that, because it takes an answer from every replica.

use super::clients::ask;
use super::ends::End;
use super::{BUCKET, Pair};
use crate::clients::body;
use crate::clients::client::Request;
use crate::model::digest::md5_base64;
use crate::random::{Random, mix};
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::rest::await_rest;
use crate::whole::stores::contents::check_equal;
use futures_util::future::join_all;
use http::Method;
use std::time::Duration;
use tokio::time::sleep;

const PREFIX: &str = "straggler/";
const WRITERS: u64 = 8;
const WRITES_MAX: usize = 10;

impl Pair {
    /// Switches the pair's own bucket from the first site, which is at rest, and back.
    pub(super) async fn switch_amid_stragglers(&self, run: Run<'_>) -> Result<(), String> {
        let [first, second] = &self.ends(run)?;
        let writers = (0..WRITERS).map(|writer| self.write_until_fenced(run, first, writer));
        let (switched, acknowledged) =
            tokio::join!(self.hand_over(run, first, second), join_all(writers));
        switched?;
        // Repairs choose whatever is still undecided.
        await_rest(run.cluster, true).await?;
        let mut here = first.bucket().listing().await?;
        let mut there = second.bucket().listing().await?;
        for contents in [&mut here, &mut there] {
            contents.retain(|key, _| key.starts_with(PREFIX));
        }
        let outcome = match acknowledged
            .iter()
            .flatten()
            .find(|it| !there.contains_key(*it))
        {
            Some(key) => Err(format!("the switch has lost {key}")),
            None => check_equal(&here, &there),
        };
        self.check(Promise::SwitchComplete, outcome);
        self.hand_over(run, second, first).await
    }

    /// Returns the keys that were acknowledged. Each is new, so that no later write decides it.
    async fn write_until_fenced(&self, run: Run<'_>, end: &End, writer: u64) -> Vec<String> {
        let (mut random, mut acknowledged) =
            (Random::new(mix(mix(self.seed ^ 7) ^ writer)), Vec::new());
        for _ in 0..WRITES_MAX {
            sleep(Duration::from_millis(random.between(0, 100))).await;
            let (name, on_time) = (format!("{:x}", random.bits()), random.index(3));
            let body = body::of(&body::id(&name, 100)).unwrap_or_default();
            let key = format!("{PREFIX}{name}");
            let (path, md5) = (format!("/{BUCKET}/{key}"), md5_base64(&body));
            let request = Request {
                headers: &[("content-md5", md5.as_str())],
                body,
                ..Request::new(Method::PUT, &path)
            };
            let write = Box::pin(ask(end, request, &mut random));
            let answer = run
                .cluster
                .world
                .network
                .straggle(&key, on_time, write)
                .await;
            if answer.is_none_or(|it| !it.status().is_success()) {
                break;
            }
            acknowledged.push(key);
        }
        acknowledged
    }
}
