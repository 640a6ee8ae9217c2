//! Copies: each of one whole version of its source, which was there while it was copied.
//!
//! A copy is a write of its new key, with an id of its own in its metadata, and a read of its source.

use super::one::{COPY_ID, OneClient};
use crate::clients::body;
use crate::clients::client::{Answer, Conditional, Request};
use crate::clients::document::Element;
use crate::recorded::line::{Kind, Outcome};
use http::Method;

/// Which write an object is of: its body says so, but a copy's is another's.
#[must_use]
pub fn id_of(answer: &Answer) -> String {
    let copy = answer.header(COPY_ID).map(str::to_owned);
    copy.unwrap_or_else(|| body::id_of(&answer.body))
}

impl OneClient {
    pub(super) async fn copy(&mut self, gateway: usize, source: &str, number: u64) -> Outcome {
        let new_key = self.copy_key(number);
        let name = &self.register.workload.name;
        let id = format!("{name}-c{}-{}-copy", self.number, self.operations);
        self.register.written.lock().copies.insert(id.clone(), None);
        let (from, path) = (self.path(source), self.path(&new_key));
        let mut headers = vec![
            ("x-amz-copy-source", from.as_str()),
            ("x-amz-metadata-directive", "REPLACE"),
            (COPY_ID, id.as_str()),
        ];
        let if_absent = self.random.chance(300);
        let conditional = match if_absent {
            true => Conditional::IfNoneMatch,
            false => Conditional::No,
        };
        if if_absent {
            headers.push(("if-none-match", "*"));
        }
        let request = Request {
            headers: &headers,
            ..Request::new(Method::PUT, &path)
        };
        let exchange = self.client.ask(gateway, request).await;
        let (returned, outcome) = exchange.outcome(conditional);
        let mut read = self.line(Kind::Get, &exchange);
        read.key = Some(source.to_owned());
        let is_read = match &exchange.answer {
            Ok(answer) if outcome == Outcome::Ok => {
                let document = Element::parse(&answer.body).unwrap_or_default();
                let etag = document.text_of("ETag");
                let mut written = self.register.written.lock();
                let whose = written.bodies.get(etag).cloned();
                let whose = whose.unwrap_or_else(|| format!("never written: {etag}"));
                written.copies.insert(id.clone(), Some(whose.clone()));
                read.value = Some(whose);
                true
            }
            Ok(answer) => answer.code() == "NoSuchKey",
            Err(_) => false,
        };
        if is_read {
            self.note(read.answered(returned, Outcome::Ok));
        }
        let mut line = self.line(Kind::Put, &exchange);
        line.key = Some(new_key);
        line.value = Some(id);
        line.if_absent = if_absent;
        self.note(line.answered(returned, outcome))
    }

    /// What is wrong with a copy whose body is this write's, and whole.
    pub(super) fn torn_copy(&self, copy: &str, of: &str, answer: &Answer) -> Option<String> {
        let written = self.register.written.lock();
        let etag = body::etag(&answer.body);
        match written.copies.get(copy) {
            None => Some(format!("a copy {copy} that nobody made")),
            Some(Some(whose)) if whose != of => {
                Some(format!("the body of {of}, copied from {whose}"))
            }
            Some(_) if !written.etags.contains_key(of) => Some(format!("{of}, which nobody wrote")),
            Some(_) if etag != answer.etag() => Some(format!("ETag {}, not {etag}", answer.etag())),
            Some(_) => None,
        }
    }
}
