//! Uploads in parts, and the race for their end: one list of parts, or another, or an Abort; exactly one of them, and
//! never a mixture.

use super::one::OneClient;
use crate::clients::body;
use crate::clients::client::{Client, Conditional, Exchange, Request};
use crate::clients::document::Element;
use crate::model::digest::etag_of_parts;
use crate::model::upload::PART_BYTES_MIN;
use crate::recorded::line::{Kind, Outcome};
use bytes::Bytes;
use futures_util::future::join_all;
use http::{Method, StatusCode};
use std::fmt::Write as _;

/// One that wants to end an upload.
struct Rival {
    /// The write whose object it would make; an Abort makes none.
    id: Option<String>,
    document: Bytes,
    /// Only where nothing is.
    if_absent: bool,
}

/// What says that an upload cannot be ended so: it has ended, or its parts are not what they were.
const NOT_TO_BE_ENDED: [&str; 4] = [
    "NoSuchUpload",
    "InvalidPart",
    "InvalidPartOrder",
    "EntityTooSmall",
];

impl OneClient {
    pub(super) async fn upload(&mut self, gateway: usize, key: &str) -> Outcome {
        let path = self.path(key);
        let class = self.register.workload.class_header();
        let request = Request {
            query: &[("uploads", "")],
            headers: class.as_slice(),
            ..Request::new(Method::POST, &path)
        };
        let exchange = self.client.ask(gateway, request).await;
        let Some(upload) = upload_id(&exchange) else {
            // An upload without parts or an end changes nothing that anybody sees.
            self.operations += 1;
            return Outcome::Refused;
        };
        let mut rivals = Vec::new();
        for number in 0..self.random.between(1, 2) {
            let id = self.new_id(["", "-or"][usize::from(number > 0)]);
            let parts = self.upload_parts(gateway, &path, &upload, &id, 1 + 20 * number);
            let document = match parts.await {
                Ok(document) => document,
                Err(Some(gone)) => {
                    // Nobody has ended it: as if an Abort had found it ended.
                    let mut line = self.line(Kind::Abort, &gone);
                    line.key = Some(key.to_owned());
                    line.ends = Some(upload);
                    return self.note(line.answered(Some(gone.returned), Outcome::No));
                }
                Err(None) => {
                    self.operations += 1;
                    return Outcome::Refused;
                }
            };
            rivals.push(Rival {
                id: Some(id),
                document,
                if_absent: self.random.chance(200),
            });
        }
        if self.random.chance(400) {
            rivals.push(Rival {
                id: None,
                document: Bytes::new(),
                if_absent: false,
            });
        }
        while self.rivals.len() < rivals.len() {
            let client = Client::new(&self.register.cluster, self.register.workload.patience);
            self.rivals.push(client);
        }
        let gateways = self.register.cluster.gateways();
        let asking = self.rivals.iter_mut().zip(&rivals).enumerate();
        let asking = asking.map(|(number, (client, rival))| {
            end(client, (gateway + number) % gateways, &path, &upload, rival)
        });
        let ended = join_all(asking).await;
        let mut last = Outcome::Ok;
        for (exchange, rival) in ended.into_iter().zip(rivals) {
            let kind = if rival.id.is_some() {
                Kind::Put
            } else {
                Kind::Abort
            };
            let conditional = match rival.if_absent {
                true => Conditional::IfNoneMatch,
                false => Conditional::No,
            };
            let (returned, mut outcome) = exchange.outcome(conditional);
            let is_about_the_key = outcome == Outcome::No;
            let answer = exchange.answer.as_ref().ok();
            if answer.is_some_and(|it| NOT_TO_BE_ENDED.contains(&it.code().as_str())) {
                outcome = Outcome::No;
            }
            let mut line = self.line(kind, &exchange);
            line.key = Some(key.to_owned());
            line.value = rival.id;
            // The condition said no: that ends no upload, and says what was there.
            line.ends = (!is_about_the_key).then(|| upload.clone());
            line.if_absent = rival.if_absent;
            last = self.note(line.answered(returned, outcome));
        }
        last
    }

    /// Uploads a body in parts, numbered from `first`, and returns the list that makes them an object.
    ///
    /// # Errors
    /// A part was not taken; with the answer, where that says that there is no such upload.
    async fn upload_parts(
        &mut self,
        gateway: usize,
        path: &str,
        upload: &str,
        id: &str,
        first: u64,
    ) -> Result<Bytes, Option<Exchange>> {
        let body = body::of(id).unwrap_or_default();
        let parts: Vec<&[u8]> = body.chunks(PART_BYTES_MIN).collect();
        let etag = format!("\"{}\"", etag_of_parts(&parts));
        self.register.written.lock().add(id, &etag, &body);
        let mut document = "<CompleteMultipartUpload>".to_owned();
        for (number, part) in (first..).zip(&parts) {
            let number = number.to_string();
            let query = [("partNumber", number.as_str()), ("uploadId", upload)];
            // Now and then there is something else first, that must not be seen again.
            let replaced = self
                .random
                .chance(200)
                .then(|| Bytes::from_static(b"replaced"));
            for body in replaced.into_iter().chain([body.slice_ref(part)]) {
                let request = Request {
                    query: &query,
                    body,
                    ..Request::new(Method::PUT, path)
                };
                let exchange = self.client.ask(gateway, request).await;
                let answer = exchange.answer.as_ref().ok().ok_or(None)?;
                if answer.code() == "NoSuchUpload" {
                    return Err(Some(exchange));
                }
                if answer.status() != StatusCode::OK {
                    return Err(None);
                }
            }
            let tag = body::etag(part);
            // Writing to a string cannot fail.
            let _ = write!(
                document,
                "<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>"
            );
        }
        Ok((document + "</CompleteMultipartUpload>").into())
    }
}

fn upload_id(exchange: &Exchange) -> Option<String> {
    let answer = exchange.answer.as_ref().ok()?;
    let document = Element::parse(&answer.body).ok()?;
    let id = document.text_of("UploadId");
    (!id.is_empty()).then(|| id.to_owned())
}

async fn end(
    client: &mut Client,
    gateway: usize,
    path: &str,
    upload: &str,
    rival: &Rival,
) -> Exchange {
    let method = if rival.id.is_some() {
        Method::POST
    } else {
        Method::DELETE
    };
    let request = Request {
        query: &[("uploadId", upload)],
        headers: if rival.if_absent {
            &[("if-none-match", "*")]
        } else {
            &[]
        },
        body: rival.document.clone(),
        ..Request::new(method, path)
    };
    client.ask(gateway, request).await
}
