//! Writes as an SDK sends them: again and again under one invocation's id, through whichever gateway, until there is a
//! definite answer; and sometimes once more after that, as proxies do. It is one write all the same.
//!
//! Each has a key of its own and is made `If-None-Match: *`: the first try that was carried out must never be what refuses
//! the next.

use super::one::OneClient;
use crate::clients::body;
use crate::clients::client::{Conditional, Request};
use crate::recorded::line::{Kind, Line, Outcome};
use http::Method;
use std::time::Duration;

/// Tries of one write. What has no answer by then stays open.
const TRIES: usize = 12;

impl OneClient {
    pub(super) async fn write_once(&mut self, gateway: usize) -> Outcome {
        let id = self.new_id("");
        let body = body::of(&id).unwrap_or_default();
        let etag = body::etag(&body);
        self.register.written.lock().add(&id, &etag, &body);
        let name = &self.register.workload.name;
        let key = format!("{name}-once/{}-{}", self.number, self.operations);
        let path = self.path(&key);
        let headers = [
            ("if-none-match", "*"),
            ("amz-sdk-invocation-id", id.as_str()),
        ];
        let request = Request {
            headers: &headers,
            body,
            ..Request::new(Method::PUT, &path)
        };
        let called = self.register.cluster.stamp();
        let mut answers = Vec::new();
        for attempt in 0..TRIES {
            let gateway = (gateway + attempt) % self.register.cluster.gateways();
            let exchange = self.client.ask(gateway, request.clone()).await;
            let (returned, outcome) = exchange.outcome(Conditional::IfNoneMatch);
            let was_done = answers.iter().any(|(_, earlier)| *earlier == Outcome::Ok);
            answers.push((returned, outcome));
            let is_enough = was_done || outcome == Outcome::No;
            if is_enough || (outcome == Outcome::Ok && self.random.chance(700)) {
                break;
            }
            let wait = self.random.between(20, 300);
            tokio::time::sleep(Duration::from_millis(wait)).await;
        }
        let weightiest = [Outcome::No, Outcome::Ok, Outcome::Unknown, Outcome::Refused];
        let answer = weightiest
            .iter()
            .find_map(|wanted| answers.iter().find(|(_, outcome)| outcome == wanted));
        let (returned, outcome) = answer.copied().unwrap_or((None, Outcome::Unknown));
        let mut line = Line::new(self.number, 0, Kind::Put, called);
        line.key = Some(key.clone());
        line.value = Some(id);
        line.if_absent = true;
        self.note(line.answered(returned, outcome));
        self.get(gateway, &key).await
    }
}
