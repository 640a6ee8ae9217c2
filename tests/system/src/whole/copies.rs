//! Clients that copy objects between keys and buckets, whole and in parts, and mostly delete the source afterwards.
//!
//! Every write has a key of its own, so an acknowledged object must stay as it is until its client deletes it. Most chunks are long
//! enough to be linked, and the buckets keep no versions, so a deletion frees the source of a link. The writers of `objects` copy the
//! versions that have other features.

use super::feature::Feature;
use super::objects::equip;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::clients::client::create_bucket;
use crate::clients::copier::{Copier, Upload, ranges};
use crate::model::digest;
use crate::random::{Random, mix};
use bytes::Bytes;
use futures_util::future::join_all;
use http::Method;
use parking_lot::Mutex;
use ringfort_engine::testing::miscounted_segments;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Sets the draws about copies apart from the others of a seed.
const COPIES: u64 = 0x636f_7069_6573;
const BUCKETS: [&str; 2] = ["copies-a", "copies-b"];
const MOVERS: u64 = 2;
/// With chunks of 4,000 bytes: one, two with a short one, and several.
const SIZES: [usize; 4] = [3_000, 8_500, 12_000, 14_500];
/// Some end where chunks do, and some cut them.
const PART_SIZES: [usize; 4] = [4_000, 5_000, 6_500, 8_000];
/// More objects would only cost time.
const OBJECTS_MAX: usize = 4;
const SSE: &str = "x-amz-server-side-encryption";
const KMS: &str = "aws:kms";

/// The workload.
#[derive(Default)]
pub(super) struct Copies(Mutex<Done>);

/// What the clients have done.
#[derive(Default)]
struct Done {
    objects: Vec<Object>,
    copies: u64,
    wrong: Vec<String>,
}

/// An object that was acknowledged, and that nobody has tried to delete.
#[derive(Clone)]
struct Object {
    path: String,
    body: Bytes,
    encryption: Option<&'static str>,
    /// `None` if it was stored in one piece.
    part_len: Option<usize>,
}

impl Part for Copies {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            for bucket in BUCKETS {
                create_bucket(run.clients, bucket).await?;
                equip(run, bucket).await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let movers = (0..MOVERS).map(|number| Mover::new(run, number).run(&stop));
            for done in join_all(movers).await {
                let mut all = self.0.lock();
                all.objects.extend(done.objects);
                all.copies += done.copies;
                all.wrong.extend(done.wrong);
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let mut done = std::mem::take(&mut *self.0.lock());
            for object in &done.objects {
                done.wrong.extend(compare_at_rest(run, object).await.err());
            }
            let first = done.wrong.into_iter().next();
            report.check(Promise::CopiesSurvive, first.map_or(Ok(()), Err));
            report.operations += done.copies;
            *report.asked.entry("copy".to_owned()).or_default() += done.copies;
            if done.copies > 0 && run.cluster.world.network.carried().linked > 0 {
                report.features.insert(Feature::Copies);
            }
            Ok(())
        })
    }

    /// The closing has seen every chunk go. So a disk that counts more than its index names still keeps room for a link.
    fn check_emptied<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let mut segments = Vec::new();
            for machine in &run.cluster.machines {
                let machine = machine.lock();
                let engines = machine.running.iter().flat_map(|it| it.node.engines());
                segments.extend(engines.flat_map(|it| miscounted_segments(&it)));
            }
            let counted = segments.is_empty().then_some(());
            let counted = counted.ok_or_else(|| format!("segments {segments:?} are miscounted"));
            report.check(Promise::SpaceReturns, counted);
            Ok(())
        })
    }
}

/// Tries one gateway after the other, for a minute.
async fn compare_at_rest(run: Run<'_>, object: &Object) -> Result<(), String> {
    let mut why = String::new();
    for attempt in 0..60 {
        let copier = Copier {
            clients: run.clients.clone(),
            gateway: attempt % run.clients.gateways(),
        };
        match copier.compare(&object.path, &[], &object.body).await {
            Ok(compared) => return compared,
            Err(failure) => why = failure,
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(why)
}

/// One client.
struct Mover<'a> {
    run: Run<'a>,
    number: u64,
    random: Random,
    writes: u64,
    done: Done,
}

impl<'a> Mover<'a> {
    fn new(run: Run<'a>, number: u64) -> Self {
        Self {
            run,
            number,
            random: Random::new(mix(mix(run.cluster.world.seed ^ COPIES) ^ number)),
            writes: 0,
            done: Done::default(),
        }
    }

    async fn run(mut self, stop: &watch::Receiver<bool>) -> Done {
        while !*stop.borrow() {
            // Faults make many requests fail, which is no broken promise.
            Box::pin(self.act()).await.ok();
            let pause = Duration::from_millis(self.random.between(1, 600));
            sleep(self.run.clients.paced(pause)).await;
        }
        self.done
    }

    async fn act(&mut self) -> Result<(), String> {
        let count = self.done.objects.len();
        if count == 0 || count < OBJECTS_MAX && self.random.chance(150) {
            return self.write(None).await;
        }
        let at = self.random.index(count);
        let (source, copier) = (self.done.objects[at].clone(), self.copier());
        if self.random.chance(250) {
            let compared = copier.compare(&source.path, &[], &source.body).await?;
            self.done.wrong.extend(compared.err());
            return Ok(());
        }
        self.write(Some(&source)).await?;
        self.done.copies += 1;
        if count >= OBJECTS_MAX || self.random.chance(700) {
            self.done.objects.remove(at);
            let (path, body) = (&source.path, Bytes::new());
            copier.send(Method::DELETE, path, &[], body).await?;
        }
        Ok(())
    }

    /// Stores a new object, or a copy of `source`.
    async fn write(&mut self, source: Option<&Object>) -> Result<(), String> {
        let (object, copier) = (self.draw_object(source), self.copier());
        let header = object.encryption.map(|kind| (SSE, kind));
        let (path, headers) = (object.path.as_str(), header.as_slice());
        let (etag, expected) = if let Some(part_len) = object.part_len {
            let (upload, parts) = (
                copier.begin(path, headers).await?,
                ranges(object.body.len(), part_len),
            );
            let etags = self.write_parts(&upload, &object, source, &parts).await?;
            let parts: Vec<&[u8]> = parts.into_iter().map(|it| &object.body[it]).collect();
            (
                copier.complete(&upload, &etags).await?,
                digest::etag_of_parts(&parts),
            )
        } else if let Some(source) = source {
            (
                copier.copy(&source.path, path, headers).await?,
                digest::etag(&object.body),
            )
        } else {
            let answer = copier
                .send(Method::PUT, path, headers, object.body.clone())
                .await?;
            (answer.etag().replace('"', ""), digest::etag(&object.body))
        };
        if etag != expected && object.encryption != Some(KMS) {
            self.done
                .wrong
                .push(format!("{path} has the ETag {etag}, not {expected}"));
        }
        self.done.objects.push(object);
        Ok(())
    }

    /// Sends all parts at once, through any gateways, so that they compete for the upload's key. A few bring their own bytes.
    async fn write_parts(
        &mut self,
        upload: &Upload,
        object: &Object,
        source: Option<&Object>,
        parts: &[Range<usize>],
    ) -> Result<Vec<String>, String> {
        // An unencrypted upload with bytes of its own refuses an encrypted source.
        let settings = self.run.settings;
        let encrypts = settings.has(Feature::Encryption) || settings.has_rewriters();
        let may_mix = object.encryption.is_some() || !encrypts;
        let mut sending = Vec::new();
        for (number, range) in (1..).zip(parts.iter().cloned()) {
            let copier = self.copier();
            let source = source.filter(|_| self.random.chance(900) || !may_mix);
            sending.push(async move {
                match source {
                    Some(it) => copier.copy_part(upload, number, &it.path, range).await,
                    None => {
                        copier
                            .put_part(upload, number, object.body.slice(range))
                            .await
                    }
                }
            });
        }
        join_all(sending).await.into_iter().collect()
    }

    /// A copy mostly keeps the encryption and the parts of its source.
    fn draw_object(&mut self, source: Option<&Object>) -> Object {
        self.writes += 1;
        let (random, name) = (&mut self.random, format!("{}-{}", self.number, self.writes));
        let kinds = match self.run.settings.has(Feature::Encryption) {
            true => &[None, Some("AES256"), Some(KMS)][..],
            false => &[None][..],
        };
        let mut object = Object {
            path: format!("/{}/{name}", random.pick(&BUCKETS)),
            body: self.run.body(&name, random.pick(&SIZES)),
            encryption: random.pick(kinds),
            part_len: {
                let len = random.pick(&PART_SIZES);
                random.chance(500).then_some(len)
            },
        };
        if let Some(source) = source {
            object.body = source.body.clone();
            if random.chance(800) {
                object.encryption = source.encryption;
            }
            if random.chance(500) {
                object.part_len = source.part_len;
            }
        }
        object
    }

    fn copier(&mut self) -> Copier {
        Copier {
            clients: self.run.clients.clone(),
            gateway: self.random.index(self.run.clients.gateways()),
        }
    }
}
