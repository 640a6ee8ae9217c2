//! Takes, inspects, restores and deletes snapshots through the admin API.

use super::chain::Taken;
use super::insist;
use super::reader::{Contents, Object, Reader, children_of};
use super::rewind::Rewind;
use super::writer::UNDONE;
use crate::clients::body;
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::objects::{BRIEF, COLD, KEEP, MAIN, THINNED};
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use ringfort_admin_api::snapshot::{CreateSnapshot, DeleteSnapshot, GetSnapshots, PostSnapshot};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Sets the draws apart from the others of a seed.
const OPERATOR: u64 = 0x736e_6170;

/// A snapshot that was acknowledged, and whose deletion nobody has asked for.
pub(super) struct Snapshot {
    pub(super) name: String,
    pub(super) alias: String,
    taken: Taken,
    /// What it showed when it was first seen to be final.
    pub(super) contents: Option<Contents>,
}

/// What the operator knows.
#[derive(Default)]
pub(super) struct Records {
    pub(super) snapshots: Vec<Snapshot>,
    /// Every listing of a snapshot, final or not.
    pub(super) cuts: Vec<(Taken, Contents)>,
    /// The first breach of each promise.
    pub(super) broken: BTreeMap<Promise, String>,
    pub(super) taken: u64,
    /// Names that are surely free again.
    freed: Vec<String>,
}

pub(super) struct Operator<'a> {
    run: Run<'a>,
    admins: Admins,
    reader: Reader,
    random: Random,
    pub(super) records: Records,
}

impl<'a> Operator<'a> {
    pub(super) fn new(run: Run<'a>, records: Records) -> Self {
        Self {
            run,
            admins: Admins::of(run.cluster),
            reader: Reader::new(run),
            random: Random::new(mix(run.cluster.world.seed ^ OPERATOR)),
            records,
        }
    }

    /// Works until it is stopped. Faults make many requests fail, which is no broken promise.
    pub(super) async fn run(&mut self, stop: &watch::Receiver<bool>) {
        while !*stop.borrow() {
            let count = self.records.snapshots.len();
            let at = self.random.index(count.max(1));
            match self.random.weighted(&[3, 4, 2, 1]) {
                1 if count > 0 => drop(self.inspect(at, 2).await),
                2 if count > 0 => self.delete(at).await,
                3 if count > 0 => drop(self.rewind(at).await),
                _ => self.take().await,
            }
            sleep(Duration::from_millis(self.random.between(1, 400))).await;
        }
    }

    async fn take(&mut self) {
        let new_name = format!("s{:x}", self.random.bits());
        let name = self.records.freed.pop().unwrap_or(new_name);
        let request = PostSnapshot {
            name: MAIN.to_owned(),
            body: CreateSnapshot { name: Some(name) },
        };
        let asked = self.run.clients.stamp();
        if let Ok(info) = self.admins.call(request).await {
            self.records.taken += 1;
            self.records.snapshots.push(Snapshot {
                name: info.name,
                alias: info.alias,
                taken: (asked, self.run.clients.stamp()),
                contents: None,
            });
        }
    }

    async fn delete(&mut self, at: usize) {
        let Snapshot { name, .. } = self.records.snapshots.remove(at);
        let request = DeleteSnapshot {
            name: MAIN.to_owned(),
            snapshot: name.clone(),
        };
        if self.admins.call(request).await.is_ok() {
            self.records.freed.push(name);
        }
    }

    /// Rewinds some of the model's keys while their writers go on. The model judges what that adds.
    async fn rewind(&mut self, at: usize) -> Result<(), String> {
        if !self.inspect(at, 0).await? {
            return Ok(());
        }
        let (snapshot, prefix) = (
            &self.records.snapshots[at],
            self.random.pick(&[KEEP, COLD, BRIEF]),
        );
        let wanted = self.reader.objects(&snapshot.alias, prefix).await?;
        let mut rewind = Rewind::new(self.run, &snapshot.name, prefix, wanted);
        if let Err(why) = rewind
            .pass(&self.admins, Duration::ZERO)
            .await?
            .check_room()
        {
            self.records
                .broken
                .entry(Promise::RewindMatches)
                .or_insert(why);
        }
        Ok(())
    }

    /// Waits until every snapshot is final, and reads all of it.
    pub(super) async fn inspect_all(&mut self) -> Result<(), String> {
        for at in 0..self.records.snapshots.len() {
            insist(async || match self.inspect(at, usize::MAX).await? {
                true => Ok(()),
                false => Err(format!("{} is not final", self.records.snapshots[at].alias)),
            })
            .await?;
        }
        Ok(())
    }

    /// Lists a snapshot, and if it is final, reads up to `reads` keys. Returns whether it is final.
    async fn inspect(&mut self, at: usize, reads: usize) -> Result<bool, String> {
        self.reader.gateway = self.random.index(self.run.clients.gateways());
        let Records {
            snapshots,
            cuts,
            broken,
            ..
        } = &mut self.records;
        let snapshot = &mut snapshots[at];
        let name = MAIN.to_owned();
        let listed = self.admins.call(GetSnapshots { name }).await?.snapshots;
        let info = listed.iter().find(|it| it.name == snapshot.name);
        let Some(info) = info.filter(|it| it.is_final || snapshot.contents.is_none()) else {
            let why = format!("{} in {listed:?}", snapshot.alias);
            broken.entry(Promise::SnapshotStays).or_insert(why);
            return Ok(true);
        };
        let contents = self.reader.contents(&snapshot.alias).await?;
        cuts.push((snapshot.taken, contents.clone()));
        if !info.is_final {
            return Ok(false);
        }
        let first = snapshot.contents.get_or_insert_with(|| contents.clone());
        if *first != contents {
            let why = format!("{} showed {first:?}, and now {contents:?}", snapshot.alias);
            broken.entry(Promise::SnapshotStays).or_insert(why);
        }
        let alias = snapshot.alias.clone();
        if let Some(why) = self.disagreement(&alias, &contents, reads).await? {
            let why = format!("{alias}: {why}, but it lists {contents:?}");
            self.records
                .broken
                .entry(Promise::SnapshotStays)
                .or_insert(why);
        }
        Ok(true)
    }

    /// Compares a listing of folders, and reads of keys that the snapshot or the bucket has, with its contents.
    async fn disagreement(
        &mut self,
        alias: &str,
        contents: &Contents,
        reads: usize,
    ) -> Result<Option<String>, String> {
        let prefix = self.random.pick(&["", BRIEF, THINNED, UNDONE]);
        let children = self.reader.children(alias, prefix).await?;
        if children != children_of(contents, prefix) {
            return Ok(Some(format!("{prefix:?} has {children:?}")));
        }
        let mut keys = self.reader.contents(MAIN).await?;
        keys.extend(contents.clone());
        let mut keys: Vec<_> = keys.into_keys().collect();
        for _ in 0..reads.min(keys.len()) {
            let key = keys.swap_remove(self.random.index(keys.len()));
            let read = self.reader.get(alias, &key).await?;
            let (listed, id) = (contents.get(&key), read.as_ref().map(|it| &it.id));
            if id != listed.map(|(id, _)| id) {
                return Ok(Some(format!("{key} reads as {id:?}")));
            }
            if let Some(Object {
                id, body: bytes, ..
            }) = read
            {
                let versions = self.run.model.versions();
                let modelled = versions.iter().find(|it| it.key == key && it.id == id);
                let is_intact = match modelled {
                    Some(version) => version.body == bytes,
                    None => body::of(&body::id_of(&bytes)) == Some(bytes),
                };
                if !is_intact {
                    return Ok(Some(format!("{key} has other bytes than were written")));
                }
            }
        }
        Ok(None)
    }
}
