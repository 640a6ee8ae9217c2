//! Workloads that judge themselves, beside the register's: one run for each that is asked for.

use super::cluster::Cluster;
use super::register::Workload;
use super::{buckets, counters, listings};
use crate::recorded::Report;
use tokio::sync::watch;

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beside {
    /// Counters that clients raise by compare-and-set.
    Counters,
    /// Listings right after writes and removals.
    Listings,
    /// Buckets that are made and removed while others write into them.
    Buckets,
}

impl Beside {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Counters, Self::Listings, Self::Buckets];

    const fn name(self) -> &'static str {
        match self {
            Self::Counters => "counters",
            Self::Listings => "listings",
            Self::Buckets => "buckets",
        }
    }
}

/// Runs some until they are stopped, each with what it found. `workload`: of each of them.
///
/// # Errors
/// At the end, a counter could not be read for a minute.
pub async fn run(
    cluster: &Cluster,
    which: &[Beside],
    workload: &Workload,
    stop: watch::Receiver<bool>,
) -> Result<Vec<(&'static str, Report)>, String> {
    let runs = |one| which.contains(&one);
    let (counted, listed, held) = tokio::join!(
        async {
            match runs(Beside::Counters) {
                true => counters::run(cluster, workload.clone(), stop.clone()).await,
                false => Ok(Report::default()),
            }
        },
        async {
            match runs(Beside::Listings) {
                true => {
                    // More than a page.
                    let several = Workload {
                        keys: 12,
                        ..workload.clone()
                    };
                    listings::run(cluster, several, stop.clone()).await
                }
                false => Report::default(),
            }
        },
        async {
            match runs(Beside::Buckets) {
                true => buckets::run(cluster, workload.clone(), stop.clone()).await,
                false => Report::default(),
            }
        },
    );
    let reports = [counted?, listed, held];
    let named = Beside::ALL.into_iter().map(Beside::name).zip(reports);
    Ok(named.filter(|(_, report)| report.operations > 0).collect())
}
