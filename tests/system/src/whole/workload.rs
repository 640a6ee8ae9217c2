//! What clients do in a run: the register workload, in one of several mixtures, and beside it some of those that judge
//! themselves.

use super::fault::Fault;
use super::settings::{CLASS, Settings};
use super::theme::Theme;
use crate::clients::beside::{self, Beside};
use crate::clients::client::create_bucket;
use crate::clients::cluster::Cluster;
use crate::clients::register::{Mix, Register, Sizes, Workload};
use crate::clients::versioned::contest::{Contest, build_history};
use crate::clients::versioned::{self, Versioned};
use crate::random::{Random, mix};
use crate::recorded::Report;
use crate::recorded::line::{Kind, Line};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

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

/// The register workload, on a bucket that is there.
///
/// # Errors
/// No gateway would make the bucket, for a minute.
pub(super) async fn register(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
) -> Result<Arc<Register>, String> {
    create_bucket(clients, "register").await?;
    if settings.has_versions || settings.contested_keys > 0 {
        versioned::prepare(clients).await?;
    }
    Ok(Register::new(clients, workload(settings, seed)))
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

/// Runs the others of a seed until they are stopped, each with what it found.
///
/// # Errors
/// At the end, a counter could not be read for a minute.
pub(super) async fn beside(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
    stop: watch::Receiver<bool>,
) -> Result<Vec<(&'static str, Report)>, String> {
    let few = Workload {
        clients: 2,
        keys: settings.keys + 1,
        ..workload(settings, seed ^ 4)
    };
    beside::run(clients, &settings.beside, &few, stop).await
}

/// Runs the workloads on versions until they are stopped, if the seed has them.
pub(super) async fn versions(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
    stop: watch::Receiver<bool>,
) -> Option<Versioned> {
    if !settings.has_versions {
        return None;
    }
    let workload = Workload {
        pause: Duration::from_millis(settings.versions_pause_ms),
        ..workload(settings, seed ^ 7)
    };
    let history = async {
        if settings.theme == Theme::Clocks {
            build_history(clients, &workload, stop.clone()).await;
        }
    };
    Some(tokio::join!(Versioned::run(clients, &workload, stop.clone()), history).0)
}

/// Runs the seed's contests for older versions until they are stopped.
pub(super) async fn contests(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
    stop: watch::Receiver<bool>,
) -> Vec<Contest> {
    let contests = (0..settings.contested_keys).map(|key| {
        let workload = Workload {
            pause: Duration::from_millis(2 * settings.versions_pause_ms),
            ..workload(settings, mix(seed) ^ key)
        };
        Contest::new(clients, &workload).run(stop.clone())
    });
    futures_util::future::join_all(contests).await
}

/// What a line of a history is, for people.
pub(super) fn kind_of(line: &Line) -> &'static str {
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
