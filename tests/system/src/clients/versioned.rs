//! Workloads on buckets with versioning. They record what they are told while faults strike, and are checked afterwards.
//!
//! - `race`: clients race to write, remove, read and list the versions of a key; `history` checks the result;
//! - `locks`: locks race with deletions and with lifecycle rules;
//! - [`contest`]: tags, holds and removals compete for older versions;
//! - `requests`: what they all send.

pub mod contest;
mod history;
mod locks;
mod race;
mod requests;

use super::client::create_bucket;
use super::cluster::Cluster;
use super::register::{Workload, is_stopped};
use crate::random::{Random, mix};
use crate::recorded::Report;
use history::History;
use locks::Locks;
use requests::Requests;
use tokio::sync::watch;

/// Creates the buckets. Gateways should count lifecycle days of a few seconds.
///
/// # Errors
/// No gateway accepted a request for a minute.
pub async fn prepare(cluster: &Cluster) -> Result<(), String> {
    let mut requests = Requests::new(cluster, &Workload::default(), 0);
    for bucket in [race::BUCKET, locks::BUCKET] {
        create_bucket(cluster, bucket).await?;
        let enabled = requests::versioning("Enabled");
        requests.configure(bucket, "versioning", enabled).await?;
    }
    locks::prepare(&mut requests).await
}

/// What the workloads were told in one run.
pub struct Versioned {
    histories: Vec<History>,
    locks: Locks,
}

impl Versioned {
    /// Runs the workloads until they are stopped.
    pub async fn run(cluster: &Cluster, workload: &Workload, stop: watch::Receiver<bool>) -> Self {
        let races = async {
            let mut seeds = Random::new(mix(workload.seed));
            let mut clients: Vec<_> = (0..race::CLIENTS)
                .map(|_| Requests::new(cluster, workload, seeds.bits()))
                .collect();
            let mut histories = Vec::new();
            while !is_stopped(&stop) {
                let key = format!("{}/{:06}", workload.name, histories.len());
                histories.push(race::run(&mut clients, key, &stop).await);
            }
            histories
        };
        let locks = Box::pin(Locks::run(cluster, workload, &stop));
        let (histories, locks) = tokio::join!(races, locks);
        Self { histories, locks }
    }

    /// Reads every version again and checks everything recorded so far. It can be called again later.
    ///
    /// # Errors
    /// A version could not be read for a minute.
    pub async fn check(&mut self, cluster: &Cluster) -> Result<Report, String> {
        let mut requests = Requests::new(cluster, &Workload::default(), 0);
        let mut report = self.locks.check(&mut requests).await?;
        for history in &mut self.histories {
            race::read_all(&mut requests, history).await?;
            report.add(history.check());
        }
        Ok(report)
    }

    /// Forgets the later races, to make the next check cheaper.
    pub fn keep_first_races(&mut self, count: usize) {
        self.histories.truncate(count);
    }

    /// Waits until lifecycle rules have removed all that they must. That can take as long as clocks have been ahead.
    ///
    /// # Errors
    /// A version is still there after two minutes.
    pub async fn await_expiry(&mut self, cluster: &Cluster) -> Result<(), String> {
        let mut requests = Requests::new(cluster, &Workload::default(), 0);
        self.locks.await_expiry(&mut requests).await
    }
}
