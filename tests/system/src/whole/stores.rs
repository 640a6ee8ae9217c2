//! The other stores of a run: a tier's, a second cluster that takes replicas, and an import's source.
//!
//! - [`tier_store`], [`wire`], [`source`]: the stores, and the ways to them; `site`: the small cluster behind two of them;
//! - `outside`: carries the gateways' requests there, and suffers the faults; [`denial`]: what a store can refuse;
//! - `tiering`, `replication`, `pair`, `import`, `takeover`: one [part](super::part) each, with its checks of the data and of the report;
//! - [`people`]: a company's directory, and the people who sign in with it;
//! - `commands`: what an operator calls; `contents`: what a bucket really holds; `copy`: what a replica must hold;
//! - `writer`: the clients of a source; [`volume`]: MinIO's drives.

mod commands;
mod contents;
mod copy;
pub mod denial;
mod import;
mod outside;
mod pair;
pub mod people;
mod replication;
mod site;
pub mod source;
mod takeover;
pub mod tier_store;
mod tiering;
pub mod volume;
pub mod wire;
mod writer;

pub use outside::{Outside, Strike};
pub use pair::differential;

use super::cluster::Cluster;
use super::feature::Feature;
use super::part::Part;
use super::settings::Settings;
use ringfort_import::SourceClient;
use std::sync::Arc;

/// The parts of a seed. The gateways reach other stores only through [`Outside`] from now on.
pub(super) fn parts(cluster: &Cluster, settings: &Settings) -> Vec<Box<dyn Part>> {
    let mut parts: Vec<Box<dyn Part>> = Vec::new();
    let mut people =
        (settings.has(Feature::People)).then(|| people::People::new(cluster, settings));
    if settings.has(Feature::Takeover) {
        parts.push(Box::new(takeover::Takeover::new(cluster.world.seed)));
    }
    // The import's check may have to finish it. The others check its bucket too.
    if settings.has(Feature::Import) {
        parts.push(Box::new(import::Import::new(cluster, settings)));
    }
    if settings.has(Feature::Tiers) {
        parts.push(Box::new(tiering::Tiering::new(cluster)));
    }
    if settings.has(Feature::TwoSites) {
        let pair = pair::Pair::new(cluster, settings);
        if let Some(people) = &mut people {
            people.follower = pair.follower();
        }
        parts.push(Box::new(pair));
    }
    if settings.has(Feature::Replication) {
        parts.push(Box::new(replication::Replication::new(cluster)));
    }
    for gateway in cluster.gateways.0.iter().filter(|_| !parts.is_empty()) {
        let outside = Arc::clone(&cluster.outside);
        gateway.lock().config.source_client = SourceClient(Some(outside));
    }
    parts.extend(people.map(|it| Box::new(it) as Box<dyn Part>));
    parts
}
