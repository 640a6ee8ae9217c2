//! How a process learns the layout: it asks the members it knows until it has one, then periodically, and at once when it sees
//! that there is a newer one.
//!
//! Promises: what is learnt goes through [`LayoutStore::adopt`], so that nothing older or foreign is ever taken. An
//! unreachable member costs one line in the log when it begins and one when it ends. Left out: telling others of a new
//! layout (see `push`).

use crate::layout_store::{LayoutError, LayoutStore};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, TryFutureExt as _};
use ringfort_jobs::{JobRunner, report};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::transport::BoxFuture;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// How often to ask.
#[derive(Clone, Copy, Debug)]
pub struct FollowPace {
    /// While there is no layout.
    pub without_layout: Duration,
    /// Once there is one.
    pub with_layout: Duration,
    /// The minimum interval between requests for a newer layout.
    pub when_wanted: Duration,
}

impl Default for FollowPace {
    fn default() -> Self {
        Self {
            without_layout: Duration::from_millis(500),
            with_layout: Duration::from_secs(5),
            when_wanted: Duration::from_millis(50),
        }
    }
}

/// Asks an address for a layout newer than the known version. The answer names the node whose certificate it came with.
pub type AskLayout =
    Arc<dyn Fn(String, u64) -> BoxFuture<Result<(NodeId, Option<Layout>), String>> + Send + Sync>;

/// How many members are asked at once when a newer layout is wanted.
const ASKED_AT_ONCE: usize = 8;

/// Asks members for the layout until `shutdown` turns true.
///
/// `seeds` are asked until there is a layout, `own` is left out; `ask(address, known version)` returns a newer layout, if
/// any, or why there is no answer. `wanted` is notified when a newer layout is known to exist.
pub async fn follow_layout<Ask, Answer>(
    store: Arc<LayoutStore>,
    seeds: Vec<String>,
    own: Option<String>,
    pace: FollowPace,
    wanted: Arc<Notify>,
    ask: Ask,
    mut shutdown: watch::Receiver<bool>,
) where
    Ask: Fn(String, u64) -> Answer + Send + Sync,
    Answer: Future<Output = Result<Option<Layout>, String>> + Send,
{
    let mut follower = Follower {
        store,
        ask,
        silent: BTreeSet::new(),
    };
    let following = async {
        let mut turn = 0_usize;
        let mut is_wanted = false;
        loop {
            let known = follower.store.current();
            let mut asked = addresses(&seeds, known.as_deref(), own.as_deref());
            if !asked.is_empty() {
                let first = turn % asked.len();
                asked.rotate_left(first);
            }
            // Without a layout, ask everyone in turn; with one, one member per round is enough.
            match known {
                Some(_) if is_wanted => {
                    asked.truncate(ASKED_AT_ONCE);
                    follower.ask_at_once(asked).await;
                }
                Some(_) => {
                    asked.truncate(1);
                    follower.ask_each(asked).await;
                }
                None => follower.ask_each(asked).await,
            }
            report::pass_finished();
            turn = turn.wrapping_add(1);
            let asked_at = Instant::now();
            let pause = match follower.store.current() {
                None => pace.without_layout,
                Some(_) => pace.with_layout,
            };
            is_wanted = tokio::select! {
                () = tokio::time::sleep(pause) => false,
                () = wanted.notified() => true,
            };
            if is_wanted {
                tokio::time::sleep_until(asked_at + pace.when_wanted).await;
            }
        }
    };
    tokio::select! {
        () = following => {}
        // Dropping the rest cancels a request; a layout that is being written is still written completely.
        _ = shutdown.wait_for(|ends| *ends) => {}
    }
}

/// [`follow_layout`] as a supervised job, at the default pace.
pub fn follow_layout_job(
    jobs: &JobRunner,
    store: Arc<LayoutStore>,
    seeds: Vec<String>,
    own: Option<String>,
    wanted: Arc<Notify>,
    ask: AskLayout,
    shutdown: watch::Receiver<bool>,
) -> BoxFuture<()> {
    jobs.supervise("fetch-layout", move || {
        let ask = Arc::clone(&ask);
        follow_layout(
            Arc::clone(&store),
            seeds.clone(),
            own.clone(),
            FollowPace::default(),
            Arc::clone(&wanted),
            move |address, version| ask(address, version).map_ok(|(_, layout)| layout),
            shutdown.clone(),
        )
    })
}

struct Follower<Ask> {
    store: Arc<LayoutStore>,
    ask: Ask,
    silent: BTreeSet<String>,
}

impl<Ask, Answer> Follower<Ask>
where
    Ask: Fn(String, u64) -> Answer,
    Answer: Future<Output = Result<Option<Layout>, String>>,
{
    fn version(&self) -> u64 {
        self.store.current().map_or(0, |layout| layout.version)
    }

    async fn ask_each(&mut self, addresses: Vec<String>) {
        for address in addresses {
            let answer = (self.ask)(address.clone(), self.version()).await;
            self.heard(&address, answer).await;
        }
    }

    /// Asks all of them at once, until one has something newer: a member that does not answer holds nobody up.
    async fn ask_at_once(&mut self, addresses: Vec<String>) {
        let before = self.version();
        let mut asked: FuturesUnordered<_> = addresses
            .into_iter()
            .map(|address| {
                let answer = (self.ask)(address.clone(), before);
                async move { (address, answer.await) }
            })
            .collect();
        while let Some((address, answer)) = asked.next().await {
            self.heard(&address, answer).await;
            if self.version() > before {
                return;
            }
        }
    }

    async fn heard(&mut self, address: &str, answer: Result<Option<Layout>, String>) {
        match answer {
            Ok(layout) => {
                if self.silent.remove(address) {
                    tracing::info!(%address, "a member answers again");
                }
                take(&self.store, address, layout).await;
            }
            Err(why) => {
                report::error(format_args!("{address}: {why}"));
                if self.silent.insert(address.to_owned()) {
                    tracing::warn!(%address, %why, "cannot get the layout from a member");
                }
            }
        }
    }
}

fn addresses(seeds: &[String], known: Option<&Layout>, own: Option<&str>) -> Vec<String> {
    let members = known.into_iter().flat_map(|layout| &layout.nodes);
    // Nodes may have left their first addresses since.
    let seeds = if known.is_some() { &[] } else { seeds };
    let mut addresses: Vec<String> = Vec::new();
    for address in seeds.iter().chain(members.map(|node| &node.address)) {
        if Some(address.as_str()) != own && !addresses.contains(address) {
            addresses.push(address.clone());
        }
    }
    addresses
}

pub(crate) async fn take(store: &Arc<LayoutStore>, address: &str, layout: Option<Layout>) {
    let Some(layout) = layout else { return };
    let version = layout.version;
    let taker = Arc::clone(store);
    match spawn_blocking(move || taker.adopt(layout)).await {
        Ok(Ok(true)) => tracing::info!(version, %address, "received a new layout"),
        // A newer layout may have arrived while this one was on its way.
        Ok(Ok(false) | Err(LayoutError::Older { .. })) => {}
        Ok(Err(error)) => tracing::error!(%error, %address, "refused a layout"),
        Err(error) => tracing::error!(%error, "cannot store the layout"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::locks::Mutex;

    #[tokio::test]
    async fn the_layout_is_learnt_from_whoever_has_it_and_newer_ones_from_its_members() {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(LayoutStore::open(folder.path(), ClusterId::from_u128(7)).unwrap());
        let asked = Arc::new(Mutex::new(Vec::new()));
        let (stop, stopped) = watch::channel(false);
        let seen = Arc::clone(&asked);
        let following = tokio::spawn(follow_layout(
            Arc::clone(&store),
            vec!["dead:1".into(), "own:1".into(), "seed:1".into()],
            Some("own:1".into()),
            FollowPace {
                without_layout: Duration::from_millis(1),
                with_layout: Duration::from_millis(1),
                when_wanted: Duration::from_millis(1),
            },
            Arc::new(Notify::new()),
            move |address: String, have| {
                seen.lock().push(address.clone());
                let answer = match address.as_str() {
                    "seed:1" if have == 0 => Ok(Some(layout(7, 1, "member:1"))),
                    "member:1" if have == 1 => Ok(Some(layout(7, 2, "member:1"))),
                    // An old copy that someone serves must not take hold.
                    "seed:1" => Ok(Some(layout(7, 1, "other:1"))),
                    "member:1" => Ok(None),
                    _ => Err("no route".to_owned()),
                };
                async move { answer }
            },
            stopped,
        ));
        let mut shown = store.subscribe();
        shown
            .wait_for(|layout| layout.as_ref().is_some_and(|layout| layout.version == 2))
            .await
            .unwrap();
        stop.send_replace(true);
        following.await.unwrap();
        assert_eq!(store.current().unwrap().nodes[0].address, "member:1");
        assert!(!asked.lock().contains(&"own:1".to_owned()));
    }

    /// Who met a refused epoch does not wait for the next turn, nor for a member that is gone.
    #[tokio::test]
    async fn a_wanted_layout_is_asked_for_at_once_and_a_silent_member_holds_nobody_up() {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(LayoutStore::open(folder.path(), ClusterId::from_u128(7)).unwrap());
        let layout = |version| {
            let mut layout = layout(7, version, "silent:1");
            let mut second = layout.nodes[0].clone();
            (second.id, second.address) = (NodeId::from_u128(2), "member:1".into());
            layout.nodes.push(second);
            layout
        };
        store.adopt(layout(1)).unwrap();
        let wanted = Arc::new(Notify::new());
        let (stop, stopped) = watch::channel(false);
        let never = Duration::from_secs(100_000);
        let following = tokio::spawn(follow_layout(
            Arc::clone(&store),
            Vec::new(),
            None,
            FollowPace {
                without_layout: never,
                with_layout: never,
                when_wanted: Duration::from_millis(1),
            },
            Arc::clone(&wanted),
            move |address: String, have| async move {
                match (address.as_str(), have) {
                    ("silent:1", _) if have == 1 => Err("it is gone".to_owned()),
                    ("member:1", 1..5) => Ok(Some(layout(have + 1))),
                    _ => std::future::pending().await,
                }
            },
            stopped,
        ));
        let mut shown = store.subscribe();
        for version in 2..=4 {
            wanted.notify_one();
            let newer = |layout: &Option<Arc<Layout>>| {
                layout
                    .as_ref()
                    .is_some_and(|layout| layout.version >= version)
            };
            shown.wait_for(newer).await.unwrap();
        }
        stop.send_replace(true);
        following.await.unwrap();
    }
}
