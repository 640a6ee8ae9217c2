//! Walks a bucket in both stores at once, in bounded memory. Keys are handled in parallel, and the cursor passes them in order.

use crate::buckets::BucketFeatures;
use crate::error::WorkError;
use crate::key::KeyTask;
use crate::pass::Pass;
use crate::progress::KeyOutcome;
use crate::source::Source;
use crate::survey::LossBudget;
use crate::volume::StoredKey;
use crate::worker::SAVE_EVERY;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_catalog::Bucket;
use ringfort_objects::history::{self, HistoryEntry};
use ringfort_remote::{ListedVersion, RemoteError};
use ringfort_s3::names::BucketName;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinSet;

/// How many keys each listing reads ahead.
const LISTED_AHEAD: usize = 1000;
/// How many keys may overtake a slow one.
const FINISHED_AHEAD: usize = 10_000;
/// With more unsaved items, the walk waits for a checkpoint.
const ITEMS_UNSAVED_MAX: usize = 5000;

pub(crate) struct BucketWalk {
    pub(crate) pass: Arc<Pass>,
    pub(crate) name: BucketName,
    /// `None` in the phases that read only the source.
    pub(crate) local: Option<Arc<Bucket>>,
    pub(crate) features: BucketFeatures,
    pub(crate) budget: LossBudget,
    /// Set once the source has shown that it does not hide tags or locks.
    pub(crate) labels_are_readable: OnceCell<()>,
}

/// A listing's keys. It ends early only after an error.
type ListedKeys<T> = Result<T, WorkError>;

impl BucketWalk {
    pub(crate) fn new(
        pass: &Arc<Pass>,
        name: &BucketName,
        local: Option<Arc<Bucket>>,
        features: BucketFeatures,
        budget: LossBudget,
    ) -> Arc<Self> {
        Arc::new(Self {
            pass: Arc::clone(pass),
            name: name.clone(),
            local,
            features,
            budget,
            labels_are_readable: OnceCell::new(),
        })
    }

    /// Returns how many keys the source lists, unless the walk was resumed.
    pub(crate) async fn run(self: Arc<Self>) -> Result<Option<u64>, WorkError> {
        let after = self
            .pass
            .progress
            .lock()
            .job
            .cursor
            .bucket
            .clone()
            .and_then(|it| it.1);
        let is_whole = after.is_none();
        let merging = self.with_listings(after, |pairs| self.merge(pairs).boxed());
        Ok(is_whole.then_some(merging.await?))
    }

    /// Lists the keys after `after` in both stores, for as long as `read` takes them.
    pub(crate) async fn with_listings<'a, T>(
        &'a self,
        after: Option<String>,
        read: impl FnOnce(KeyPairs) -> BoxFuture<'a, Result<T, WorkError>>,
    ) -> Result<T, WorkError> {
        let ((to_source, source), (to_local, local)) =
            (channel(LISTED_AHEAD), channel(LISTED_AHEAD));
        let listings = async {
            tokio::join!(
                self.list_source(after.clone(), to_source).boxed(),
                self.list_local(after.clone(), to_local).boxed()
            );
            std::future::pending().await
        };
        let reading = read(KeyPairs {
            source,
            local,
            there: None,
            here: None,
            last_key: None,
        });
        tokio::select! {
            biased;
            outcome = reading => outcome,
            never = listings => never,
        }
    }

    /// The result only serves to stop.
    async fn list_source(
        &self,
        after: Option<String>,
        keys: Sender<ListedKeys<KeyPair>>,
    ) -> Option<()> {
        let (bucket, after) = (self.name.as_str(), after.as_deref());
        let mut listing = match &self.pass.source {
            Source::Remote(remote) => remote.list_histories(bucket, "", after),
            Source::Volume(volume) => return volume.list(bucket, after, keys).await,
        };
        loop {
            let page = match listing.next_page().await {
                Ok(page) => page?,
                Err(error) => return keys.send(Err(error.into())).await.ok(),
            };
            for history in page {
                let pair = KeyPair {
                    key: history.key,
                    source: history.versions,
                    ..KeyPair::default()
                };
                keys.send(Ok(pair)).await.ok()?;
            }
        }
    }

    async fn list_local(
        &self,
        mut after: Option<String>,
        keys: Sender<ListedKeys<history::KeyHistory>>,
    ) -> Option<()> {
        loop {
            let page = match self
                .pass
                .worker
                .objects
                .histories(self.local.as_ref()?, "", after.as_deref())
                .await
            {
                Ok(page) => page,
                Err(error) => return keys.send(Err(error.into())).await.ok(),
            };
            after = Some(page.keys.last()?.key.as_str().to_owned());
            for key in page.keys {
                keys.send(Ok(key)).await.ok()?;
            }
            if !page.is_truncated {
                return None;
            }
        }
    }

    async fn merge(self: &Arc<Self>, mut pairs: KeyPairs) -> Result<u64, WorkError> {
        let mut tasks = KeyTasks {
            pass: &self.pass,
            running: JoinSet::new(),
            finished: BTreeMap::new(),
            started: 0,
            retired: 0,
        };
        let mut source_keys = 0;
        while let Some(pair) = pairs.next().await? {
            source_keys += u64::from(!pair.source.is_empty());
            tasks.start(KeyTask::new(self, pair)).await?;
        }
        while !tasks.running.is_empty() {
            tasks.finish_one().await?;
        }
        Ok(source_keys)
    }
}

/// A key's versions in both stores.
#[derive(Default)]
pub(crate) struct KeyPair {
    pub(crate) key: String,
    pub(crate) source: Vec<ListedVersion>,
    pub(crate) stored: StoredKey,
    pub(crate) local: Vec<HistoryEntry>,
}

/// Merges both listings, in the order of their keys.
pub(crate) struct KeyPairs {
    source: Receiver<ListedKeys<KeyPair>>,
    local: Receiver<ListedKeys<history::KeyHistory>>,
    /// The next key of each.
    there: Option<KeyPair>,
    here: Option<history::KeyHistory>,
    last_key: Option<String>,
}

impl KeyPairs {
    pub(crate) async fn has_more_here(&mut self) -> Result<bool, WorkError> {
        if self.here.is_none() {
            self.here = self.local.recv().await.transpose()?;
        }
        Ok(self.here.is_some())
    }

    pub(crate) async fn next(&mut self) -> Result<Option<KeyPair>, WorkError> {
        self.has_more_here().await?;
        if self.there.is_none()
            && let Some(there) = self.source.recv().await.transpose()?
        {
            if Some(&there.key) <= self.last_key.as_ref() {
                return Err(RemoteError::Protocol("its listing is not in order".to_owned()).into());
            }
            (self.last_key, self.there) = (Some(there.key.clone()), Some(there));
        }
        let order = match (&self.there, &self.here) {
            (None, None) => return Ok(None),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(there), Some(here)) => there.key.as_str().cmp(here.key.as_str()),
        };
        let mut pair = self.there.take_if(|_| order.is_le()).unwrap_or_default();
        if let Some(here) = self.here.take_if(|_| order.is_ge()) {
            (pair.key, pair.local) = (here.key.as_str().to_owned(), here.versions);
        }
        Ok(Some(pair))
    }
}

/// Dropping it aborts the tasks. A write that is cut off is applied whole or not at all, and the next walk fences it out.
struct KeyTasks<'a> {
    pass: &'a Pass,
    running: JoinSet<Result<(u64, KeyOutcome), WorkError>>,
    /// Keys that wait for an earlier one, by their number.
    finished: BTreeMap<u64, KeyOutcome>,
    started: u64,
    retired: u64,
}

impl KeyTasks<'_> {
    async fn start(&mut self, task: KeyTask) -> Result<(), WorkError> {
        while self.running.len() >= self.pass.parallel || self.finished.len() >= FINISHED_AHEAD {
            self.finish_one().await?;
        }
        while self.pass.progress.lock().items.len() > ITEMS_UNSAVED_MAX {
            tokio::time::sleep(SAVE_EVERY / 10).await;
        }
        let number = self.started;
        self.started += 1;
        self.running
            .spawn(task.run().map(move |outcome| Ok((number, outcome?))));
        Ok(())
    }

    async fn finish_one(&mut self) -> Result<(), WorkError> {
        if let Some(joined) = self.running.join_next().await {
            let (number, outcome) = joined??;
            self.finished.insert(number, outcome);
        }
        while let Some(outcome) = self.finished.remove(&self.retired) {
            self.retired += 1;
            self.pass.progress.lock().finish_key(outcome);
        }
        Ok(())
    }
}
