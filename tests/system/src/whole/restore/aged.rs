//! A pinned backup lies around for a month, may be booted by mistake, and rots. The operator then restores it, and does
//! what is printed.
//!
//! Every version with enough intact copies must come back, `backup check` must have said which ones do, and no rule may delete
//! anything before the release.

use super::{Backup, Outcome, Source, Writer, await_service, back_up, compare, insist, rot};
use crate::clients::body;
use crate::clients::client::{Client, Request, create_bucket};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::inventory::{Bodies, Inventory};
use crate::random::{Random, mix};
use crate::whole::cluster::Cluster;
use crate::whole::obedient::Obedient;
use crate::whole::rest::{await_rest, look};
use futures_util::FutureExt as _;
use http::Method;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::step::{StepAction, commands_in};
use ringfort_engine::restore::{CopyKind, DiskCopy, PinChoice, Refusal, Selection};
use ringfort_extract::report::{Line, Status};
use ringfort_extract::{CheckOptions, Event};
use ringfort_kms::OfflineKeys;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Its objects become due while the backup lies around.
const EXPIRING: &str = "aged-expiring";
const VERSIONED: &str = "aged-versioned";
/// Its objects lose every copy, in some seeds.
const DOOMED: &str = "aged-doomed";
const DUE_KEYS: usize = 3;

const MONTH_MS: i64 = 30 * 86_400_000;
/// With this length of a day, gateways look for due objects every second.
const DAY: Duration = Duration::from_secs(144);
/// Ten real days.
const RULE: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
                    <Expiration><Days>6000</Days></Expiration></Rule></LifecycleConfiguration>";
/// Long enough for a rule that is not held to act.
const RULES_ACT_WITHIN: Duration = Duration::from_secs(4);

/// What `backup check` has said.
#[derive(Default)]
pub(in crate::whole) struct Prediction {
    /// The paths and ids of the versions that come back.
    pub(in crate::whole) back: BTreeSet<(String, String)>,
    /// The paths of the others.
    pub(in crate::whole) lost: BTreeSet<String>,
}

struct Drill<'a> {
    cluster: &'a Cluster,
    clients: &'a Clients,
    client: Client,
    random: Random,
}

/// Backs up and restores a cluster that nobody else writes to. `served` must be back afterwards.
pub(super) async fn check(
    cluster: &Cluster,
    clients: &Clients,
    source: Source,
    inventory: &mut Inventory,
    served: &Bodies,
) -> Outcome {
    let mut drill = Drill {
        cluster,
        clients,
        client: Client::new(clients, Duration::from_secs(10)).expecting(&["InternalError"]),
        random: Random::new(mix(cluster.world.seed ^ 0x6167_6564)),
    };
    let usual_day = cluster.gateways.0[0].lock().config.lifecycle_day;
    restart_gateways(cluster, DAY);
    drill.fill().await?;
    let mut own = drill.inventory(&[EXPIRING, VERSIONED]);
    let written = own.read_all().await?;

    // A coded body that a node has missed may have no fragment to spare.
    let layout = cluster.layout().ok_or("there is no layout")?;
    let may_miss = layout.pools.is_empty() && cluster.machines.len() >= 3;
    let mut writer = Writer::begin(cluster, clients, may_miss, &mut drill.random).await?;
    let backups = back_up(cluster, source, &mut writer, &mut drill.random).await?;
    backups.iter().try_for_each(|it| it.copy_back(cluster))?;
    cluster.set_clocks(cluster.client_clock.error_ms() + MONTH_MS);
    if source == Source::BootedSnapshots {
        drill.boot_too_early().await?;
    }

    let pin = choose_pin(cluster, source)?;
    let doomed = rot::strike(cluster, pin, &mut drill.random)?;
    let doomed = BTreeSet::from_iter(doomed.iter().map(|key| format!("/{DOOMED}/{key}")));
    let prediction = predict(cluster, pin, None)?;
    drill.restore(&backups, pin).await?;

    sleep(RULES_ACT_WITHIN).await;
    compare(&written, &own.read_all().await?)?;
    compare(served, &inventory.read_all().await?)?;
    writer.check().await?;
    let mut back = drill.inventory(&[Writer::BUCKET]).read_all().await?;
    back.extend(served.clone().into_iter().chain(written.clone()));
    drill.check_prediction(&prediction, &back, &doomed).await?;

    drill.release().await?;
    drill.empty_buckets().await?;
    restart_gateways(cluster, usual_day);
    heal(cluster).await?;
    await_rest(cluster, true).await?;
    compare(served, &inventory.read_all().await?)
}

impl Drill<'_> {
    fn inventory(&self, buckets: &[&str]) -> Inventory {
        Inventory::new(
            self.clients,
            buckets.iter().map(ToString::to_string).collect(),
        )
    }

    async fn put(&mut self, bucket: &str, key: &str, len: usize) -> Outcome {
        let path = format!("/{bucket}/{key}");
        let request = Request {
            body: body::of(&body::id(&self.random.bits().to_string(), len)).unwrap_or_default(),
            ..Request::new(Method::PUT, &path)
        };
        Ok(self.client.insist(request).await.map(drop)?)
    }

    async fn configure(&mut self, bucket: &str, setting: &str, document: &'static str) -> Outcome {
        let path = format!("/{bucket}");
        let query = [(setting, "")];
        let request = Request {
            query: &query,
            body: document.into(),
            ..Request::new(Method::PUT, &path)
        };
        Ok(self.client.insist(request).await.map(drop)?)
    }

    async fn fill(&mut self) -> Outcome {
        const ENABLED: &str =
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let cluster = self.cluster;
        for bucket in [EXPIRING, VERSIONED, DOOMED] {
            create_bucket(self.clients, bucket).await?;
        }
        self.configure(EXPIRING, "lifecycle", RULE).await?;
        self.configure(VERSIONED, "versioning", ENABLED).await?;
        for key in 0..DUE_KEYS {
            let len = self.random.pick(&[100, 1_500, 9_000]);
            self.put(EXPIRING, &key.to_string(), len).await?;
            self.put(VERSIONED, "k", len).await?;
        }
        // An older value is in the logs too, and must never take the place of a damaged one.
        for _ in 0..2 {
            self.put(VERSIONED, rot::FRAIL, 9_000).await?;
            self.put(DOOMED, rot::LOST_ROW, 100).await?;
            self.put(DOOMED, rot::LOST_BODY, 9_000).await?;
        }
        await_rest(cluster, true).await?;

        // Let the indexes name these rows. A disk that cannot write its index merely gets no damaged headers.
        let mut engines = Vec::new();
        for machine in &cluster.machines {
            engines.extend(
                machine
                    .lock()
                    .running
                    .iter()
                    .flat_map(|it| it.node.engines()),
            );
        }
        for engine in engines {
            drop(engine.checkpoint().await);
        }
        Ok(())
    }

    /// Lets some or all of the machines run for a while, as virtual machines do that start their services at once.
    async fn boot_too_early(&mut self) -> Outcome {
        let cluster = self.cluster;
        let permille = self.random.pick(&[500, 1_000, 1_000]);
        for machine in &cluster.machines {
            if self.random.chance(permille) {
                machine.lock().start()?;
            }
        }
        restart_gateways(cluster, DAY);
        sleep(RULES_ACT_WITHIN * self.random.pick(&[1, 2, 5])).await;

        // The snapshots differ in age, so they need not serve at all.
        let path = format!("/{EXPIRING}/0");
        let read = self
            .client
            .demand(0, Request::new(Method::GET, &path))
            .await;
        if read.is_err_and(|why| why.contains("NoSuchKey")) {
            return Err("a backup that was booted has run its lifecycle rules".into());
        }
        for machine in &cluster.machines {
            machine.lock().crash(self.random.chance(500));
        }
        Ok(())
    }

    /// Runs `cluster restore` on each machine, on some of them twice, and then the merge.
    async fn restore(&mut self, backups: &[Backup], pin: PinChoice) -> Outcome {
        let cluster = self.cluster;
        let kind = CopyKind::Auto(pin);
        for backup in backups {
            let are_whole = || -> Outcome<Vec<bool>> {
                let machine = cluster.machines[backup.machine].lock();
                let checks = machine
                    .disks()
                    .map(|it| DiskCopy::check(Arc::new(it.platter.clone()), kind));
                checks.map(|copy| Ok(copy?.is_whole())).collect()
            };
            let predicted = are_whole()?;
            backup.prepare(cluster, kind)?;
            if self.random.chance(300) {
                if are_whole()? != predicted {
                    return Err("a repeated restore has another exit code".into());
                }
                backup.prepare(cluster, kind)?;
            }
        }
        if self.random.chance(300) {
            cluster.renumber();
        }
        cluster.start_nodes()?;
        restart_gateways(cluster, DAY);
        sleep(Duration::from_secs(1)).await;

        let merge = "ringfort unsafe-recover --restored";
        insist(async || Ok(Obedient::new(cluster).run(merge).await.map(drop)?)).await?;
        await_service(cluster).await?;
        insist(async || Ok(look(cluster, false).await?)).await
    }

    /// `back` has all that the cluster serves outside of the doomed bucket.
    async fn check_prediction(
        &mut self,
        prediction: &Prediction,
        back: &Bodies,
        doomed: &BTreeSet<String>,
    ) -> Outcome {
        let mut back = BTreeSet::from_iter(back.keys().cloned());
        for key in [rot::LOST_ROW, rot::LOST_BODY] {
            let path = format!("/{DOOMED}/{key}");
            let read = self
                .client
                .demand(0, Request::new(Method::GET, &path))
                .await;
            match (read, doomed.contains(&path)) {
                (Ok(_), false) => back.extend([(path, "null".to_owned())]),
                (Ok(_), true) => {
                    return Err(format!("{path} is served without an intact copy").into());
                }
                (Err(why), true) if !why.contains("NoSuchKey") => {}
                (Err(why), _) => return Err(why.into()),
            }
        }
        let wrong = Vec::from_iter(prediction.back.symmetric_difference(&back));
        let lost = &prediction.lost;
        if !wrong.is_empty() || lost != doomed {
            return Err(format!(
                "`backup check` is wrong about {wrong:?}, and calls {lost:?} lost; {doomed:?} are"
            )
            .into());
        }
        Ok(())
    }

    /// Follows the note of `doctor`. Exactly what it has shown must then expire.
    async fn release(&mut self) -> Outcome {
        let run = async |command: &str| Obedient::new(self.cluster).run(command).await;
        if run("ringfort jobs release").await.is_ok() {
            return Err("a bare release is accepted, although objects are due".into());
        }
        let report = self.cluster.admin(0).call(GetDiagnosis {}).await?;
        let finding = report
            .findings
            .iter()
            .find(|it| it.code == "deletions-held");
        let finding = finding.ok_or("`doctor` does not show the hold")?;
        let mut shown = finding.what.clone();
        let mut advice = finding.remedy.clone();
        if let Some(step) = finding
            .steps
            .iter()
            .find(|it| it.action == StepAction::Inspect)
        {
            shown = run(step.command.as_deref().unwrap_or_default()).await?;
            advice.clone_from(&shown);
        }
        if !shown.contains(&format!("{DUE_KEYS} objects in {EXPIRING}")) {
            return Err(format!("the preview does not show what is due: {shown}").into());
        }
        run(commands_in(&advice).pop().ok_or("no release is printed")?).await?;

        let mut expiring = self.inventory(&[EXPIRING]);
        insist(async || compare(&Bodies::new(), &expiring.read_all().await?)).await
    }

    async fn empty_buckets(&mut self) -> Outcome {
        // A lost row must be accepted before it can be deleted.
        heal(self.cluster).await?;
        let mut all = self.inventory(&[EXPIRING, VERSIONED, DOOMED, Writer::BUCKET]);
        all.delete_objects().await?;
        Ok(all.delete_markers().await?)
    }
}

/// Follows `doctor` until the data is served and safe. A seed may have had other problems before, such as a key without an export.
async fn heal(cluster: &Cluster) -> Outcome {
    let claims = [
        ClaimKind::Serving,
        ClaimKind::Readable,
        ClaimKind::Redundant,
    ];
    let mut codes = FindingCode::ALL.to_vec();
    codes.retain(|it| claims.contains(&it.definition().claim));
    Ok(Obedient::new(cluster).solve(&codes).await?)
}

fn restart_gateways(cluster: &Cluster, day: Duration) {
    for gateway in &cluster.gateways.0 {
        let mut gateway = gateway.lock();
        gateway.config.lifecycle_day = day;
        gateway.crash();
        gateway.start();
    }
}

/// The operator names the pin only if a restore asks for that, which it may do only for a copy that has run.
fn choose_pin(cluster: &Cluster, source: Source) -> Outcome<PinChoice> {
    for bay in cluster.bays() {
        let disk = Arc::new(cluster.disk_in(bay).platter);
        match Selection::read(disk, CopyKind::Auto(PinChoice::Held)) {
            Err(Refusal::NeedsChoice { at_ms, .. }) if source == Source::BootedSnapshots => {
                return Ok(PinChoice::At(at_ms));
            }
            selection => drop(selection?),
        }
    }
    Ok(PinChoice::Held)
}

/// Runs `backup check` on the disks of the stopped machines.
pub(in crate::whole) fn predict(
    cluster: &Cluster,
    pin: PinChoice,
    keys: Option<OfflineKeys>,
) -> Outcome<Prediction> {
    let sources = cluster
        .bays()
        .into_iter()
        .map(|bay| ringfort_extract::Source {
            name: format!("{bay:?}"),
            disk: Arc::new(cluster.disk_in(bay).platter),
        });
    let options = CheckOptions {
        scratch: cluster.world.folder.clone(),
        pin,
        layouts: Vec::new(),
    };
    let mut prediction = Prediction::default();
    let mut observe = |event: Event<'_>| {
        let Event::Reported(line) = event else { return };
        cluster
            .world
            .trace
            .note("backup check", &[], || format!("{line:?}"));
        if let Line::LostRecord { name } | Line::LockedRecord { name, .. } = line {
            prediction.lost.insert(name.clone());
        }
        let Line::Object(object) = line else { return };
        let path = format!("/{}/{}", object.bucket, object.key);
        match (object.status, &object.version_id) {
            (Status::DeleteMarker, _) => {}
            (Status::Intact | Status::Tiered | Status::Uncertain, Some(id)) => {
                prediction.back.insert((path, id.clone()));
            }
            _ => prediction.lost.extend([path]),
        }
    };
    let sources = Vec::from_iter(sources);
    let checked = ringfort_extract::check(&sources, &options, keys, &mut observe).now_or_never();
    checked.ok_or("the check has waited")??;
    Ok(prediction)
}
