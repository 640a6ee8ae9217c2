//! Many sequences, several at once, each on buckets of its own that are gone afterwards.

use super::operation::Operation;
use super::{draw, drive};
use crate::clients::client::Client;
use crate::clients::cluster::Cluster;
use parking_lot::Mutex;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_secs(30);

/// Which sequences.
#[derive(Clone, Copy, Debug)]
pub struct Sequences {
    /// The seed of the first. Each next one has the next number.
    pub first_seed: u64,
    /// How many.
    pub count: u64,
    /// How many operations each of them has.
    pub operations: usize,
    /// Whether some of their bodies have 5 MiB: see [`draw::operations`].
    pub has_large: bool,
    /// How many run at once.
    pub clients: u32,
    /// None is begun after so many differences.
    pub differences_max: usize,
}

/// What came of them.
#[derive(Clone, Debug, Default)]
pub struct Compared {
    /// Sequences that came to their end.
    pub sequences: u64,
    /// Their operations.
    pub operations: usize,
    /// Each with its seed, and the shortest sequence that shows it.
    pub differences: Vec<String>,
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sequences, operations) = (self.sequences, self.operations);
        let differences = self.differences.len();
        write!(
            f,
            "{sequences} sequences of {operations} operations, {differences} differences"
        )
    }
}

/// Runs them, and holds every answer against the model.
pub async fn run(cluster: &Cluster, wanted: Sequences) -> Compared {
    let next = Arc::new(AtomicU64::new(wanted.first_seed));
    let compared = Arc::new(Mutex::new(Compared::default()));
    let mut clients = JoinSet::new();
    for _ in 0..wanted.clients {
        let client = Client::new(cluster, PATIENCE);
        clients.spawn(run_some(
            client,
            wanted,
            Arc::clone(&next),
            Arc::clone(&compared),
        ));
    }
    while let Some(done) = clients.join_next().await {
        if let Err(error) = done {
            let told = format!("a client broke off: {error}");
            compared.lock().differences.push(told);
        }
    }
    let compared = compared.lock();
    compared.clone()
}

async fn run_some(
    mut client: Client,
    wanted: Sequences,
    next: Arc<AtomicU64>,
    compared: Arc<Mutex<Compared>>,
) {
    while compared.lock().differences.len() < wanted.differences_max {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= wanted.first_seed + wanted.count {
            return;
        }
        let operations = draw::operations(seed, wanted.operations, wanted.has_large);
        let name = format!("model-{seed}");
        let found = match drive::compare(&mut client, &name, &operations).await {
            Ok(()) => None,
            Err(found) => {
                let (shortest, found) = drive::shrink(&mut client, &name, &operations, found).await;
                Some(told(seed, &shortest, &found))
            }
        };
        let mut compared = compared.lock();
        compared.sequences += 1;
        compared.operations += operations.len();
        compared.differences.extend(found);
    }
}

fn told(seed: u64, shortest: &[Operation], found: &drive::Difference) -> String {
    let mut told = format!("seed {seed}:\n");
    for operation in shortest {
        // Writing to a string cannot fail.
        let _ = writeln!(told, "    {operation:?}");
    }
    told + "    " + &found.told
}
