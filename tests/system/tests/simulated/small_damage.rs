//! Sweeps a store with small damage: flips a bit in each field of each kind of record and file, or fails its sector.
//!
//! If an index or a header names the damage, every other object must be served without a command. Otherwise it must be served
//! after the one command that `doctor` prints. No answer may be wrong before that consent. After it, only the keys of damaged
//! records may have rolled back. With three replicas, each disk has different damage.
//!
//! With one replica, a damaged record of the catalog excuses nothing, and a flipped bit never needs the command.
//!
//! A sample runs by default, and every case with `RINGFORT_LONG=1`. `RINGFORT_CASES=FIRST,STEP` chooses other cases.
//! Each case leaks about 4 MiB, so all of them together need 17 GB of memory.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

mod fields;
mod store;

use crate::advice::{obey_for_quorum, only_recovery};
use fields::{Damage, HEAD_LEN, all_damage};
use http::{Method, StatusCode};
use ringfort_admin_api::step::StepAction;
use ringfort_control::disk_layout;
use ringfort_engine::disk::Disk;
use ringfort_engine::salvage::{Entry, LogReader};
use ringfort_engine::segment::location::Location;
use ringfort_engine::{Engine, EngineOptions};
use ringfort_tests::clients::client::{Client, Request};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::many::quick_folder;
use ringfort_tests::whole::node::{Machine, copy_folder};
use ringfort_tests::whole::restore::Outcome;
use ringfort_tests::whole::settings::{DISK_BYTES, Settings};
use ringfort_tests::whole::trace::Trace;
use ringfort_types::id::{BucketId, RowKey};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;
use store::{Image, OBJECTS, content, subject};
use tokio::time::{Instant, sleep};

/// What happens to a disk besides the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Restart,
    /// The objects are newer than the last checkpoint.
    Crash,
    /// `node rebuild-index`.
    Rebuild,
    /// The start has to rebuild the index.
    LostIndex,
}

const EVENTS: [Event; 4] = [
    Event::Restart,
    Event::Crash,
    Event::Rebuild,
    Event::LostIndex,
];

/// Marks the failure of a case that has cost more than its damaged objects.
const COSTS_MORE: &str = "it costs more";

/// What happens to one machine.
struct Fault<'a> {
    image: &'a Image,
    damage: &'a Damage,
    event: Event,
    /// Whether the store has no other replica.
    is_alone: bool,
}

impl Fault<'_> {
    fn inflict(&self, machine: &Machine, options: &EngineOptions) -> Outcome {
        let Damage { file, offset, .. } = self.damage;
        let disk = &machine.disk.platter;
        if self.event == Event::Crash {
            let index = disk.open("index.redb")?;
            index.set_len(0)?;
            index.write_all_at(0, &[IoSlice::new(&self.image.early_index)])?;
            index.sync()?;
        }

        let path = machine.folder().join(file);
        if disk.open(file).is_err() {
            // The node's folder is a real one, so a lost sector reads as zeros there.
            let mut bytes = std::fs::read(&path)?;
            match self.damage.is_sector {
                true => bytes.fill(0),
                false => bytes[usize::try_from(*offset)?] ^= 1,
            }
            std::fs::write(path, bytes)?;
        } else if self.damage.is_sector {
            disk.spoil(file, self.damage.bytes());
        } else {
            disk.flip_bit(file, *offset, 0);
        }

        if self.event == Event::LostIndex {
            disk.remove("index.redb")?;
        } else if self.event == Event::Rebuild {
            let layout = disk_layout::read(&machine.folder().join("disk"))?.unwrap();
            let mut options = options.clone();
            options.layout = (&layout).into();
            Engine::rebuild_index(Arc::new(disk.clone()), options)?;
        }
        Ok(())
    }

    fn hits(&self, record: Location, payload_len: u32) -> bool {
        let at = record.position;
        let end = at.offset + HEAD_LEN + u64::from(record.meta_len + payload_len);
        self.damage.hits(at.segment, at.offset..end)
    }

    /// Whether the damage hides a place where a header is or could be, and no index covers that place.
    fn is_unnamed(&self) -> bool {
        let is_indexed = match self.event {
            Event::Restart | Event::Rebuild => true,
            Event::Crash => self.damage.file < LogReader::file_name(self.image.unindexed),
            Event::LostIndex => false,
        };
        let hides_end = self.damage.is_sector
            && (self.damage.field.contains("payload's end")
                || self.damage.field.starts_with("EndMarker")
                || self.damage.field.ends_with("padding"));
        let mut records = self.image.records.iter();
        let is_corrected = self.is_alone && !self.damage.is_sector;
        !is_indexed && !is_corrected && (hides_end || records.any(|it| self.hits(it.location, 0)))
    }

    /// Whether the damage has hit a record that the object or bucket at `path` depends on.
    fn touches(&self, path: &str) -> bool {
        let is_hit = |at: Location| self.hits(at, at.payload_len);
        self.image.records.iter().any(|record| {
            let row = match &*record.entry {
                Entry::Row { key, .. } | Entry::DropRow { key, .. } => key.clone(),
                Entry::Chunk { owner, .. } | Entry::Link { owner, .. } => {
                    RowKey::object(owner.bucket, owner.key.clone())
                }
                _ => return false,
            };
            if self.is_alone && row.bucket == BucketId::SYSTEM {
                return false;
            }
            let shares = matches!(*record.entry, Entry::Link { target, .. } if is_hit(target));
            (shares || is_hit(record.location)) && path.starts_with(subject(&row).as_str())
        })
    }
}

/// Reads and lists every object. Fails on a wrong answer, and returns what should be served but is not.
async fn unserved(
    client: &mut Client,
    faults: &[Fault<'_>],
    has_consent: bool,
) -> Outcome<Vec<String>> {
    let is_touched = |path: &str| faults.iter().all(|it| it.touches(path));
    let mut unserved = Vec::new();
    for (path, lengths) in OBJECTS {
        let answer = client.ask(0, Request::new(Method::GET, path)).await.answer;
        let may_roll_back = has_consent && is_touched(path);
        let body = match answer {
            Ok(it) if it.status() == StatusCode::OK => it.body,
            Ok(it) if it.status() == StatusCode::NOT_FOUND => content(0),
            Ok(it) if it.status().is_client_error() && !may_roll_back => {
                return Err(format!("{COSTS_MORE}: {path} gets {}", it.code()).into());
            }
            other => {
                let code = other.map(|it| it.code());
                unserved.extend((!is_touched(path)).then(|| format!("{path}: {code:?}")));
                continue;
            }
        };
        let is_older = body.is_empty() || lengths.iter().any(|len| body == content(*len));
        if body != content(lengths[lengths.len() - 1]) && !(may_roll_back && is_older) {
            let len = body.len();
            return Err(format!("{COSTS_MORE}: {path} has a wrong value of {len} bytes").into());
        }
    }

    for bucket in ["/plain", "/versioned"] {
        let answer = client
            .ask(0, Request::new(Method::GET, bucket))
            .await
            .answer;
        let Some(answer) = answer.ok().filter(|it| it.status() == StatusCode::OK) else {
            unserved.extend((!is_touched(bucket)).then(|| bucket.to_owned()));
            continue;
        };
        let listing = String::from_utf8_lossy(&answer.body);
        for (path, lengths) in OBJECTS.iter().filter(|it| it.0.starts_with(bucket)) {
            let is_listed = listing.contains(&path[bucket.len() + 1..]);
            // A lost row is listed even if it was a deletion, because nobody knows that.
            let is_excused = is_touched(path) && (has_consent || is_listed);
            if is_listed == lengths.ends_with(&[0]) && !is_excused {
                return Err(format!("{COSTS_MORE}: the listing is wrong about {path}").into());
            }
        }
    }
    Ok(unserved)
}

/// What the operator had to do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effort {
    Nothing,
    /// A damaged index closed one disk while a hole kept another from voting. This command gives no consent to a rollback.
    Restart,
    Command,
    /// A hole hid the access key's own record on one disk. The merge cannot tell that from a revocation that the other disks'
    /// holes hide, so it sets the key aside until the operator confirms it.
    CommandAndKey,
}

async fn run_case(cluster: &Cluster, faults: &[Fault<'_>]) -> Outcome<Effort> {
    for (machine, fault) in cluster.machines.iter().zip(faults) {
        let mut machine = machine.lock();
        machine.disk.platter = fault.image.disk.copy_of_synced();
        machine.disk.platter.set_capacity(Some(DISK_BYTES));
        copy_folder(fault.image.folder.path(), &machine.folder())?;
        fault.inflict(&machine, &cluster.world.engine)?;
    }
    cluster.start_nodes()?;
    cluster.gateways.0[0].lock().start();
    Box::pin(await_served(cluster, faults, Effort::Nothing)).await
}

/// Lets the scrub and compaction work, and then takes the indexes away. Damage that had consent must not need it again.
async fn lose_indexes_later(cluster: &Cluster, faults: &[Fault<'_>], effort: Effort) -> Outcome {
    sleep(Duration::from_secs(25)).await;
    for machine in &cluster.machines {
        let mut machine = machine.lock();
        machine.crash(true);
        machine.disk.platter.remove("index.redb")?;
    }
    cluster.start_nodes()?;
    let event = Event::LostIndex;
    let faults = Vec::from_iter(faults.iter().map(|it| Fault { event, ..*it }));
    Box::pin(await_served(cluster, &faults, effort))
        .await
        .map(drop)
}

/// Obeys `doctor` until every untouched object is served. `effort` is what the operator has done before.
async fn await_served(
    cluster: &Cluster,
    faults: &[Fault<'_>],
    mut effort: Effort,
) -> Outcome<Effort> {
    let mut client = Client::new(&cluster.clients(3), Duration::from_secs(1));
    let mut missing = Vec::new();
    for _ in 0..8 {
        sleep(Duration::from_secs(2)).await;
        let has_consent = effort >= Effort::Command;
        missing = unserved(&mut client, faults, has_consent).await?;
        let operator = Box::pin(obey_for_quorum(cluster)).await?;
        let unnamed = faults.iter().filter(|it| it.is_unnamed()).count();
        if let [only] = &operator.done[..]
            && matches!(only.action, StepAction::Restart { .. })
            && effort == Effort::Nothing
            && faults.iter().any(|it| it.damage.file == "index.redb")
            && unnamed > 0
        {
            effort = Effort::Restart;
        } else if let Some(preview) = only_recovery(operator)? {
            if effort > Effort::Nothing || unnamed <= faults.len() / 2 {
                return Err("doctor prints a needless command".into());
            }
            if !preview.salvage_warnings.concat().contains("roll back") {
                return Err("the preview does not warn of a rollback".into());
            }
            effort = Effort::Command;
            if faults.len() > 1 && faults.iter().any(|it| it.touches("/")) {
                let catalog = cluster.gateways.running(0).unwrap().catalog().clone();
                for name in catalog.unconfirmed().await? {
                    catalog.confirm(&name).await?;
                    effort = Effort::CommandAndKey;
                }
            }
        } else if missing.is_empty() {
            return Ok(effort);
        }
    }
    Err(format!("{COSTS_MORE}: not served: {missing:?}").into())
}

/// Runs `work` on machines that have not started yet. Returns `None` if it panics.
fn on_machines<T: Send>(nodes: u8, work: impl AsyncFnOnce(&Cluster) -> T + Send) -> Option<T> {
    let run = move || {
        let settings = Settings {
            nodes,
            gateways: 1,
            ..Settings::calm()
        };
        let folder = tempfile::tempdir_in(quick_folder()).unwrap();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let cluster = Cluster::new(1, &settings, folder.path(), &Trace::new(false), None);
            let outcome = work(&cluster).await;
            // A running process and the network refer to each other, so thousands of cases would leak all their disks.
            for machine in &cluster.machines {
                machine.lock().crash(false);
            }
            cluster.gateways.0[0].lock().crash();
            outcome
        })
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(16 << 20);
        thread.spawn_scoped(scope, run).unwrap().join().ok()
    })
}

/// Returns the numbers of the cases to run, out of `count`.
fn chosen(count: usize) -> Vec<usize> {
    let is_long = std::env::var("RINGFORT_LONG").is_ok_and(|it| it == "1");
    let usual = if is_long { "0,1" } else { "0,71" };
    let wanted = std::env::var("RINGFORT_CASES").unwrap_or_else(|_| usual.to_owned());
    let (first, step) = wanted.split_once(',').unwrap();
    let first: usize = first.parse().unwrap();
    (first..count).step_by(step.parse().unwrap()).collect()
}

fn sweep(nodes: u8) {
    let built = on_machines(nodes, async |cluster: &Cluster| {
        let began = Instant::now();
        (Box::pin(store::build(cluster)).await, began.elapsed())
    });
    let (images, age) = built.unwrap();
    let is_alone = nodes == 1;
    let damage = Vec::from_iter(images.iter().map(|it| all_damage(it, is_alone)));
    // The index has no bearing on the files of the node's folder, so one event is enough for those.
    let all_cases = Vec::from_iter(damage[0].iter().enumerate().flat_map(|(at, it)| {
        let is_on_disk = images[0].disk.open(&it.file).is_ok();
        let events = EVENTS.into_iter().cycle().skip(at);
        events
            .take(if is_on_disk { EVENTS.len() } else { 1 })
            .map(move |event| (at, event))
    }));
    let count = all_cases.len();

    let cases = chosen(count);
    let mut commands = BTreeMap::<String, usize>::new();
    let mut costly = 0;
    let mut keys = 0;
    let mut failures = 0;
    for case in &cases {
        let (at, event) = all_cases[*case];
        let faults = Vec::from_iter(images.iter().enumerate().map(|(number, image)| {
            let all = &damage[number];
            let damage = &all[(at + number * 37) % all.len()];
            Fault {
                image,
                damage,
                event,
                is_alone,
            }
        }));
        let outcome = on_machines(nodes, async |cluster: &Cluster| {
            cluster.set_clocks(i64::try_from(age.as_millis()).unwrap() + 5_000);
            let outcome = Box::pin(run_case(cluster, &faults)).await;
            let effort = outcome.map_err(|error| error.to_string())?;
            if case % 7 == 0 && faults[0].damage.file.starts_with("segment-") {
                let later = Box::pin(lose_indexes_later(cluster, &faults, effort)).await;
                later.map_err(|error| format!("later, without an index: {error}"))?;
            }
            Ok::<Effort, String>(effort)
        });
        match outcome.unwrap_or_else(|| Err("it panicked".to_owned())) {
            Ok(effort) => {
                if effort > Effort::Nothing {
                    let what = if faults[0].damage.is_sector {
                        "sector"
                    } else {
                        "bit"
                    };
                    *commands.entry(format!("{what} and {event:?}")).or_default() += 1;
                }
                keys += usize::from(effort == Effort::CommandAndKey);
            }
            Err(why) => {
                failures += 1;
                costly += usize::from(why.contains(COSTS_MORE));
                let damage = Vec::from_iter(faults.iter().map(|it| it.damage));
                println!("case {case}, {event:?}, {damage:?}: {why}");
            }
        }
    }
    let ran = cases.len();
    let needed: usize = commands.values().sum();
    println!(
        "replicas: {nodes}; {ran} of {count} cases, {costly} cost more than the damaged objects, {needed} needed the command \
         ({commands:?}; {keys} also a confirmed key), {failures} failed"
    );
    assert_eq!(costly, 0);
    // A sector alone needs no command either. It takes a second fault, which keeps the index from naming what the sector held.
    let unavoidable = ["sector and Crash", "sector and LostIndex"];
    assert!(!is_alone || commands.keys().all(|it| unavoidable.contains(&it.as_str())));
    assert_eq!(failures, 0);
}

#[test]
fn with_one_replica_damage_costs_only_its_own_objects() {
    sweep(1);
}

#[test]
fn with_three_replicas_damage_on_every_disk_costs_no_more() {
    sweep(3);
}
