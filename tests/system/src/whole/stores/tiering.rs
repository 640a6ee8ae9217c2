//! A tier: it holds what versions need, in the end nothing else, and the report tells the truth about it.

use super::commands;
use super::contents::BucketClient;
use super::outside::LATE_MAX_MS;
use super::tier_store::{Behaviour, TierStore, with_wrong_bit};
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::health::{Checker, VersionName};
use crate::whole::objects::{self, TIER};
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use bytes::Bytes;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::tier::{
    AddTier, ChangeTier, PostTierAction, PutTier, TierAction, TierSettings,
};
use ringfort_objects::System;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const HOST: &str = "cold.test";
const PREFIX: &str = "site/";
/// Its one object stays in the tier, whatever the clients do.
const BUCKET: &str = "tiered";
const KEY: &str = "key";
/// Sets the draws about the tier apart from the others of a seed.
const DRAWS: u64 = 0x7469_6572;
/// A loss shows by itself within this time, and so does its end.
const SHOWS_WITHIN: Duration = Duration::from_secs(60);
/// A body is found, waits for its readers, and is deleted.
const SWEEPS_MAX: usize = 8;
/// A scan reads so many bodies whole. Among more, it may miss a wrong bit.
const SAMPLE: usize = 16;

/// What a store loses: all of its objects, or something of one that a version needs.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Everything,
    Object,
    End,
    Bit,
}

type Objects = BTreeMap<String, Bytes>;

pub(super) struct Tiering {
    store: Arc<TierStore>,
    /// What others have written into the tier's bucket.
    foreign: RefCell<Objects>,
    seed: u64,
}

impl Tiering {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let seed = mix(cluster.world.seed ^ DRAWS);
        Self {
            store: TierStore::new(seed),
            foreign: RefCell::default(),
            seed,
        }
    }

    /// Writes an object beside the bodies, or one that looks like the body of a copy of this cluster.
    fn write_foreign(&self, cluster: &Cluster, random: &mut Random) {
        let id = format!("{:016x}{:016x}", random.bits(), random.bits());
        let (own, digits) = (cluster.world.cluster, &id[..2]);
        let key = match random.below(4) {
            0 => id.clone(),
            1 => format!("{PREFIX}{id}/{TIER}/0/{digits}/{id}.0"),
            2 => format!("{PREFIX}{own}/{TIER}/0/{digits}/{id}.txt"),
            _ => format!("{PREFIX}{own}/{TIER}/0/{digits}/{id}.0"),
        };
        let body = Bytes::from(id);
        self.foreign.borrow_mut().insert(key.clone(), body.clone());
        self.store.objects.lock().insert(key, body);
    }

    async fn suffer(&self, run: Run<'_>, stop: &watch::Receiver<bool>) {
        let mut random = Random::new(self.seed);
        while let Some(fault) = run.cluster.outside.next_fault(HOST, stop).await {
            match fault {
                Fault::StoreWrites => self.write_foreign(run.cluster, &mut random),
                // Clients would lose what it had acknowledged, so the store loses bodies only later.
                Fault::StoreLoses => {
                    self.store.behave(Behaviour::DamagesWrites);
                    sleep(Duration::from_millis(random.between(100, 2_000))).await;
                    self.store.behave(Behaviour::Works);
                }
                _ => {}
            }
        }
    }

    fn check_foreign(&self, report: &mut Report) {
        let (objects, foreign) = (self.store.objects.lock(), self.foreign.borrow());
        let gone = foreign.iter().find(|it| objects.get(it.0) != Some(it.1));
        let kept = gone.map_or(Ok(()), |it| Err(format!("the tier has lost {}", it.0)));
        report.check(Promise::ForeignStays, kept);
    }

    /// The keys of the objects that hold a version's body. `None`: it is not in the tier.
    async fn pieces(
        &self,
        cluster: &Cluster,
        (bucket, key, id): (&str, &str, &str),
    ) -> Result<Option<Vec<String>>, String> {
        let failed = |why: &dyn std::fmt::Debug| format!("{bucket}/{key} {id}: {why:?}");
        let gateway = cluster.gateways.running(0).ok_or("no gateway runs")?;
        let found = gateway.catalog().require_bucket(bucket).await;
        let found = found.map_err(|why| failed(&why))?;
        let parsed = ObjectKey::parse(key).ok_or("a key is not valid")?;
        let id = VersionId::parse(id).map_err(|why| failed(&why))?;
        let object = gateway.objects().object(&System, &found, &parsed);
        let version = object.find(Some(&id), false).await;
        let tiered = version.map_err(|why| failed(&why))?.head.tiered();
        Ok(tiered.map(|body| {
            let (mut keys, name) = (self.store.keys(), format!("/{}.", body.name.id));
            keys.retain(|key| key.contains(&name));
            keys
        }))
    }

    /// A read would not show it: a restored copy hides the loss.
    async fn check_bodies(&self, run: Run<'_>) -> Result<(), String> {
        for version in run.model.versions() {
            let name = (version.bucket, version.key.as_str(), version.id.as_str());
            if self.pieces(run.cluster, name).await? == Some(Vec::new()) {
                return Err(format!("the body of {name:?} is missing"));
            }
        }
        own_bucket(run).contents().await.map(drop)
    }

    /// Returns the objects as they were.
    async fn lose(&self, run: Run<'_>, loss: Loss) -> Result<Objects, String> {
        let pieces = self.pieces(run.cluster, (BUCKET, KEY, "null")).await?;
        let piece = pieces.and_then(|mut keys| keys.pop());
        let piece = piece.ok_or("an object of the tier's class has not moved")?;
        let mut objects = self.store.objects.lock();
        let body = objects.remove(&piece).unwrap_or_default();
        let mut lost = Objects::from([(piece.clone(), body.clone())]);
        match loss {
            Loss::Everything => lost.append(&mut objects),
            Loss::Object => {}
            Loss::Bit if objects.len() < SAMPLE || !Exemption::TierScanSamples.excuses() => {
                drop(objects.insert(piece, with_wrong_bit(&body)))
            }
            Loss::Bit | Loss::End => drop(objects.insert(piece, body.slice(..body.len() - 1))),
        }
        Ok(lost)
    }

    /// The store loses bodies, or cannot be checked, or both. Afterwards the operator removes the cause.
    async fn mislead(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        let (cluster, mut random) = (run.cluster, Random::new(mix(self.seed)));
        let Some(mishap) = commands::Mishap::draw(run.settings, &mut random) else {
            return Ok(());
        };
        let loss = random.pick(&[
            Loss::Everything,
            Loss::Everything,
            Loss::Object,
            Loss::Object,
            Loss::End,
            Loss::Bit,
        ]);
        let what = format!("{mishap:?}, {loss:?}");
        cluster.world.trace.note("tier", &[], || what.clone());
        let lost = match mishap.has_loss {
            true => self.lose(run, loss).await?,
            false => Objects::new(),
        };
        cluster.outside.set_trouble(HOST, mishap.trouble);
        if mishap.is_asked && Admins::of(cluster).sweep_and_wait().await.is_ok() {
            report.check(
                Promise::StoreLossReported,
                Err(format!("`tier sweep --wait` succeeds after {what}")),
            );
        }
        let checker = Checker::new(cluster);
        let shown = checker.await_action(ClaimKind::Tier, TIER, SHOWS_WITHIN);
        let shown = shown.await.map_err(|why| format!("after {what}: {why}"));
        report.check(Promise::StoreLossReported, shown.map(drop));

        cluster.outside.set_trouble(HOST, None);
        if lost.len() != 1 || !report.violations.is_empty() || random.chance(400) {
            self.store.objects.lock().extend(lost);
        } else {
            if random.chance(500) {
                report.check(Promise::StoreReportClears, accept_loss(run).await);
            }
            own_bucket(run).delete_version(KEY, "null").await?;
        }
        self.check_clear(run, report).await;
        Ok(())
    }

    async fn check_clear(&self, run: Run<'_>, report: &mut Report) {
        let cleared = async {
            commands::repeat(async || Admins::of(run.cluster).sweep_and_wait().await).await?;
            let checker = Checker::new(run.cluster);
            let confirmed = checker.await_confirmed(ClaimKind::Tier, TIER, SHOWS_WITHIN);
            confirmed.await.map(drop)
        };
        report.check(Promise::StoreReportClears, cleared.await);
        let held = self.check_bodies(run).await;
        report.check(Promise::TierMatches, held);
        self.check_foreign(report);
    }

    async fn await_no_garbage(&self, run: Run<'_>) -> Result<(), String> {
        let era = run.cluster.layout().map_or(0, |it| it.era.0);
        let is_stranded = |key: &str| {
            (0..era).any(|it| key.contains(&format!("/{TIER}/{it}/")))
                && Exemption::RecoveryStrandsBodies.excuses()
        };
        let mut left = Vec::new();
        for _ in 0..SWEEPS_MAX {
            left = self.store.keys();
            left.retain(|key| !self.foreign.borrow().contains_key(key) && !is_stranded(key));
            if left.is_empty() {
                return Ok(());
            }
            commands::repeat(async || Admins::of(run.cluster).sweep_and_wait().await).await?;
            sleep(run.cluster.world.limits.coordinator.delete_grace).await;
        }
        Err(format!("it keeps {left:?}"))
    }
}

impl Part for Tiering {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            run.cluster.outside.open(HOST, self.store.clone());
            Admins::of(run.cluster).insist(definition).await?;
            let mut bucket = own_bucket(run);
            bucket.create(false, false).await?;
            objects::equip(run, BUCKET).await?;
            let class = [("x-amz-storage-class", TIER)];
            bucket.put(KEY, (KEY, 5_000), &class).await?;
            // Gateways take seconds to notice a new tier. In a short seed, no body would move while clients work.
            commands::repeat(async || {
                let pieces = self.pieces(run.cluster, (BUCKET, KEY, "null")).await?;
                pieces
                    .map(drop)
                    .ok_or("no body moves to a new tier".to_owned())
            })
            .await
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            tokio::join!(self.suffer(run, &stop), start_sweep(run));
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            if report.faults.contains_key(&Fault::StoreFlaky) {
                sleep(Duration::from_millis(LATE_MAX_MS)).await;
            }
            self.check_clear(run, report).await;
            report.features.insert(Feature::Tiers);
            Ok(())
        })
    }

    fn disrupt<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(self.mislead(run, report))
    }

    fn check_emptied<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let emptied = self.await_no_garbage(run).await;
            report.check(Promise::TierMatches, emptied);
            self.check_foreign(report);
            Ok(())
        })
    }
}

/// Lets a sweep meet the clients and the faults, which may refuse the request.
async fn start_sweep(run: Run<'_>) {
    sleep(run.settings.lasts / 4).await;
    let request = PostTierAction {
        name: TIER.to_owned(),
        body: ChangeTier {
            action: TierAction::Sweep,
        },
    };
    let started = Admins::of(run.cluster).call(request).await.map(drop);
    run.cluster
        .world
        .trace
        .note("tier", &[], || format!("sweep: {started:?}"));
}

/// The damage log names the lost version, and accepting that clears the claim.
async fn accept_loss(run: Run<'_>) -> Result<(), String> {
    let checker = Checker::new(run.cluster);
    let lost = VersionName {
        bucket: BUCKET.to_owned(),
        key: KEY.to_owned(),
        id: "null".to_owned(),
    };
    checker.await_damage(&[lost].into(), SHOWS_WITHIN).await?;
    checker.accept_losses().await?;
    let confirmed = checker.await_confirmed(ClaimKind::Tier, TIER, SHOWS_WITHIN);
    confirmed.await.map(drop)
}

pub(super) fn definition() -> PutTier {
    let settings = TierSettings {
        endpoint: format!("http://{HOST}"),
        access_key: "key".to_owned(),
        bucket: "cold".to_owned(),
        prefix: PREFIX.to_owned(),
        ..TierSettings::default()
    };
    PutTier {
        name: TIER.to_owned(),
        body: AddTier {
            settings,
            secret_key: "secret".to_owned(),
            ca_pem: None,
            accounts: None,
            replace: true,
        },
    }
}

fn own_bucket(run: Run<'_>) -> BucketClient {
    BucketClient::new(&run.cluster.clients(DRAWS), BUCKET)
}
