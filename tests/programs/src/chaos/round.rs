//! One round: clients begin, faults strike, all is mended, the clients read every key once more, and their history is
//! judged. Each round has keys of its own, and nothing of it is kept but figures.

use super::archive::Archive;
use super::cluster::Cluster;
use super::last_checks::{self, Check};
use super::measure::{Availability, availability};
use super::nemesis::{Nemesis, Suffers, Victims};
use super::versions;
use futures_util::future::{join, join_all};
use http::Method;
use ringfort_tests::clients;
use ringfort_tests::clients::beside::{self, Beside};
use ringfort_tests::clients::client::{Client, Request};
use ringfort_tests::clients::register::{Mix, Register, Sizes, Workload};
use ringfort_tests::clients::witness::{self, SHOWS_WITHIN};
use ringfort_tests::random::Random;
use ringfort_tests::recorded::line::Line;
use ringfort_tests::recorded::{Report, check};
use ringfort_wire::environment::Environment;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};

/// States of one key that are looked at before it counts as undecided.
const STEPS_MAX: usize = 5_000_000;
/// Clients run so long before the first fault.
const CALM: Duration = Duration::from_millis(500);
/// A cluster that is not whole again by then never will be.
const PATIENCE: Duration = Duration::from_secs(180);
/// Who does not answer by then does not answer.
const SERVES_WITHIN: Duration = Duration::from_secs(30);
/// Acknowledged writes before disks that fake their fsyncs lose power.
const WRITES_TO_LOSE: usize = 20;
const BUCKET: &str = "chaos";

/// What all rounds have in common.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Clients, each with one request at a time.
    pub clients: u32,
    /// What each client adds to its pause between two operations.
    pub pause: Duration,
    /// Keys a round.
    pub keys: u32,
    /// N.
    pub replicas: u8,
    /// How long faults last.
    pub lasts: Duration,
    /// Where histories go that break a promise.
    pub reports: PathBuf,
    /// Whether the others go there too.
    pub keeps_all: bool,
}

/// What a round came to.
#[derive(Debug)]
pub struct Outcome {
    /// The judgement.
    pub report: Report,
    /// While the faults lasted.
    pub available: Availability,
    /// From their end until every replica was there again.
    pub whole_after: Duration,
    /// How long clients ran.
    pub took: Duration,
    /// Why it was not what it should have been.
    pub skipped: Option<String>,
    /// What the cluster did not do afterwards, or did.
    pub broken: Option<String>,
}

/// A cluster, and who drives its clients.
pub struct Rounds {
    cluster: Cluster,
    clients: clients::cluster::Cluster,
    runtime: Handle,
    settings: Settings,
    random: Random,
    number: u64,
    archive: Archive,
    versions: versions::Recorded,
}

impl Rounds {
    /// Makes the bucket.
    ///
    /// # Errors
    /// No gateway would.
    pub fn new(
        cluster: Cluster,
        settings: Settings,
        seed: u64,
        runtime: Handle,
    ) -> Result<Self, String> {
        let clients = clients::cluster::Cluster::new(
            Arc::new(cluster.endpoints()),
            cluster.access.clone(),
            Environment::os(),
        );
        runtime.block_on(clients::client::create_bucket(&clients, BUCKET))?;
        runtime.block_on(clients::versioned::prepare(&clients))?;
        Ok(Self {
            cluster,
            clients,
            runtime,
            settings,
            random: Random::new(seed),
            number: 0,
            archive: Archive::default(),
            versions: versions::Recorded::default(),
        })
    }

    /// One round. The faults strike together, `times` times in a row.
    ///
    /// # Errors
    /// The cluster was not whole before, or the clients got no answer after: nothing more can be tested.
    pub fn run(&mut self, nemeses: &[Nemesis], times: u32) -> Result<Outcome, String> {
        let victims = self.draw_victims();
        match nemeses.iter().any(|it| it.destroys()) {
            true => self.cluster.wait_equal(PATIENCE)?,
            false => self.cluster.wait_whole(PATIENCE)?,
        }
        let expired = self.versions.before_round(&self.clients, nemeses);
        let expired = self.runtime.block_on(expired);
        let mut skipped = None;
        let strikes = self.share_out(nemeses, victims);
        for (nemesis, victims) in &strikes {
            let prepared = nemesis.prepare(&mut self.cluster, *victims);
            skipped = skipped.or(prepared.err());
        }
        self.cluster.wait_ready(PATIENCE)?;
        self.cluster.wait_whole(PATIENCE)?;

        let workload = self.workload();
        let register = Register::new(&self.clients, workload.clone());
        let (stop, is_stopped) = watch::channel(false);
        let beside = self.beside(&workload, &is_stopped);
        let versions = versions::run(self.clients.clone(), workload.clone(), is_stopped.clone());
        let versions = self.runtime.spawn(versions);
        let running = Arc::clone(&register);
        let running = self
            .runtime
            .spawn(async move { running.run(is_stopped).await });
        let began = Instant::now();
        std::thread::sleep(CALM);
        if nemeses.contains(&Nemesis::LyingDisks) {
            // There must be something to lose, however slow the machine is.
            await_writes(&register, 0, WRITES_TO_LOSE)?;
        }

        let from = self.clients.stamp();
        let mut unserved = None;
        let at_least = nemeses.iter().map(|it| it.lasts_at_least());
        let lasts = at_least.fold(self.settings.lasts, Duration::max);
        for time in 0..times {
            if skipped.is_none() {
                skipped = self.strike(&strikes).err();
            }
            if skipped.is_none() {
                unserved = unserved.or(self.endure(nemeses, lasts).err());
                let served = self.serves(nemeses, victims, &register, from);
                unserved = unserved.or(served.err());
                if nemeses.iter().any(|it| it.suffers() == Suffers::Nobody)
                    && nemeses
                        .iter()
                        .all(|it| matches!(it.suffers(), Suffers::Nobody | Suffers::Gateway))
                {
                    // All nodes are well, so the change must come to its end before it is undone.
                    unserved = unserved.or_else(|| self.cluster.wait_replicas(PATIENCE).err());
                }
            }
            if time + 1 < times {
                self.cluster.mend()?;
                self.cluster.wait_ready(PATIENCE)?;
                std::thread::sleep(CALM);
            }
        }
        let until = self.clients.stamp();
        let ended = Instant::now();
        let mut broken = unserved.or(self.recover(nemeses).err());
        let whole_after = ended.elapsed();
        // Nobody has started anew for it: a clock that was wrong, say, must leave nothing behind that stops writes.
        broken = broken.or_else(|| {
            let written = self.runtime.block_on(register.write_all(SERVES_WITHIN));
            Some(format!("after it was mended: {}", written.err()?))
        });

        if lasts >= SHOWS_WITHIN {
            broken = broken.or_else(|| self.cluster.await_clear(ended).err());
        }
        if nemeses.contains(&Nemesis::ClockAll) {
            // What its disk has recorded is still of the wrong time.
            broken = broken.or(self.restart(victims.node).err());
            let written = self.runtime.block_on(register.write_all(SERVES_WITHIN));
            broken = broken.or(written
                .err()
                .map(|why| format!("after a restart behind wrong clocks: {why}")));
        }

        stop.send_replace(true);
        let done = self.runtime.block_on(running);
        done.map_err(of_clients)?;
        let took = began.elapsed();
        // Each of these checks repeats its requests for many minutes if the cluster has no majority.
        let patience = match broken {
            Some(_) => SERVES_WITHIN,
            None => Duration::MAX,
        };
        let mut checks: Vec<Check<'_>> = Vec::new();
        for task in beside {
            checks.push(Box::pin(async move { task.await.map_err(of_clients)? }));
        }
        checks.push(Box::pin(async {
            let round = versions.await.map_err(of_clients)?;
            match nemeses.contains(&Nemesis::LyingDisks) {
                // Lies can lose the settings of the buckets with versions.
                true => Ok(Report::default()),
                false => self.versions.check_round(&self.clients, round).await,
            }
        }));
        checks.push(Box::pin(async {
            let read = register.read_all().await;
            expired.and(read).map(|()| Report::default())
        }));
        let (of_others, failure) = self.runtime.block_on(last_checks::run(checks, patience));
        let lines = register.take_lines();
        let mut report = check(&lines, STEPS_MAX);
        report.add(of_others);
        broken = broken.or(failure);
        broken = broken.or_else(|| self.misdeeds(nemeses));
        self.archive.take_in(&lines);
        let is_clean = report.violations.is_empty() && report.undecided.is_empty();
        if !is_clean || broken.is_some() || self.settings.keeps_all {
            self.keep(nemeses, &lines)?;
        }
        Ok(Outcome {
            report,
            available: availability(&lines, from, until),
            whole_after,
            took,
            skipped,
            broken,
        })
    }

    /// When all is over: nothing rotten is left, and what all rounds have left is as it was. How many keys, and what is
    /// wrong.
    #[must_use]
    pub fn look_back(&mut self) -> (usize, Vec<String>) {
        let equal = self.cluster.wait_equal(PATIENCE);
        let scrubbed = self.cluster.scrub_all();
        let gateways: Vec<usize> = (0..self.clients.gateways()).collect();
        let compared = self.archive.compare(&self.clients, &gateways, BUCKET);
        let mut wrong = self.runtime.block_on(compared);
        wrong.extend(
            self.runtime
                .block_on(self.versions.check_all(&self.clients)),
        );
        wrong.extend(equal.err());
        wrong.extend(scrubbed.err());
        wrong.extend(self.misdeeds(&[]));
        (self.archive.keys(), wrong)
    }

    /// Lets the faults last. If that is long enough, the health report must agree with an independent client.
    fn endure(&self, nemeses: &[Nemesis], lasts: Duration) -> Result<(), String> {
        if lasts < SHOWS_WITHIN {
            std::thread::sleep(lasts);
            return Ok(());
        }
        let has_strangers = nemeses.contains(&Nemesis::Strangers);
        let flood = witness::flood(
            &self.clients,
            BUCKET,
            Duration::from_millis(10),
            lasts * u32::from(has_strangers),
        );
        let watch = witness::watch(&self.clients, BUCKET, [100, 300_000], lasts);
        let (refused, failure) = self.runtime.block_on(join(flood, watch));
        if has_strangers && refused == 0 {
            return Err("no stranger got 403".to_owned());
        }
        self.cluster.check_report(nemeses, failure.as_deref())
    }

    /// While the faults last, and a majority of everything is well, every key is read, every listing is whole and writes are
    /// taken, through the gateways that are well. One that is cut off answers all the same: that it cannot.
    fn serves(
        &self,
        nemeses: &[Nemesis],
        victims: Victims,
        register: &Arc<Register>,
        since: u64,
    ) -> Result<(), String> {
        if nemeses.iter().any(|it| it.suffers() == Suffers::Everybody) {
            return Ok(());
        }
        let is_gateway_struck = nemeses.iter().any(|it| it.suffers() == Suffers::Gateway);
        let is_well = |gateway: &usize| !is_gateway_struck || *gateway != victims.gateway;
        let gateways: Vec<usize> = (0..self.clients.gateways()).filter(is_well).collect();
        let told = |why| format!("while it lasts: {why}");
        let read = self.runtime.block_on(register.read_all_through(&gateways));
        read.map_err(told)?;
        await_writes(register, since, 1).map_err(told)?;
        if nemeses.contains(&Nemesis::BitFlips) {
            // What rots is what earlier rounds have left.
            let compared = self.archive.compare(&self.clients, &gateways, BUCKET);
            let wrong = self.runtime.block_on(compared);
            wrong
                .into_iter()
                .next()
                .map_or(Ok(()), |it| Err(told(it)))?;
        }
        if nemeses.contains(&Nemesis::PartitionGateway) {
            let asked = answers(&self.clients, victims.gateway);
            self.runtime.block_on(asked).map_err(told)?;
        }
        Ok(())
    }

    /// Workloads that judge themselves, with a few clients each. Each has its own task, so it reports even if another hangs.
    fn beside(
        &self,
        register: &Workload,
        stop: &watch::Receiver<bool>,
    ) -> Vec<JoinHandle<Result<Report, String>>> {
        let workload = Workload {
            clients: 2,
            keys: 6,
            seed: register.seed ^ 1,
            // They are to be there, not to take the others' time.
            pause: register.pause + Duration::from_millis(20),
            ..register.clone()
        };
        let spawn = |which: Beside| {
            let (clients, workload, stop) = (self.clients.clone(), workload.clone(), stop.clone());
            self.runtime.spawn(async move {
                let reports = beside::run(&clients, &[which], &workload, stop).await;
                reports.map(|mut one| one.pop().map(|(_, report)| report).unwrap_or_default())
            })
        };
        Beside::ALL.into_iter().map(spawn).collect()
    }

    /// Whom each strikes. Of three replicas one may suffer, and a pair strikes the same node; of five, two may.
    fn share_out(&self, nemeses: &[Nemesis], victims: Victims) -> Vec<(Nemesis, Victims)> {
        let mut nodes = [victims.node, victims.bystander].into_iter();
        let mut next = || nodes.next().unwrap_or(victims.node);
        let strikes = nemeses.iter().map(|nemesis| {
            let node = match nemesis.suffers() {
                Suffers::Node if self.settings.replicas > 3 => next(),
                _ => victims.node,
            };
            (*nemesis, Victims { node, ..victims })
        });
        strikes.collect()
    }

    fn strike(&mut self, strikes: &[(Nemesis, Victims)]) -> Result<(), String> {
        let (cluster, random) = (&mut self.cluster, &mut self.random);
        strikes
            .iter()
            .try_for_each(|(nemesis, victims)| nemesis.strike(cluster, *victims, random))
    }

    /// Everything is mended, and the cluster has to be whole again.
    fn recover(&mut self, nemeses: &[Nemesis]) -> Result<(), String> {
        // Lies can leave a hole in a log, and its node then rightly refuses to start.
        let patience = match nemeses.contains(&Nemesis::LyingDisks) {
            true => SERVES_WITHIN,
            false => PATIENCE,
        };
        self.cluster.mend()?;
        self.cluster.wait_ready(patience)?;
        self.cluster.wait_whole(patience)?;
        if nemeses.iter().any(|it| it.suffers() == Suffers::Nobody) {
            self.cluster.wait_replicas(patience)?;
            self.cluster.refill_control_set()?;
        }
        if nemeses.contains(&Nemesis::BitFlips) {
            self.cluster.begin_scrub()?;
        }
        Ok(())
    }

    /// A node starts anew, and takes its part in a moment.
    fn restart(&mut self, node: usize) -> Result<(), String> {
        self.cluster.nodes[node].kill();
        self.cluster.nodes[node].start(&[])?;
        self.cluster.wait_ready(SERVES_WITHIN)
    }

    fn draw_victims(&mut self) -> Victims {
        let nodes = self.cluster.nodes.len();
        let node = self.random.index(nodes);
        Victims {
            node,
            bystander: (node + 1 + self.random.index(nodes - 1)) % nodes,
            gateway: self.random.index(self.cluster.gateways.len()),
        }
    }

    fn workload(&mut self) -> Workload {
        self.number += 1;
        Workload {
            bucket: BUCKET.to_owned(),
            name: format!("r{}", self.number),
            clients: self.settings.clients,
            keys: self.settings.keys,
            pause: self.settings.pause,
            seed: self.random.bits(),
            mix: Mix {
                list: 1,
                ..Mix::default()
            },
            // Mostly small, for there are to be many; some in chunks.
            sizes: Sizes(vec![(80, 200), (16, 3_000), (3, 150_000), (1, 700_000)]),
            // Who waits longer for a gateway that stands still asks nothing meanwhile. A light load can afford that.
            patience: Duration::from_secs(2) + 5 * self.settings.pause,
            ..Workload::default()
        }
    }

    /// What no fault excuses: panics, processes that end by themselves, answers that S3 does not owe.
    fn misdeeds(&mut self, nemeses: &[Nemesis]) -> Option<String> {
        let mut misdeeds = self.cluster.misdeeds();
        // A gateway can be out by more than a quarter of an hour. When all clocks jump, that is for a moment: one is told
        // to be behind when the next is ahead.
        let far = [
            Nemesis::ClockAll,
            Nemesis::ClockFarGateway,
            Nemesis::Clock1970,
        ];
        misdeeds.extend(match nemeses.iter().any(|it| far.contains(it)) {
            true => self.clients.take_surprises_of_wrong_clocks(),
            false => self.clients.take_surprises(),
        });
        (!misdeeds.is_empty()).then(|| misdeeds.join("\n"))
    }

    /// Writes a history, and the logs as they are now, where they outlive the run.
    fn keep(&self, nemeses: &[Nemesis], lines: &[Line]) -> Result<(), String> {
        let folder = self.settings.reports.join(format!(
            "{:04}-{}",
            self.number,
            names(nemeses).replace('+', "-")
        ));
        let write = || -> std::io::Result<()> {
            std::fs::create_dir_all(&folder)?;
            let mut file = BufWriter::new(File::create(folder.join("history.jsonl"))?);
            for line in lines {
                serde_json::to_writer(&mut file, line)?;
                file.write_all(b"\n")?;
            }
            file.flush()?;
            copy_logs(&folder)
        };
        write().map_err(|error| format!("{}: {error}", folder.display()))?;
        eprintln!("history and logs: {}", folder.display());
        Ok(())
    }
}

/// Whether a gateway answers, whatever it can answer.
async fn answers(clients: &clients::cluster::Cluster, gateway: usize) -> Result<(), String> {
    let ask = async |number: usize| {
        let path = format!("/{BUCKET}/anything-{number}");
        let mut client = Client::new(clients, SERVES_WITHIN);
        let asked = client.ask(gateway, Request::new(Method::GET, &path));
        asked.await.answer.map_err(|why| format!("{path}: {why}"))
    };
    let answers = join_all((0..16).map(ask)).await;
    answers.into_iter().try_for_each(|answer| answer.map(drop))
}

/// Waits until `count` writes that began after `since` are acknowledged.
fn await_writes(register: &Register, since: u64, count: usize) -> Result<(), String> {
    let give_up = Instant::now() + SERVES_WITHIN;
    while register.acknowledged_since(since) < count {
        if Instant::now() > give_up {
            return Err("too few writes are acknowledged".to_owned());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn of_clients(error: JoinError) -> String {
    format!("the clients: {error}")
}

/// Copies what all processes have said so far.
///
/// # Errors
/// The system refuses.
pub fn copy_logs(to: &Path) -> std::io::Result<()> {
    for log in std::fs::read_dir(format!("{}/logs", super::sandbox::ROOT))? {
        let log = log?;
        std::fs::copy(log.path(), to.join(log.file_name()))?;
    }
    Ok(())
}

/// `kill+loss`; of none at all: `calm`.
#[must_use]
pub fn names(nemeses: &[Nemesis]) -> String {
    let names: Vec<_> = nemeses.iter().map(|it| it.name()).collect();
    match names.is_empty() {
        true => "calm".to_owned(),
        false => names.join("+"),
    }
}
