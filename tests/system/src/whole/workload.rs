//! What clients do in a run: the register workload, in one of several mixtures, and beside it some of those that judge
//! themselves.

use super::fault::Fault;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::{Report, STEPS_MAX};
use super::settings::{CLASS, Settings};
use crate::clients::beside::{self, Beside};
use crate::clients::client::create_bucket;
use crate::clients::register::{Mix, Register, Sizes, Workload};
use crate::random::{Random, mix};
use crate::recorded;
use crate::recorded::line::{Kind, Line};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long it may take to read every key once all is well again.
const READ_WITHIN: Duration = Duration::from_secs(100);

/// How often each kind of operation was asked.
pub type Asked = BTreeMap<String, u64>;

/// The workloads beside the register's, of a seed: none in most, for they take the time of the others.
pub(super) fn draw_beside(random: &mut Random) -> Vec<Beside> {
    let drawn = Beside::ALL.into_iter().filter(|_| random.chance(170));
    drawn.collect()
}

/// The mixture of a seed's register workload.
pub(super) fn draw_mix(random: &mut Random) -> Mix {
    let ordinary = Mix::default();
    let uploads = Mix {
        get: 30,
        put: 15,
        delete: 8,
        upload: 30,
        copy: 0,
        ..ordinary
    };
    let copies = Mix {
        put: 30,
        upload: 0,
        copy: 30,
        ..ordinary
    };
    let conditions = Mix {
        put: 5,
        put_match: 30,
        put_absent: 20,
        delete_match: 10,
        ..ordinary
    };
    let listings = Mix {
        get: 10,
        list: 25,
        ..ordinary
    };
    random.pick(&[ordinary, ordinary, uploads, copies, conditions, listings])
}

/// The register workload.
pub(super) struct RegisterClients(pub(super) Arc<Register>);

impl Part for RegisterClients {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move { create_bucket(run.clients, "register").await })
    }

    fn work<'a>(&'a self, _: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            self.0.run(stop).await;
            Ok(())
        })
    }

    fn judge<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let all_read = timeout(READ_WITHIN, self.0.read_all()).await;
            let (lines, trace) = (self.0.take_lines(), &run.cluster.world.trace);
            for line in &lines {
                report.count_asked(kind_of(line), 1);
                let told = line.describe();
                trace.note("line", &[told.as_bytes()], || told.clone());
            }
            report.take_in(Promise::Linearizable, recorded::check(&lines, STEPS_MAX));
            all_read.unwrap_or_else(|_| Err("not every key can be read".to_owned()))
        })
    }
}

/// The workloads that judge themselves, each with what it has found.
#[derive(Default)]
pub(super) struct BesideClients(Cell<Vec<(&'static str, recorded::Report)>>);

impl Part for BesideClients {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let few = Workload {
                clients: 2,
                keys: run.settings.keys + 1,
                ..workload(run.settings, run.cluster.world.seed ^ 4)
            };
            self.0
                .set(beside::run(run.clients, &run.settings.beside, &few, stop).await?);
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            for (name, judged) in self.0.take() {
                report.count_asked(name, judged.operations);
                report.take_in(Promise::Linearizable, judged);
            }
            Ok(())
        })
    }
}

pub(super) fn workload(settings: &Settings, seed: u64) -> Workload {
    Workload {
        clients: settings.clients,
        keys: settings.keys,
        seed: mix(seed ^ 3),
        mix: settings.mix,
        // Inline, in one chunk, in several.
        sizes: Sizes(if settings.code.is_some() {
            vec![(1, 100), (3, 1_500), (3, 2_500), (4, 9_000)]
        } else {
            vec![(6, 100), (3, 800), (3, 2_500), (2, 9_000)]
        }),
        pause: Duration::from_millis(settings.pause_ms),
        class: settings.faults.contains(&Fault::Reclassed).then_some(CLASS),
        ..Workload::default()
    }
}

/// What a line of a history is, for people.
fn kind_of(line: &Line) -> &'static str {
    let is_copy = line.value.as_ref().is_some_and(|id| id.ends_with("-copy"));
    match line.kind {
        Kind::Get => "get",
        Kind::Put if line.ends.is_some() => "complete",
        Kind::Put if is_copy => "copy",
        Kind::Put if line.if_absent || line.if_match.is_some() => "conditional put",
        Kind::Put => "put",
        Kind::Delete => "delete",
        Kind::List => "list",
        Kind::Abort => "abort",
    }
}
