//! The clients of a pair. Each site has a writer and a reader, whichever role it has.

use super::ends::End;
use super::history::{Ack, DATES_DECIDE_AFTER, Read, Register, Write};
use super::{BUCKET, KEYS, LABELLED, Pair};
use crate::clients::body;
use crate::clients::client::{Answer, Client, Conditional, Request};
use crate::clients::document::Element;
use crate::model::digest::md5_base64;
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use http::{Method, StatusCode};
use std::time::Duration;
use tokio::time::sleep;

const PATIENCE: Duration = Duration::from_secs(5);
const NAME: &str = "x-amz-meta-name";

/// The request that sets a register.
struct Change {
    method: Method,
    key: &'static str,
    query: &'static [(&'static str, &'static str)],
    body: bytes::Bytes,
    value: Option<String>,
}

impl Change {
    fn draw(register: Register, random: &mut Random) -> Self {
        let name = format!("{:x}", random.bits());
        let (key, query, body, value): (_, &[_], _, _) = match register {
            Register::Key(key) if random.chance(200) => (key, &[], bytes::Bytes::new(), None),
            Register::Key(key) => {
                let body = body::of(&body::id(&name, random.pick(&[100, 100, 5_000])));
                (key, &[], body.unwrap_or_default(), Some(name))
            }
            Register::Tags => {
                let tags = format!(
                    "<Tagging><TagSet><Tag><Key>n</Key><Value>{name}</Value></Tag></TagSet></Tagging>"
                );
                (LABELLED, &[("tagging", "")], tags.into(), Some(name))
            }
            Register::Hold => {
                let status = random.pick(&["ON", "OFF"]);
                let hold = format!("<LegalHold><Status>{status}</Status></LegalHold>");
                (
                    LABELLED,
                    &[("legal-hold", "")],
                    hold.into(),
                    Some(status.to_owned()),
                )
            }
        };
        let method = value.as_ref().map_or(Method::DELETE, |_| Method::PUT);
        Self {
            method,
            key,
            query,
            body,
            value,
        }
    }
}

impl Pair {
    /// Writes at one site, for ever.
    pub(super) async fn write_at(&self, run: Run<'_>, side: usize) {
        let mut random = Random::new(mix(self.seed ^ (2 + side as u64)));
        let pause_max_ms = random.pick(&[400, 1_500, 6_000]);
        let registers = [
            Register::Key(KEYS[0]),
            Register::Key(KEYS[1]),
            Register::Tags,
            Register::Hold,
        ];
        let registers = &registers[..3 + usize::from(run.settings.has(Feature::Locks))];
        loop {
            sleep(Duration::from_millis(random.between(1, pause_max_ms))).await;
            let is_writing = self.is_linked.get() && self.silent.get() != Some(side);
            if let Some(end) = self.end(run, side).ok().filter(|_| is_writing) {
                self.write(run, &end, random.pick(registers), &mut random)
                    .await;
            }
        }
    }

    /// Clients leave a site, and write the same key at the other once the dates must decide. A broken line makes the first write late.
    pub(super) async fn move_clients(
        &self,
        run: Run<'_>,
        (old, new): (&End, &End),
        random: &mut Random,
    ) {
        self.silent.set(Some(old.side));
        self.write(run, old, Register::Key(KEYS[0]), random).await;
        sleep(Duration::from_nanos(DATES_DECIDE_AFTER) + Duration::from_secs(1)).await;
        self.write(run, new, Register::Key(KEYS[0]), random).await;
    }

    async fn write(&self, run: Run<'_>, end: &End, register: Register, random: &mut Random) {
        let change = Change::draw(register, random);
        let (path, md5) = (
            format!("/{BUCKET}/{}", change.key),
            md5_base64(&change.body),
        );
        let name = change.value.clone().unwrap_or_default();
        let request = Request {
            method: change.method,
            path: &path,
            query: change.query,
            headers: &[(NAME, &name), ("content-md5", &md5)],
            body: change.body,
        };
        let refuses_since = self.refuses_since[end.side].get();
        let at = self.history.borrow().writes.len();
        self.history.borrow_mut().writes.push(Write {
            register,
            site: end.id,
            value: change.value,
            began: run.clients.stamp(),
            ack: None,
        });
        let answer = ask(end, request, random).await;
        let write = &mut self.history.borrow_mut().writes[at];
        match answer.as_ref().map(|it| it.outcome(Conditional::No)) {
            Some(Outcome::Ok) => {}
            Some(Outcome::Refused) => {
                if refuses_since.is_some() {
                    Promise::OneWriter.checked();
                }
                return write.value = None;
            }
            _ => return,
        }
        let version = answer.as_ref().and_then(|it| it.header("x-amz-version-id"));
        let version = version.filter(|_| matches!(register, Register::Key(_)));
        write.value = write.value.take().or(version.map(str::to_owned));
        write.ack = Some(Ack {
            at: run.clients.stamp(),
            at_ms: end.clients.now_ms(),
            version: version.map(str::to_owned),
        });
        Self::note(run, &format!("{write:?}"));
        if refuses_since.is_some() && refuses_since == self.refuses_since[end.side].get() {
            self.check(
                Promise::OneWriter,
                Err(format!("the secondary has accepted {write:?}")),
            );
        }
    }

    /// Reads at one site, for ever.
    pub(super) async fn read_at(&self, run: Run<'_>, side: usize) {
        let mut random = Random::new(mix(self.seed ^ (4 + side as u64)));
        loop {
            sleep(Duration::from_millis(random.between(1, 1_000))).await;
            if let Ok(end) = self.end(run, side) {
                self.read_all(run, &end, &mut random).await;
            }
        }
    }

    pub(super) async fn read_all(&self, run: Run<'_>, end: &End, random: &mut Random) {
        for register in [
            Register::Key(KEYS[0]),
            Register::Key(KEYS[1]),
            Register::Tags,
        ] {
            let began = run.clients.stamp();
            let Some(value) = read(end, register, random).await else {
                continue;
            };
            let (site, ended) = (end.id, run.clients.stamp());
            let read = Read {
                register,
                site,
                value,
                began,
                ended,
            };
            let history = self.history.borrow().source_of(&read).cloned();
            self.history.borrow_mut().reads.push(read);
            if let Some(write) = history.filter(|it| it.site != end.id) {
                self.check_revoked(end, write.site, write.began).await;
            }
        }
        self.check_revoked(end, end.id, run.clients.stamp()).await;
    }
}

pub(super) async fn ask(end: &End, request: Request<'_>, random: &mut Random) -> Option<Answer> {
    let gateway = random.index(end.clients.gateways());
    let mut client = Client::new(&end.clients, PATIENCE);
    client.ask(gateway, request).await.answer.ok()
}

/// `None` if the site does not say.
async fn read(end: &End, register: Register, random: &mut Random) -> Option<String> {
    let Register::Key(key) = register else {
        let path = format!("/{BUCKET}/{LABELLED}");
        let request = Request {
            query: &[("tagging", "")],
            ..Request::new(Method::GET, &path)
        };
        let answer = ask(end, request, random).await?;
        let tags = Element::parse(&answer.body).ok()?;
        let tag = tags.child("TagSet")?.child("Tag");
        return Some(tag.map_or("", |it| it.text_of("Value")).to_owned());
    };
    let path = format!("/{BUCKET}/{key}");
    let answer = ask(end, Request::new(Method::HEAD, &path), random).await?;
    match answer.status() {
        StatusCode::OK => answer.header(NAME).map(str::to_owned),
        StatusCode::NOT_FOUND => Some(
            answer
                .header("x-amz-version-id")
                .unwrap_or_default()
                .to_owned(),
        ),
        _ => None,
    }
}
