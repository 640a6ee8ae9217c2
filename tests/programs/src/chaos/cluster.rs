//! Machines that are a cluster, made as a user makes one: `ringfort cluster init`, nodes, gateways.

mod health;
mod replicas;
mod restarts;

use super::machine::Machine;
use super::network::{PORT, make_bridge};
use super::tls::{Authority, Ports, YEAR};
use super::tool;
use ringfort_tests::clients::cluster::AccessKey;
use ringfort_tests::clients::reach::Reach as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const ADMIN_PORT: u16 = 9011;
const S3_PORT: u16 = 9000;

/// Everything that a cluster does by itself, it does within seconds: a test has no minutes.
const SETTINGS: [(&str, &str); 10] = [
    ("RINGFORT_LIFECYCLE_DAY", "4s"),
    ("RINGFORT_SWEEP_INTERVAL", "1s"),
    ("RINGFORT_GC_INTERVAL", "2s"),
    ("RINGFORT_TOMBSTONE_AGE", "10s"),
    ("RINGFORT_ORPHAN_AGE", "20s"),
    ("RINGFORT_DOWN_AFTER", "4s"),
    ("RINGFORT_OUT_AFTER", "4s"),
    ("RINGFORT_BACK_AFTER", "2s"),
    ("RINGFORT_DISK_RESERVE_MIB", "128"),
    // A line for each request would be most of the log, and some of the work.
    ("RINGFORT_LOG", "info,ringfort::audit=off"),
];

/// What a cluster is made of.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The binary.
    pub ringfort: PathBuf,
    /// Storage nodes.
    pub nodes: u8,
    /// Gateways.
    pub gateways: u8,
    /// N.
    pub replicas: u8,
    /// Partitions.
    pub partitions: u32,
    /// Whether the gateways speak TLS.
    pub has_tls: bool,
    /// Whether each node has its `--data` and its `--disk` on different file systems.
    pub has_system_disks: bool,
}

/// What `ringfort cluster init` says.
#[derive(Deserialize)]
struct Made {
    access_key: String,
    secret_key: String,
    admin_token: String,
    join_tokens: Tokens,
}

#[derive(Deserialize)]
struct Tokens {
    nodes: Vec<String>,
    gateways: Vec<String>,
}

/// What `ringfort status` says, as far as it is of use here.
#[derive(Deserialize)]
struct Status {
    replicas: u8,
    control: Control,
    partitions: Partitions,
    replication: Replication,
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Control {
    members: Vec<String>,
}

#[derive(Deserialize, Debug)]
struct Partitions {
    total: u64,
    whole: u64,
    moving: u64,
}

#[derive(Deserialize)]
struct Replication {
    is_whole: bool,
    sentence: String,
}

#[derive(Deserialize)]
struct Node {
    name: String,
    is_reachable: bool,
    disks: Vec<NodeDisk>,
}

#[derive(Deserialize)]
struct NodeDisk {
    id: String,
    partitions: u64,
    standing: String,
}

/// What `ringfort scrub` says of a disk.
#[derive(Deserialize, Debug)]
struct Pass {
    node: String,
    found: u64,
    mended: u64,
    trouble: Option<String>,
}

impl Pass {
    /// Whether nothing damaged is left but chunks that no other disk has. An acknowledged object has each of its chunks on a
    /// majority: these are of unfinished writes, and are deleted when they are old enough. After wrong clocks that takes as
    /// long as the clocks were ahead. Until then, their segments cannot be removed, and keep other damage without live data.
    fn is_clean(&self) -> bool {
        let left = self.found.saturating_sub(self.mended);
        match &self.trouble {
            None => left == 0,
            Some(why) => left > 0 && ringfort_wire::scrub_trouble::is_beyond_repair(why, left),
        }
    }
}

/// A cluster that runs.
pub struct Cluster {
    /// Its storage nodes.
    pub nodes: Vec<Machine>,
    /// Its gateways.
    pub gateways: Vec<Machine>,
    /// Of the first key.
    pub access: AccessKey,
    /// Whether bits have ever flipped in its segments.
    pub has_rotted: bool,
    authority: Option<Authority>,
    ringfort: PathBuf,
    admin_token: String,
    /// Nodes that were asked to give up what they hold.
    drained: Vec<String>,
    /// What is to be set back after a change of the number of replicas.
    before: Option<replicas::Before>,
    /// What went wrong while a fault struck, and never may.
    wrongs: Vec<String>,
}

impl Cluster {
    /// Makes one, and waits until it serves.
    ///
    /// # Errors
    /// The system refuses, or it does not come up.
    pub fn make(plan: &Plan) -> Result<Self, String> {
        make_bridge()?;
        // Whoever sets one of them means it.
        let variables = SETTINGS.map(|(name, value)| {
            let given = std::env::var(name).ok();
            (name, given.unwrap_or_else(|| value.to_owned()))
        });
        let machine = |role: &str, name: String, number: u8| {
            let has_system_disk = plan.has_system_disks && role == "node";
            Machine::make(
                &plan.ringfort,
                role,
                &name,
                number,
                has_system_disk,
                &variables,
            )
        };
        let nodes: Result<Vec<_>, _> = (1..=plan.nodes)
            .map(|number| machine("node", format!("n{number}"), 10 + number))
            .collect();
        let gateways: Result<Vec<_>, _> = (1..=plan.gateways)
            .map(|number| machine("gateway", format!("g{number}"), 100 + number))
            .collect();
        let (mut nodes, mut gateways) = (nodes?, gateways?);
        let made = initialise(plan, &nodes[0])?;
        nodes[0].start(&[])?;
        for (node, token) in nodes[1..].iter_mut().zip(&made.join_tokens.nodes) {
            let mut more = node_arguments(node)?;
            more.extend(["--name", node.name(), "--join", token].map(str::to_owned));
            node.start(&more)?;
        }
        let mut cluster = Self {
            nodes,
            gateways: Vec::new(),
            access: AccessKey {
                id: made.access_key,
                secret: made.secret_key,
            },
            authority: plan.has_tls.then(Authority::new).transpose()?,
            ringfort: plan.ringfort.clone(),
            admin_token: made.admin_token,
            drained: Vec::new(),
            has_rotted: false,
            before: None,
            wrongs: Vec::new(),
        };
        cluster.wait_ready(Duration::from_secs(60))?;
        for (gateway, token) in gateways.iter_mut().zip(&made.join_tokens.gateways) {
            let (s3, admin) = (at(gateway, S3_PORT), at(gateway, ADMIN_PORT));
            let (s3, admin) = (s3.to_string(), admin.to_string());
            let more = ["--listen", &s3, "--admin-listen", &admin, "--join", token];
            if let Some(authority) = &cluster.authority {
                let file = authority.issue(&gateway.place, YEAR)?;
                gateway.set_variable("RINGFORT_TLS_CERT", file);
            }
            gateway.start(&more.map(str::to_owned))?;
        }
        cluster.gateways = gateways;
        cluster.wait_ready(Duration::from_secs(60))?;
        Ok(cluster)
    }

    /// Where S3 is spoken.
    pub(super) fn endpoints(&self) -> Ports {
        let addresses = self.gateways.iter().map(|gateway| at(gateway, S3_PORT));
        Ports(addresses.collect(), self.trust().map(str::to_owned))
    }

    fn trust(&self) -> Option<&str> {
        self.authority.as_ref().map(|it| it.pem.as_str())
    }

    /// Waits until every process says that it is ready. A node whose disk was given up is not, before it has another.
    ///
    /// # Errors
    /// Who is not, after so long.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<(), String> {
        wait(patience, || {
            let nodes = self.nodes.iter().map(|it| (it, None));
            let mut all = nodes.chain(self.gateways.iter().map(|it| (it, self.trust())));
            let Some((machine, _)) = all.find(|(it, trust)| !is_ready(at(it, ADMIN_PORT), *trust))
            else {
                return Ok(());
            };
            let why = format!("{} is not ready", machine.name());
            // A cluster that is only being made tells nobody how it is.
            if let Ok(status) = self.status() {
                self.exchange_disks(&status)?;
            }
            Err(why)
        })
    }

    /// Waits until every partition has all its members, and none moves. Disks that the cluster has given up are exchanged
    /// for empty ones meanwhile, as its operator would.
    ///
    /// # Errors
    /// What is lacking, after so long.
    pub fn wait_whole(&mut self, patience: Duration) -> Result<(), String> {
        wait(patience, || {
            let status = self.status()?;
            self.exchange_disks(&status)?;
            let of = &status.partitions;
            match of.whole == of.total && of.moving == 0 {
                true => Ok(()),
                false => Err(format!("partitions: {of:?}")),
            }
        })
    }

    /// Waits until all nodes have compared what they hold, and nothing differs.
    ///
    /// # Errors
    /// What is lacking, after so long.
    pub fn wait_equal(&mut self, patience: Duration) -> Result<(), String> {
        wait(patience, || {
            let status = self.status()?;
            self.exchange_disks(&status)?;
            match status.replication.is_whole {
                true => Ok(()),
                false => Err(status.replication.sentence.clone()),
            }
        })
    }

    fn exchange_disks(&mut self, status: &Status) -> Result<(), String> {
        // While it starts, a node still has its old disk in the layout, and no other yet.
        let is_out = |node: &&Node| {
            node.is_reachable
                && !node.disks.is_empty()
                && node.disks.iter().all(|disk| disk.standing == "out")
        };
        for lost in status.nodes.iter().filter(is_out) {
            let mut nodes = self.nodes.iter_mut();
            if let Some(node) = nodes.find(|node| node.name() == lost.name) {
                eprintln!("{}: its disk was given up, and is exchanged", lost.name);
                node.empty()?;
                node.start(&[])?;
            }
        }
        Ok(())
    }

    fn status(&self) -> Result<Status, String> {
        self.ask(&["status"])
    }

    /// Changes the layout: a node gives up what it holds, until [`Cluster::mend`].
    ///
    /// # Errors
    /// The cluster refuses.
    pub fn drain(&mut self, node: usize) -> Result<(), String> {
        let name = self.nodes[node].name().to_owned();
        self.change("--drain", &name)?;
        self.drained.push(name);
        Ok(())
    }

    fn change(&self, how: &str, node: &str) -> Result<(), String> {
        let changed: Result<serde_json::Value, _> =
            self.ask(&["layout", "apply", "--yes", how, node]);
        changed.map(drop)
    }

    /// Asks as an operator does, one node after the other until one answers.
    fn ask<T: DeserializeOwned>(&self, words: &[&str]) -> Result<T, String> {
        let mut last = "there is no node".to_owned();
        for node in &self.nodes {
            match self.ask_node(node, words) {
                Ok(answer) => return Ok(answer),
                Err(why) => last = why,
            }
        }
        Err(last)
    }

    fn ask_node<T: DeserializeOwned>(&self, node: &Machine, words: &[&str]) -> Result<T, String> {
        let endpoint = format!("http://{}", at(node, ADMIN_PORT));
        let done = Command::new(&self.ringfort)
            .args(words)
            .args(["--json", "--admin-endpoint", &endpoint])
            .env("RINGFORT_ADMIN_TOKEN", &self.admin_token)
            .output()
            .map_err(|error| error.to_string())?;
        // A cluster that is not ready is an answer too, with an exit code that says so.
        serde_json::from_slice(&done.stdout).map_err(|_| {
            let said = String::from_utf8_lossy(&done.stderr);
            format!("{}: {}", words.join(" "), said.trim())
        })
    }

    /// Begins to read everything on all disks back, and to mend what is rotten.
    ///
    /// # Errors
    /// The cluster refuses.
    pub fn begin_scrub(&self) -> Result<(), String> {
        let begun: Result<serde_json::Value, _> = self.ask(&["scrub"]);
        begun.map(drop)
    }

    /// Reads everything on all disks back, until nothing rotten is left there. A chunk that nothing names any more may be on
    /// one disk alone: it cannot be mended, and goes with the garbage, in a minute or two.
    ///
    /// # Errors
    /// Something could not be mended that an object may need, or a node does not scrub.
    pub fn scrub_all(&self) -> Result<(), String> {
        let mut passes: Vec<Pass> = Vec::new();
        for attempt in 0..12 {
            if attempt > 0 {
                std::thread::sleep(Duration::from_secs(15));
            }
            passes = self.ask(&["scrub", "--wait"])?;
            let has_scrubbed = |node: &Machine| passes.iter().any(|it| it.node == node.name());
            if self.nodes.iter().all(has_scrubbed) && passes.iter().all(Pass::is_clean) {
                return Ok(());
            }
        }
        Err(format!("a scrub does not mend everything: {passes:?}"))
    }

    /// All machines lose power in the same instant.
    ///
    /// # Errors
    /// The kernel does not have what it takes.
    pub fn lose_power(&mut self) -> Result<(), String> {
        let all = self.nodes.iter_mut().chain(&mut self.gateways);
        Machine::lose_power(&mut all.collect::<Vec<_>>())
    }

    /// All is well again with every machine, and with the layout.
    ///
    /// # Errors
    /// The system refuses, or the cluster.
    pub fn mend(&mut self) -> Result<(), String> {
        if let Some(authority) = &self.authority {
            for gateway in &self.gateways {
                authority.issue(&gateway.place, YEAR)?;
            }
        }
        for machine in self.nodes.iter_mut().chain(&mut self.gateways) {
            let mended = machine.mend();
            mended.map_err(|why| format!("{}: {why}", machine.name()))?;
        }
        while let Some(what) = self.drained.last() {
            let what = what.clone();
            // A majority of the control set may only be coming back.
            wait(Duration::from_secs(30), || self.change("--use", &what))?;
            self.drained.pop();
        }
        self.replace_lost_replicas()
    }

    /// What processes did since the last look and never may: see [`Machine::misdeeds`].
    pub fn misdeeds(&mut self) -> Vec<String> {
        let all = self.nodes.iter_mut().chain(&mut self.gateways);
        let of_machines = all.flat_map(Machine::misdeeds);
        of_machines.chain(self.wrongs.drain(..)).collect()
    }
}

fn initialise(plan: &Plan, first: &Machine) -> Result<Made, String> {
    let mut command = first.place.command(&plan.ringfort);
    command.args(["cluster", "init", "--json", "--data"]);
    command.arg(first.folder());
    command.args(node_arguments(first)?);
    command.args(["--name", first.name()]);
    command.args(["--nodes", &plan.nodes.to_string()]);
    command.args(["--gateways", &plan.gateways.to_string()]);
    command.args(["--replicas", &plan.replicas.to_string()]);
    command.args(["--partitions", &plan.partitions.to_string()]);
    let said = tool::output(&mut command).map_err(|why| format!("cluster init: {why}"))?;
    serde_json::from_str(&said).map_err(|error| format!("cluster init: {error}"))
}

fn node_arguments(node: &Machine) -> Result<Vec<String>, String> {
    let mut arguments = vec![
        "--listen".to_owned(),
        at(node, PORT).to_string(),
        "--admin-listen".to_owned(),
        at(node, ADMIN_PORT).to_string(),
    ];
    if node.system_disk.is_some() {
        std::fs::create_dir_all(node.segments()).map_err(|error| error.to_string())?;
        arguments.extend(["--disk".to_owned(), node.segments().display().to_string()]);
    }
    Ok(arguments)
}

fn at(machine: &Machine, port: u16) -> SocketAddr {
    (machine.place.address, port).into()
}

/// Whether `/health/ready` answers 200.
fn is_ready(address: SocketAddr, trust: Option<&str>) -> bool {
    let ask = async {
        let mut stream = Ports(vec![address], trust.map(str::to_owned))
            .connect(0)
            .await?;
        let asked = format!("GET /health/ready HTTP/1.1\r\nhost: {address}\r\n\r\n");
        stream.write_all(asked.as_bytes()).await?;
        stream.flush().await?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await?;
        std::io::Result::Ok(status.ends_with(b" 200"))
    };
    let ask = async { tokio::time::timeout(Duration::from_secs(4), ask).await? };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.and_then(|it| it.block_on(ask)).unwrap_or(false)
}

/// Asks until it is so.
fn wait(patience: Duration, mut probe: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let began = Instant::now();
    loop {
        match probe() {
            Ok(()) => return Ok(()),
            Err(why) if began.elapsed() > patience => {
                return Err(format!("not within {} s: {why}", patience.as_secs()));
            }
            // Most probes start a process, which takes time from the cluster.
            Err(_) => std::thread::sleep(Duration::from_millis(100) + began.elapsed() / 10),
        }
    }
}
