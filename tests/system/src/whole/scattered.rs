//! Several disks get a little damage at once, and their nodes restart, crash or rebuild their indexes.
//!
//! Every record keeps an intact copy, so no answer may be wrong, and every version must come back. That may take the command that
//! `doctor` prints, but only if neither an index nor a header names the damage on enough members of a partition.

pub(super) mod harm;

use super::cluster::{Bay, Cluster};
use super::fault::Fault;
use super::index_folder::IndexCopy;
use super::obedient::Obedient;
use super::rest::{await_rest, await_scrubbed, look};
use super::restore::Outcome;
use super::run::Report;
use super::tally;
use crate::clients::body;
use crate::clients::client::{Client, Request, create_bucket, is_unavailable};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::inventory::{Bodies, Inventory};
use crate::random::{Random, mix};
use harm::{Harm, Log, Stakes};
use http::Method;
use ringfort_admin_api::finding::FindingCode::{PartitionsWithoutQuorum, RestoreMerging};
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const BUCKET: &str = "scattered";
const KEYS: usize = 8;
/// All replicas vote again within this time, unless `doctor` prints a command.
const HEALS_WITHIN_S: u64 = 120;

/// What happens to a machine after the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sequel {
    KeepsRunning,
    Killed,
    PowerLoss,
    RebuildsIndex,
    LosesIndex,
}

struct Scatter<'a> {
    cluster: &'a Cluster,
    random: Random,
    stakes: Stakes,
    /// The disks with damage that they may be unable to name.
    with_holes: BTreeSet<DiskId>,
}

/// Damages a cluster that nobody else writes to. `served` must be back afterwards.
pub(super) async fn check(
    cluster: &Cluster,
    clients: &Clients,
    inventory: &mut Inventory,
    served: &Bodies,
    report: &mut Report,
) -> Outcome {
    let mut scatter = Scatter {
        cluster,
        random: Random::new(mix(cluster.world.seed ^ 0x7363_6174)),
        stakes: Stakes::default(),
        with_holes: BTreeSet::new(),
    };
    scatter.prepare(clients).await?;
    let mut own = Inventory::new(clients, vec![BUCKET.to_owned()]);
    let written = own.read_all().await?;
    let mut read_back = async || {
        compare(&written, &own.read_all().await?)?;
        compare(served, &inventory.read_all().await?)
    };

    let layout = cluster.layout().ok_or("there is no layout")?;
    scatter.strike(&layout).await?;
    sleep(Duration::from_secs(2)).await;
    let may_need_consent = scatter.may_need_consent(&layout);
    match read_back().await {
        Err(why) if may_need_consent && is_unavailable(&why) => {}
        read => read.map_err(|why| format!("before any command: {why}"))?,
    }

    let steps = regain_votes(cluster).await?;
    match &steps[..] {
        [] => {}
        [only] if may_need_consent && only.action == StepAction::Recover => {
            report.count_asked("printed recovery", 1)
        }
        steps => {
            return Err(format!("`doctor` asks for more than the damage needs: {steps:?}").into());
        }
    }
    // No operator helps: a little damage must not cost a disk.
    await_rest(cluster, false).await?;
    await_scrubbed(cluster).await?;
    if !steps.is_empty() {
        keep_credentials(cluster).await?;
    }
    read_back().await?;
    Ok(own.delete_objects().await?)
}

impl Scatter<'_> {
    /// Brings the cluster to rest, and then changes some keys. One node may be down for that.
    async fn prepare(&mut self, clients: &Clients) -> Outcome {
        let cluster = self.cluster;
        create_bucket(clients, BUCKET).await?;
        self.change_keys(clients, &[100, 1_500, 9_000]).await?;
        await_rest(cluster, true).await?;
        if self.random.chance(500) {
            let machine = self.random.index(cluster.machines.len());
            self.note(&format!("machine {machine} misses some writes"));
            cluster.machines[machine].lock().crash(true);
        }
        // These bodies are inline. A coded one might have no fragment to spare.
        self.change_keys(clients, &[100, 800]).await
    }

    async fn change_keys(&mut self, clients: &Clients, sizes: &[usize]) -> Outcome {
        let mut client = Client::new(clients, Duration::from_secs(30));
        for _ in 0..KEYS {
            let path = format!("/{BUCKET}/{}", self.random.index(KEYS));
            let id = body::id(&self.random.bits().to_string(), self.random.pick(sizes));
            let request = match body::of(&id).filter(|_| self.random.chance(800)) {
                Some(body) => Request {
                    body,
                    ..Request::new(Method::PUT, &path)
                },
                None => Request::new(Method::DELETE, &path),
            };
            client.insist(request).await?;
        }
        Ok(())
    }

    async fn strike(&mut self, layout: &Layout) -> Outcome {
        use Harm::{Body, Header, Sector};
        use Sequel::{KeepsRunning, Killed, LosesIndex, PowerLoss, RebuildsIndex};
        let cluster = self.cluster;
        // Idle disks record how far they are synced.
        sleep(Duration::from_millis(200)).await;

        // Nothing waits from here on, or a repair could get in between.
        let harms =
            self.random
                .pick::<&[Harm]>(&[&[Body], &[Body, Header], &[Body, Header, Sector]]);
        for machine in 0..cluster.machines.len() {
            if !cluster.machines[machine].lock().is_up() {
                continue;
            }
            let sequel =
                self.random
                    .pick(&[KeepsRunning, Killed, PowerLoss, RebuildsIndex, LosesIndex]);
            for bay in cluster
                .bays()
                .into_iter()
                .filter(|it| it.machine == machine)
            {
                let id = cluster.id_in(bay).ok_or("a disk is empty")?;
                let had_damage = !cluster.harmed.lock().insert(id);
                let lost_header = self.harm(bay, harms, layout)?;
                if (had_damage || lost_header) && sequel != KeepsRunning {
                    self.with_holes.insert(id);
                }
            }
            self.follow_up(machine, sequel)?;
        }
        Ok(cluster.start_nodes()?)
    }

    /// Harms a few records of a disk, and returns whether one has lost its header.
    fn harm(&mut self, bay: Bay, harms: &[Harm], layout: &Layout) -> Outcome<bool> {
        let log = Log::read(bay, self.cluster.disk_in(bay).platter, layout)?;
        let mut lost_header = false;
        for _ in 0..self.random.between(1, 4) {
            let harm = self.random.pick(harms);
            if let Some(done) =
                (0..20).find_map(|_| log.try_harm(harm, &mut self.stakes, &mut self.random))
            {
                self.note(&done);
                tally::note_hit(Fault::ScatteredDamage);
                lost_header |= harm != Harm::Body;
            }
        }
        Ok(lost_header)
    }

    /// Leaves the node stopped, unless it keeps running. A stopped node may get a damaged small file too.
    fn follow_up(&mut self, number: usize, sequel: Sequel) -> Outcome {
        self.note(&format!("machine {number}: {sequel:?}"));
        let mut machine = self.cluster.machines[number].lock();
        match sequel {
            Sequel::KeepsRunning => return Ok(()),
            Sequel::Killed => machine.crash(false),
            Sequel::PowerLoss => machine.crash(true),
            Sequel::RebuildsIndex => {
                machine.doubt_index();
                machine.crash(false);
            }
            Sequel::LosesIndex => {
                machine.crash(true);
                for disk in machine.disks() {
                    IndexCopy::default().put_on(&disk.platter)?;
                }
            }
        }
        let slot = self.random.index(machine.slots());
        if self.random.chance(400)
            && let Some(damaged) = machine.damage_small_file(slot, &mut self.random)
        {
            self.note(&damaged);
        }
        Ok(())
    }

    /// Whether holes may have ended more members of some partition than it can spare.
    fn may_need_consent(&self, layout: &Layout) -> bool {
        (0..layout.partition_count())
            .map(PartitionId)
            .any(|partition| {
                let members = layout
                    .rule(partition)
                    .map(|it| it.members())
                    .unwrap_or_default();
                let ended = members
                    .iter()
                    .filter(|it| self.with_holes.contains(&it.disk));
                let minority = members.len().saturating_sub(1) / 2;
                ended.count() > layout.code_of(partition).map_or(minority, Code::m)
            })
    }

    fn note(&self, what: &str) {
        self.cluster
            .world
            .trace
            .note("damaged", &[], || what.to_owned());
    }
}

/// Follows `doctor` until all replicas vote again, and returns the steps that this took.
async fn regain_votes(cluster: &Cluster) -> Outcome<Vec<Step>> {
    let mut operator = Obedient::new(cluster);
    let mut why = String::new();
    for _ in 0..HEALS_WITHIN_S {
        operator
            .solve(&[PartitionsWithoutQuorum, RestoreMerging])
            .await?;
        match look(cluster, false).await {
            Ok(()) => return Ok(operator.done),
            Err(found) => why = found,
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("`doctor` prints no command, although {why}").into())
}

/// A merge makes an access key unusable if a hole may hide its revocation. Runs the printed commands that keep such keys.
async fn keep_credentials(cluster: &Cluster) -> Outcome {
    let mut operator = Obedient::new(cluster);
    let findings = operator.doctor().await?.findings;
    if !findings.iter().any(|it| it.code == "perhaps-deleted") {
        return Ok(());
    }
    let listed = operator.run("ringfort unsafe-recover --restored").await?;
    for (_, command) in listed
        .lines()
        .filter_map(|it| it.split_once("To keep it: "))
    {
        operator.run(command).await?;
    }
    Ok(())
}

fn compare(before: &Bodies, after: &Bodies) -> Result<(), String> {
    let mut names = before.keys().chain(after.keys());
    match names.find(|name| before.get(name) != after.get(name)) {
        Some(name) => Err(format!("{name:?} has changed")),
        None => Ok(()),
    }
}
