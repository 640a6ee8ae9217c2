//! The register workload without end and in bounded memory: round by round, each on keys of its own, and each a whole
//! history. The next round begins before the last one ends, so that there is no quiet moment between them.

use super::cluster::Cluster;
use super::register::{Register, Workload, is_stopped};
use crate::random::mix;
use crate::recorded::line::Line;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// A round that has ended.
#[derive(Debug)]
pub struct Round {
    /// Its number, from 0.
    pub number: u64,
    /// Its history, with a read of every key at its end.
    ///
    /// `Err`: a key could not be read for a minute.
    pub lines: Result<Vec<Line>, String>,
}

/// Runs rounds of this length until it is stopped, and hands over each when it has ended. Waits while nobody takes them.
pub async fn run(
    cluster: &Cluster,
    workload: &Workload,
    length: Duration,
    mut stop: watch::Receiver<bool>,
    ended: mpsc::Sender<Round>,
) {
    let mut finishing = JoinSet::new();
    let mut number = 0;
    while !is_stopped(&stop) && !ended.is_closed() {
        let round = Workload {
            name: format!("{}{number}", workload.name),
            seed: mix(workload.seed ^ mix(number)),
            ..workload.clone()
        };
        let register = Register::new(cluster, round);
        let (end, is_over) = watch::channel(false);
        let (running, ended) = (register.clone(), ended.clone());
        let cluster = cluster.clone();
        finishing.spawn(async move {
            running.run(is_over).await;
            let gateways: Vec<usize> = (0..cluster.gateways()).collect();
            let read = running.read_all_through(&gateways).await;
            let lines = read.map(|()| running.take_lines());
            // Nobody takes it any more: then nobody wants it.
            drop(ended.send(Round { number, lines }).await);
        });
        tokio::select! {
            biased;
            _ = stop.changed() => {}
            () = tokio::time::sleep(length) => {}
        }
        end.send_replace(true);
        number += 1;
        // One that nobody takes holds the next but one up.
        while finishing.len() > 2 {
            finishing.join_next().await;
        }
    }
    while finishing.join_next().await.is_some() {}
}
