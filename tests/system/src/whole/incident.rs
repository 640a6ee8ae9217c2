//! What some themes do to a cluster at rest. As nothing else is wrong, they can demand progress, which random faults cannot.

use super::cluster::{Bay, Cluster};
use super::exemption::Exemption;
use super::health::Checker;
use super::network::Weather;
use super::operator::{is_out, remove_gone_disks};
use super::promise::Promise;
use super::rest::await_rest;
use super::run::{Report, STEPS_MAX};
use super::settings::Settings;
use super::theme::Theme;
use super::workload::workload;
use crate::clients::client::{Client, Request, create_bucket, is_unavailable};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::register::{Register, Workload};
use crate::clients::{body, versioned};
use crate::random::{Random, mix};
use crate::recorded;
use futures_util::future::{join_all, try_join_all};
use http::Method;
use ringfort_admin_api::change::short_id;
use ringfort_control::recover::RecoveryOptions;
use ringfort_coordinator::BucketRef;
use ringfort_engine::disk::watchdog::IoKind;
use ringfort_ring::id::{DiskId, NodeId, PartitionId, Shard};
use ringfort_ring::placement::{partition_of_key, partition_of_shard};
use ringfort_types::id::BucketId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const BUCKET: &str = "incident";
/// Clients outwait any transfer: only the cluster can fail one.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(900);

pub(super) struct Incident<'a> {
    cluster: &'a Cluster,
    clients: &'a Clients,
    settings: &'a Settings,
    random: Random,
}

impl<'a> Incident<'a> {
    pub(super) fn new(cluster: &'a Cluster, clients: &'a Clients, settings: &'a Settings) -> Self {
        Self {
            cluster,
            clients,
            settings,
            random: Random::new(mix(cluster.world.seed ^ 8)),
        }
    }

    /// Runs the theme's incident, if it has one, and waits until the cluster is at rest again.
    pub(super) async fn run(mut self, report: &mut Report) -> Result<(), String> {
        let (promise, outcome) = match self.settings.theme {
            Theme::Codes if self.can_lose_two() => (Promise::Recovers, self.lose_two(report).await),
            Theme::Mixed
            | Theme::Codes
            | Theme::OlderVersions
            | Theme::Clocks
            | Theme::WrongDate
            | Theme::Feed
            | Theme::OneDisk
            | Theme::Advice
            | Theme::Pair
            | Theme::Restarts
            | Theme::Rewrites => return Ok(()),
            Theme::NarrowLinks => (Promise::NarrowLinkServes, self.narrow_link().await),
            Theme::BusyKeys => (Promise::NoStarvation, self.busy_key(report).await),
            Theme::HungDisks => (Promise::HungDiskIsolated, self.hang_disk().await),
            Theme::NineNodes => (Promise::OutageStaysPartial, self.stop_two().await),
            Theme::Recovery => (Promise::Recovers, self.lose_two(report).await),
        };
        report.check(promise, outcome);
        await_rest(self.cluster, true).await
    }

    /// Whether every pool survives the loss of two nodes, and still fits afterwards.
    fn can_lose_two(&self) -> bool {
        let left = self.cluster.machines.len() - 2;
        let layout = self.cluster.layout();
        layout.is_some_and(|it| {
            it.live_pools()
                .all(|pool| pool.code.m() >= 2 && pool.code.width() <= left)
        })
    }

    /// Uploads and downloads as many large objects at once as the usual tools do, and sometimes many small ones too.
    async fn narrow_link(&mut self) -> Result<(), String> {
        create_bucket(self.clients, BUCKET).await?;
        let network = &self.cluster.world.network;
        let mbit_per_s = self.random.pick(&[20, 50, 100]);
        // With features, every second costs more, and no upload may outlast the shorter age of orphans.
        let has_features = !self.settings.features.is_empty();
        network.narrow(Some(if has_features { 100 } else { mbit_per_s }));
        let (large, small) = (8 + self.random.index(9), self.random.pick(&[0, 10, 50]));
        let inline_max = self.settings.limits.coordinator.inline_max_bytes;
        let sizes = [vec![self.chunks(2); large], vec![inline_max; small]].concat();
        let transfers = (0..)
            .zip(sizes)
            .map(|(key, bytes)| self.transfer(key, bytes));
        let transfers = join_all(transfers).await;
        network.narrow(None);
        transfers.into_iter().collect()
    }

    async fn busy_key(&mut self, report: &mut Report) -> Result<(), String> {
        let workload = workload(self.settings, self.random.bits());
        let network = &self.cluster.world.network;
        network.set_accept_jitter(self.settings.accept_jitter_ms);
        let judged = Box::pin(versioned::contest::on_busy_key(self.clients, &workload)).await;
        network.set_accept_jitter(0);
        report.take_in(Promise::Linearizable, judged?);
        Ok(())
    }

    async fn hang_disk(&mut self) -> Result<(), String> {
        create_bucket(self.clients, BUCKET).await?;
        remove_gone_disks(self.cluster).await?;
        let bays = self.cluster.bays();
        // A disk that joined while a fault had shrunk it keeps that weight, and may hold nothing. No request would meet its hang.
        let is_used =
            |bay: &Bay| (self.cluster.id_in(*bay)).is_some_and(|it| self.holds_replicas(it));
        let used = Vec::from_iter(bays.iter().copied().filter(is_used));
        let bay = self.random.pick(&used);
        let hung = self.cluster.id_in(bay).ok_or("a disk is empty")?;
        let mut others = Vec::from_iter(bays.iter().filter_map(|it| self.cluster.id_in(*it)));
        others.retain(|it| *it != hung && !is_out(self.cluster, *it));

        let disk = self.cluster.disk_in(bay);
        disk.hang(Some(self.random.pick(&[IoKind::Other, IoKind::Read])));
        let rebuilt = self.transfer_until_rebuilt(hung).await;
        let report = Checker::new(self.cluster).report().await;
        disk.hang(None);
        rebuilt?;

        let findings = format!("{:?}", report?.findings);
        if !findings.contains(&short_id(hung)) {
            return Err(format!("the report does not name disk {hung}: {findings}"));
        }
        match others.iter().find(|it| is_out(self.cluster, **it)) {
            Some(other) => Err(format!("disk {other} is out too")),
            None => Ok(()),
        }
    }

    async fn transfer_until_rebuilt(&self, disk: DiskId) -> Result<(), String> {
        // A minute to notice, and some seconds to copy.
        let deadline = Instant::now() + Duration::from_secs(120);
        for key in (0..4).cycle().take_while(|_| self.holds_replicas(disk)) {
            if Instant::now() > deadline {
                return Err(format!("disk {disk} is not rebuilt"));
            }
            self.transfer(key, self.chunks(2)).await?;
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    fn holds_replicas(&self, disk: DiskId) -> bool {
        let layout = self.cluster.layout();
        let rules =
            (0..self.settings.partitions).filter_map(|it| layout.as_ref()?.rule(PartitionId(it)));
        rules.flat_map(|it| it.members()).any(|it| it.disk == disk)
    }

    fn holders(&self, partition: u32) -> Vec<NodeId> {
        let holders = || {
            let layout = self.cluster.layout()?;
            let rule = layout.rule(PartitionId(partition))?;
            let replicas = rule.members().into_iter();
            let nodes = replicas.map(|it| Some(layout.node_of(it.disk)?.id));
            nodes.collect::<Option<Vec<_>>>()
        };
        holders().expect("every partition of a formed cluster is on nodes")
    }

    /// Cuts the power of two nodes that share a partition.
    fn crash_majority(&mut self) -> Vec<NodeId> {
        let partitions: Vec<_> = (0..self.settings.partitions).collect();
        let partition = self.random.pick(&partitions);
        let mut nodes = self.holders(partition);
        nodes.remove(self.random.index(nodes.len()));
        for machine in &self.cluster.machines {
            let mut machine = machine.lock();
            if nodes.contains(&machine.id) {
                machine.crash(true);
            }
        }
        nodes
    }

    async fn stop_two(&mut self) -> Result<(), String> {
        create_bucket(self.clients, BUCKET).await?;
        let bucket = self.cluster.gateways.bucket(BUCKET).await?;
        let down = self.crash_majority();
        sleep(Duration::from_secs(3)).await;
        let served = self
            .use_remaining_partitions(&bucket.reference, &down)
            .await;
        self.cluster.start_nodes()?;
        served
    }

    /// While the catalog has its majority, gateways are ready, and a key that has its own takes objects of any size.
    async fn use_remaining_partitions(
        &self,
        bucket: &BucketRef,
        down: &[NodeId],
    ) -> Result<(), String> {
        let lacks_quorum = |partition: PartitionId| {
            let holders = self.holders(partition.0);
            down.iter().all(|it| holders.contains(it))
        };
        let mut client = Client::new(self.clients, CLIENT_TIMEOUT);
        if let Err(why) = client.demand(0, Request::new(Method::GET, "/")).await {
            let catalog =
                partition_of_shard(BucketId::SYSTEM.0, Shard(0), self.settings.partitions);
            let is_excused = lacks_quorum(catalog) && Exemption::CatalogWithoutQuorum.excuses();
            return is_excused.then_some(()).ok_or(why);
        }
        let transfers = (0..4_u64).map(|key| async move {
            let (name, shards) = (key.to_string(), bucket.shard_count);
            let partition = partition_of_key(
                bucket.id.0,
                name.as_bytes(),
                shards,
                self.settings.partitions,
            );
            let is_excused = || lacks_quorum(partition) && Exemption::KeyWithoutQuorum.excuses();
            match self.transfer(key, body::BYTES_MIN).await {
                Ok(()) => self.transfer(key, self.chunks(12)).await,
                Err(why) if is_unavailable(&why) && is_excused() => Ok(()),
                Err(why) => Err(why),
            }
        });
        try_join_all(transfers).await?;
        self.cluster.gateways.check_ready(0).await
    }

    /// All replicas are equal when the nodes are lost, so the recovery may lose nothing. Clients keep working throughout.
    async fn lose_two(&mut self, report: &mut Report) -> Result<(), String> {
        let workload = Workload {
            name: "recovery".to_owned(),
            ..workload(self.settings, self.random.bits())
        };
        let register = Register::new(self.clients, workload);
        let lost = self.crash_majority();
        let (stop, stops) = watch::channel(false);
        let operate = async {
            let _stop_at_end = stop;
            self.recover(&lost).await?;
            register.write_all(Duration::from_secs(60)).await?;
            // They come back with their old disks, which must not vote.
            self.cluster.start_nodes()?;
            sleep(Duration::from_secs(3)).await;
            Ok::<(), String>(())
        };
        tokio::join!(operate, register.run(stops)).0?;
        register.read_all().await?;
        report.take_in(
            Promise::Linearizable,
            recorded::check(&register.take_lines(), STEPS_MAX),
        );
        self.reuse(&lost)
    }

    /// Gives these nodes empty disks. The printed advice may do without them, but the rest of the run needs every machine.
    fn reuse(&self, nodes: &[NodeId]) -> Result<(), String> {
        for machine in &self.cluster.machines {
            let mut machine = machine.lock();
            if nodes.contains(&machine.id) {
                machine.crash(false);
                (0..machine.slots()).for_each(|slot| machine.exchange_disk_at(slot));
            }
        }
        self.cluster.start_nodes()
    }

    /// Repeats the command at any remaining node until it succeeds. Lost messages and a power loss can interrupt the first attempts.
    async fn recover(&mut self, lost: &[NodeId]) -> Result<(), String> {
        let wanted = RecoveryOptions {
            nodes: lost.iter().copied().collect(),
            ..RecoveryOptions::default()
        };
        let machines = self.cluster.machines.iter();
        let remaining: Vec<_> = machines.filter(|it| it.lock().is_up()).collect();
        let network = &self.cluster.world.network;
        let (interruptions, mut last) = (self.random.below(3), String::new());
        for attempt in 0..10 {
            sleep(Duration::from_millis(self.random.between(0, 3_000))).await;
            let machine = self.random.pick(&remaining);
            let recoverer = (machine.lock().running.as_ref()).map(|it| Arc::clone(&it.recoverer));
            let recoverer = recoverer.ok_or("a remaining node does not run")?;
            if attempt >= interruptions {
                match recoverer.carry_out(&wanted).await {
                    Ok(_) => return Ok(()),
                    Err(why) => last = why,
                }
                continue;
            }
            network.set_weather(Weather {
                lost_permille: 100,
                ..Weather::default()
            });
            let cut_after = Duration::from_millis(self.random.between(0, 20));
            drop(tokio::time::timeout(cut_after, recoverer.carry_out(&wanted)).await);
            network.set_weather(Weather::default());
            machine.lock().crash(true);
            machine.lock().start()?;
        }
        Err(last)
    }

    fn chunks(&self, count: usize) -> usize {
        count * self.settings.limits.coordinator.chunk_bytes
    }

    /// Writes an object and reads it back, without retries.
    async fn transfer(&self, key: u64, bytes: usize) -> Result<(), String> {
        let body = body::of(&body::id(&key.to_string(), bytes)).unwrap_or_default();
        let path = format!("/{BUCKET}/{key}");
        let mut client = Client::new(self.clients, CLIENT_TIMEOUT);
        let put = Request {
            body: body.clone(),
            ..Request::new(Method::PUT, &path)
        };
        client.demand(0, put).await?;
        let read = client.demand(0, Request::new(Method::GET, &path)).await?;
        if read.body != body {
            return Err(format!("{path} has other bytes than were written"));
        }
        Ok(())
    }
}
