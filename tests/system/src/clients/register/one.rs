//! One client of the workload: what it asks, and what it writes down.

use super::{Register, is_stopped};
use crate::clients::body;
use crate::clients::client::{Answer, Client, Conditional, Exchange, Request};
use crate::clients::document::Element;
use crate::random::{Random, mix};
use crate::recorded::line::{Kind, Line, Outcome};
use http::{Method, StatusCode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Where a copy says who it is: its body is another's.
pub(super) const COPY_ID: &str = "x-amz-meta-copy";

pub(super) struct OneClient {
    pub(super) register: Arc<Register>,
    pub(super) client: Client,
    /// For what is asked at the same time.
    pub(super) rivals: Vec<Client>,
    pub(super) number: u32,
    pub(super) random: Random,
    pub(super) operations: u64,
    /// What it saw last of each key.
    known: BTreeMap<String, String>,
}

impl OneClient {
    pub(super) fn new(register: &Arc<Register>, number: u32) -> Self {
        let workload = &register.workload;
        Self {
            register: Arc::clone(register),
            client: Client::new(&register.cluster, workload.patience),
            rivals: Vec::new(),
            number,
            random: Random::new(mix(workload.seed) ^ u64::from(number)),
            operations: 0,
            known: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        while self.operations < self.register.workload.operations && !is_stopped(&stop) {
            let outcome = self.step().await;
            let mut pause = self.register.cluster.paced(self.register.workload.pause);
            if !matches!(outcome, Outcome::Ok | Outcome::No) {
                pause = pause.max(Duration::from_millis(50));
            }
            if pause.is_zero() {
                continue;
            }
            let share = u32::try_from(self.random.between(500, 1_500)).unwrap_or(1_000);
            tokio::select! {
                biased;
                _ = stop.changed() => {}
                () = tokio::time::sleep(pause * share / 1_000) => {}
            }
        }
    }

    async fn step(&mut self) -> Outcome {
        let of = self.register.workload.mix;
        let weights = [
            of.get,
            of.put,
            of.put_match,
            of.put_absent,
            of.delete,
            of.delete_match,
            of.list,
            of.upload,
            of.copy,
            of.retry,
        ];
        let kind = self.random.weighted(&weights);
        let number = self.random.below(u64::from(self.register.workload.keys));
        let mut key = self.key(number);
        let gateway = self.random.index(self.register.cluster.gateways());
        let known = self.known.get(&key).cloned();
        match kind {
            0 => {
                if of.copy > 0 && self.random.chance(100) {
                    key = self.copy_key(number);
                }
                self.get(gateway, &key).await
            }
            1 => self.write(gateway, &key, Write::of(Kind::Put)).await,
            2 => {
                self.write(gateway, &key, Write::over(Kind::Put, known))
                    .await
            }
            3 => self.write(gateway, &key, Write::where_absent()).await,
            4 => {
                if of.copy > 0 && self.random.chance(100) {
                    key = self.copy_key(number);
                }
                self.write(gateway, &key, Write::of(Kind::Delete)).await
            }
            5 => {
                self.write(gateway, &key, Write::over(Kind::Delete, known))
                    .await
            }
            6 => {
                let all = format!("{}/", self.register.workload.name);
                let prefix = match self.random.chance(700) {
                    true => &all,
                    false => &key[..key.len() - 1],
                };
                self.list(gateway, prefix).await
            }
            7 => self.upload(gateway, &key).await,
            8 => self.copy(gateway, &key, number).await,
            _ => self.write_once(gateway).await,
        }
    }

    fn key(&self, number: u64) -> String {
        format!("{}/{number:04}", self.register.workload.name)
    }

    /// Copies have keys of their own: the tag of a copy is that of its source, so that a listing could not tell them apart.
    pub(super) fn copy_key(&self, number: u64) -> String {
        format!("{}-copies/{:04}", self.register.workload.name, number / 4)
    }

    /// An id for the next write, with a body of a size that is drawn.
    pub(super) fn new_id(&mut self, what: &str) -> String {
        let size = self.register.workload.sizes.draw(&mut self.random);
        let name = &self.register.workload.name;
        let who = format!("{name}-c{}-{}{what}", self.number, self.operations);
        body::id(&who, size)
    }

    pub(super) fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.register.workload.bucket)
    }

    pub(super) fn note(&mut self, mut line: Line) -> Outcome {
        line.op = self.operations;
        self.operations += 1;
        let outcome = line.outcome;
        self.register.lines.lock().push(line);
        outcome
    }

    pub(super) fn line(&self, kind: Kind, exchange: &Exchange) -> Line {
        Line::new(self.number, 0, kind, exchange.called)
    }

    pub(super) async fn get(&mut self, gateway: usize, key: &str) -> Outcome {
        let path = self.path(key);
        let is_head = self.random.chance(100);
        let method = if is_head { Method::HEAD } else { Method::GET };
        let exchange = self.client.ask(gateway, Request::new(method, &path)).await;
        let mut line = self.line(Kind::Get, &exchange);
        line.key = Some(key.to_owned());
        let Ok(answer) = exchange.answer else {
            return self.note(line);
        };
        match answer.status() {
            StatusCode::OK => {
                let (id, torn) = match is_head {
                    true => (self.named(&answer), None),
                    false => self.identify(&answer),
                };
                line.torn = torn;
                self.known.insert(key.to_owned(), id.clone());
                line.value = Some(id);
            }
            StatusCode::NOT_FOUND => {
                self.known.remove(key);
            }
            _ => return self.note(line.answered(Some(exchange.returned), Outcome::Unknown)),
        }
        self.note(line.answered(Some(exchange.returned), Outcome::Ok))
    }

    /// Whose object it is, by its head alone.
    fn named(&self, answer: &Answer) -> String {
        let copy = answer.header(COPY_ID).map(str::to_owned);
        copy.unwrap_or_else(|| self.id_of_etag(answer.etag()))
    }

    fn id_of_etag(&self, etag: &str) -> String {
        let id = self.register.written.lock().ids.get(etag).cloned();
        id.unwrap_or_else(|| format!("never written: {etag}"))
    }

    /// Whose object it is, and what is wrong with it.
    fn identify(&self, answer: &Answer) -> (String, Option<String>) {
        let id = body::id_of(&answer.body);
        let torn = body::torn(&id, &answer.body);
        if let Some(copy) = answer.header(COPY_ID) {
            return (
                copy.to_owned(),
                torn.or_else(|| self.torn_copy(copy, &id, answer)),
            );
        }
        let written = self.register.written.lock();
        let wrong = match written.etags.get(&id) {
            None => Some(format!(
                "{} bytes of {id}, which nobody wrote",
                answer.body.len()
            )),
            Some(etag) if etag != answer.etag() => {
                Some(format!("ETag {}, not {etag}", answer.etag()))
            }
            Some(_) => None,
        };
        (id, torn.or(wrong))
    }

    async fn write(&mut self, gateway: usize, key: &str, write: Write) -> Outcome {
        let (mut method, mut body) = (Method::DELETE, bytes::Bytes::new());
        let mut value = None;
        if write.kind == Kind::Put {
            method = Method::PUT;
            let id = self.new_id("");
            body = body::of(&id).unwrap_or_default();
            let mut written = self.register.written.lock();
            written.add(&id, &body::etag(&body), &body);
            value = Some(id);
        }
        let wanted = write.if_match.as_ref();
        let wanted = wanted.and_then(|id| self.register.written.lock().etags.get(id).cloned());
        let (conditional, mut headers) = match (&wanted, write.if_absent) {
            (Some(etag), _) => (Conditional::IfMatch, vec![("if-match", etag.as_str())]),
            (None, true) => (Conditional::IfNoneMatch, vec![("if-none-match", "*")]),
            (None, false) => (Conditional::No, Vec::new()),
        };
        if write.kind == Kind::Put {
            headers.extend(self.register.workload.class_header());
        }
        let path = self.path(key);
        let request = Request {
            headers: &headers,
            body,
            ..Request::new(method, &path)
        };
        let exchange = self.client.ask(gateway, request).await;
        let (returned, outcome) = exchange.outcome(conditional);
        let mut line = self.line(write.kind, &exchange);
        line.key = Some(key.to_owned());
        line.if_match = write.if_match.filter(|_| wanted.is_some());
        line.if_absent = write.if_absent;
        line.value.clone_from(&value);
        if outcome == Outcome::Ok {
            match value {
                Some(id) => self.known.insert(key.to_owned(), id),
                None => self.known.remove(key),
            };
        }
        self.note(line.answered(returned, outcome))
    }

    /// All pages of a listing, as one read from the first call to the last answer.
    async fn list(&mut self, gateway: usize, prefix: &str) -> Outcome {
        let page = self.random.pick(&["3", "17", "1000"]);
        let (mut listed, mut token) = (BTreeMap::new(), String::new());
        let path = format!("/{}", self.register.workload.bucket);
        let mut begun: Option<Line> = None;
        loop {
            let mut query = vec![("list-type", "2"), ("max-keys", page), ("prefix", prefix)];
            if !token.is_empty() {
                query.push(("continuation-token", &token));
            }
            let request = Request {
                query: &query,
                ..Request::new(Method::GET, &path)
            };
            let exchange = self.client.ask(gateway, request).await;
            let mut line = begun.unwrap_or_else(|| self.line(Kind::List, &exchange));
            line.prefix = Some(prefix.to_owned());
            let answer = exchange.answer.ok();
            let answer = answer.filter(|it| it.status() == StatusCode::OK);
            let document = answer.and_then(|it| Element::parse(&it.body).ok());
            let Some(document) = document else {
                return self.note(line);
            };
            for entry in document.all("Contents") {
                let etag = entry.text_of("ETag");
                listed.insert(entry.text_of("Key").to_owned(), self.id_of_etag(etag));
            }
            document
                .text_of("NextContinuationToken")
                .clone_into(&mut token);
            if token.is_empty() {
                line.listed = Some(listed);
                return self.note(line.answered(Some(exchange.returned), Outcome::Ok));
            }
            begun = Some(line);
        }
    }

    /// Every key, through this gateway, again and again until it is acknowledged.
    pub(super) async fn write_all(
        &mut self,
        gateway: usize,
        within: Duration,
    ) -> Result<(), String> {
        for number in 0..u64::from(self.register.workload.keys) {
            let key = self.key(number);
            let began = tokio::time::Instant::now();
            while self.write(gateway, &key, Write::of(Kind::Put)).await != Outcome::Ok {
                if began.elapsed() > within {
                    return Err(format!(
                        "gateway {gateway} acknowledges no write of {key} for {within:?}"
                    ));
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }

    /// Every key and the listing, each through the first of these gateways that answers.
    pub(super) async fn read_all(&mut self, gateways: &[usize]) -> Result<(), String> {
        let keys = u64::from(self.register.workload.keys);
        let mut left: Vec<String> = (0..keys).map(|number| self.key(number)).collect();
        if self.register.workload.mix.copy > 0 {
            left.extend((0..keys).step_by(4).map(|number| self.copy_key(number)));
        }
        // The listing comes last, and has no name of a key.
        left.push(format!("{}/", self.register.workload.name));
        for key in left {
            let mut attempt = 0;
            loop {
                let gateway = gateways[attempt % gateways.len()];
                let outcome = match key.ends_with('/') {
                    true => self.list(gateway, &key).await,
                    false => self.get(gateway, &key).await,
                };
                if outcome == Outcome::Ok {
                    break;
                }
                attempt += 1;
                if attempt == 300 {
                    return Err(format!("gateway {gateway} does not answer a read of {key}"));
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }
}

struct Write {
    kind: Kind,
    if_match: Option<String>,
    if_absent: bool,
}

impl Write {
    fn of(kind: Kind) -> Self {
        Self {
            kind,
            if_match: None,
            if_absent: false,
        }
    }

    /// Only over this value, where one is known.
    fn over(kind: Kind, known: Option<String>) -> Self {
        Self {
            if_match: known,
            ..Self::of(kind)
        }
    }

    fn where_absent() -> Self {
        Self {
            if_absent: true,
            ..Self::of(Kind::Put)
        }
    }
}
