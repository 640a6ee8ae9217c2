//! The owner of a store: the only client once the workloads have ended, and the one who stops and starts the server.

use crate::clients::body;
use crate::clients::client::{Answer, Client, Request, create_bucket};
use crate::clients::cluster::{AccessKey, Cluster as Clients};
use crate::clients::document::Element;
use crate::clients::inventory::{Bodies, Inventory};
use crate::random::{Random, mix};
use crate::whole::cluster::Cluster;
use crate::whole::obedient::Obedient;
use crate::whole::rest::look;
use crate::whole::restore::{Outcome, insist};
use bytes::Bytes;
use http::Method;
use ringfort_admin_api::step::Step;
use ringfort_catalog::{NewKey, Role};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const PLAIN: &str = "own-plain";
pub(super) const VERSIONED: &str = "own-versioned";
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const ENCRYPTION: &str = "x-amz-server-side-encryption";
const PATIENCE: Duration = Duration::from_secs(30);

/// The path and the id of a version.
pub(super) type Version = (String, String);

/// All that clients can see of a store.
#[derive(Clone, Default)]
pub(super) struct Contents {
    pub(super) buckets: Vec<String>,
    pub(super) bodies: Bodies,
    pub(super) markers: BTreeSet<Version>,
    /// Those of the owner's access keys that work.
    pub(super) keys: BTreeSet<String>,
}

impl Contents {
    /// Fails with the first difference.
    pub(super) fn expect(&self, found: &Self) -> Result<(), String> {
        if self.buckets != found.buckets {
            let (due, found) = (&self.buckets, &found.buckets);
            return Err(format!("the buckets are {found:?} instead of {due:?}"));
        }
        if self.keys != found.keys {
            let (due, found) = (&self.keys, &found.keys);
            return Err(format!("the keys {found:?} work instead of {due:?}"));
        }
        for name in self.bodies.keys().chain(found.bodies.keys()) {
            let [due, found] = [self, found].map(|it| it.bodies.get(name));
            if due != found {
                let [due, found] = [due, found].map(|it| it.map(|it| body::id_of(it)));
                return Err(format!("{name:?} is {found:?} instead of {due:?}"));
            }
        }
        match self.markers.symmetric_difference(&found.markers).next() {
            Some(marker) => Err(format!("the marker {marker:?} has come or gone")),
            None => Ok(()),
        }
    }

    /// Leaves out the objects at these paths.
    pub(super) fn without(mut self, paths: &BTreeSet<String>) -> Self {
        self.bodies.retain(|(path, _), _| !paths.contains(path));
        self.markers.retain(|(path, _)| !paths.contains(path));
        self
    }
}

pub(super) struct Owner<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) random: Random,
    pub(super) operations: u64,
    /// The versions that it has written or read, and that were encrypted then.
    pub(super) encrypted: BTreeSet<Version>,
    /// The paths at which it has deleted a version.
    pub(super) deleted: BTreeSet<String>,
    clients: &'a Clients,
    client: Client,
    /// The ids of all keys that it has ever created.
    keys: Vec<String>,
    /// The versions that it has written lately, and not deleted.
    recent: Vec<Version>,
}

impl<'a> Owner<'a> {
    /// Stops the lifecycle rules, so that only the owner changes anything, and creates its buckets.
    pub(super) async fn new(cluster: &'a Cluster, clients: &'a Clients) -> Result<Self, String> {
        let mut owner = Self {
            cluster,
            random: Random::new(mix(cluster.world.seed ^ 0x6f77_6e65)),
            operations: 0,
            encrypted: BTreeSet::new(),
            deleted: BTreeSet::new(),
            clients,
            client: Client::new(clients, PATIENCE),
            keys: Vec::new(),
            recent: Vec::new(),
        };
        create_bucket(clients, PLAIN).await?;
        create_bucket(clients, VERSIONED).await?;
        let path = format!("/{VERSIONED}");
        let enable = Request {
            query: &[("versioning", "")],
            body: VERSIONING.into(),
            ..Request::new(Method::PUT, &path)
        };
        owner.client.insist(enable).await?;
        let mut all = Inventory::new(clients, owner.buckets().await?);
        all.remove_lifecycle_rules().await?;
        owner.work(6).await.map_err(|why| why.to_string())?;
        Ok(owner)
    }

    pub(super) fn note(&self, what: &str) {
        let trace = &self.cluster.world.trace;
        trace.note("owner", &[], || what.to_owned());
    }

    /// Deletes most of what it wrote last time, revokes the last key, and adds a key and so many objects.
    pub(super) async fn work(&mut self, objects: usize) -> Outcome {
        for version in std::mem::take(&mut self.recent) {
            if self.random.chance(900) {
                self.delete(&version).await?;
            } else if self.random.chance(500) {
                self.hide(&version.0).await?;
            }
        }
        self.revoke_key().await?;
        self.create_key().await?;
        for _ in 0..objects {
            let bucket = self.random.pick(&[PLAIN, VERSIONED]);
            let (path, len) = (self.new_path(bucket), self.random.pick(&[100, 900, 15_000]));
            let (version, _) = self.put(&path, len).await?;
            self.recent.push(version);
        }
        Ok(())
    }

    /// Keeps whatever it has written, because a restore may have undone those writes.
    pub(super) fn forget_recent(&mut self) {
        self.recent.clear();
    }

    pub(super) fn new_path(&mut self, bucket: &str) -> String {
        format!("/{bucket}/{:x}", self.random.bits())
    }

    /// Writes a new body, at the first attempt. A third of them are encrypted.
    pub(super) async fn put(&mut self, path: &str, len: usize) -> Result<(Version, Bytes), String> {
        let body = body::of(&body::id(&self.random.bits().to_string(), len)).unwrap_or_default();
        let encryption = [(ENCRYPTION, "AES256")];
        let request = Request {
            headers: &encryption[..usize::from(self.random.chance(330))],
            body: body.clone(),
            ..Request::new(Method::PUT, path)
        };
        let answer = self.demand(request).await?;
        let version = (path.to_owned(), version_id(&answer));
        self.note_encryption(&version, &answer);
        Ok((version, body))
    }

    /// Deletes a version for good.
    pub(super) async fn delete(&mut self, (path, id): &Version) -> Result<(), String> {
        let query = [("versionId", id.as_str())];
        let request = Request {
            query: &query[..usize::from(id != "null")],
            ..Request::new(Method::DELETE, path)
        };
        self.demand(request).await?;
        self.deleted.insert(path.clone());
        Ok(())
    }

    /// Deletes without naming a version. In the versioned bucket, that adds the marker which this returns.
    pub(super) async fn hide(&mut self, path: &str) -> Result<Version, String> {
        let answer = self.demand(Request::new(Method::DELETE, path)).await?;
        Ok((path.to_owned(), version_id(&answer)))
    }

    pub(super) async fn get(&mut self, version: &Version) -> Result<Bytes, String> {
        let (path, id) = version;
        let request = Request {
            query: &[("versionId", id)],
            ..Request::new(Method::GET, path)
        };
        let answer = self.demand(request).await?;
        self.note_encryption(version, &answer);
        Ok(answer.body)
    }

    fn note_encryption(&mut self, version: &Version, answer: &Answer) {
        if answer.header(ENCRYPTION).is_some() {
            self.encrypted.insert(version.clone());
        }
    }

    async fn demand(&mut self, request: Request<'_>) -> Result<Answer, String> {
        self.operations += 1;
        self.client.demand(0, request).await
    }

    async fn create_key(&mut self) -> Outcome {
        let id = format!("RFOWNER{:05}", self.keys.len());
        let key = NewKey {
            id: Some(id.clone()),
            secret: Some(secret_of(&id)),
            name: id.to_lowercase(),
            role: Role::Admin,
            buckets: None,
            owner: None,
        };
        self.keys.push(id);
        let gateway = self.cluster.gateways.running(0).ok_or("no server runs")?;
        Ok(gateway.catalog().create_key(key).await.map(drop)?)
    }

    /// Revokes the newest key that works, and returns its id.
    pub(super) async fn revoke_key(&mut self) -> Outcome<Option<String>> {
        let newest = self.working_keys().await?.pop_last();
        if let Some(id) = &newest {
            let gateway = self.cluster.gateways.running(0).ok_or("no server runs")?;
            gateway.catalog().delete_key(id).await?;
        }
        Ok(newest)
    }

    async fn working_keys(&self) -> Result<BTreeSet<String>, String> {
        let mut working = BTreeSet::new();
        for id in &self.keys {
            let holder = self.clients.with_key(AccessKey {
                id: id.clone(),
                secret: secret_of(id),
            });
            let mut client = Client::new(&holder, PATIENCE);
            match client.demand(0, Request::new(Method::GET, "/")).await {
                Ok(_) => working.extend([id.clone()]),
                Err(why) if why.contains("InvalidAccessKeyId") => {}
                Err(why) => return Err(format!("with the key {id}: {why}")),
            }
        }
        Ok(working)
    }

    async fn buckets(&mut self) -> Result<Vec<String>, String> {
        let answer = self.demand(Request::new(Method::GET, "/")).await?;
        let list = Element::parse(&answer.body)?;
        let buckets = list.all("Buckets").flat_map(|it| it.all("Bucket"));
        Ok(buckets.map(|it| it.text_of("Name").to_owned()).collect())
    }

    /// Lists and reads everything. No request may fail.
    pub(super) async fn contents(&mut self) -> Result<Contents, String> {
        self.contents_without(&BTreeSet::new()).await
    }

    /// The same, apart from the objects at these paths.
    pub(super) async fn contents_without(
        &mut self,
        paths: &BTreeSet<String>,
    ) -> Result<Contents, String> {
        let buckets = self.buckets().await?;
        let mut all = Inventory::new(self.clients, buckets.clone());
        let mut bodies = Bodies::new();
        for version in all.names("Version").await? {
            if !paths.contains(&version.0) {
                let body = self.get(&version).await?;
                bodies.insert(version, body);
            }
        }
        let found = Contents {
            buckets,
            bodies,
            markers: all.names("DeleteMarker").await?,
            keys: self.working_keys().await?,
        };
        Ok(found.without(paths))
    }

    /// Fails unless the store has exactly these contents.
    pub(super) async fn expect(&mut self, due: &Contents) -> Result<(), String> {
        due.expect(&self.contents().await?)
    }

    /// Ends the server in one of three ways: cleanly, by a kill, or by a power cut.
    pub(super) async fn stop_somehow(&mut self) {
        let way = self.random.index(3);
        self.note(["stops the server", "kills the server", "cuts the power"][way]);
        match way {
            0 => self.stop().await,
            _ => self.cluster.machines[0].lock().crash(way == 2),
        }
    }

    /// Stops the server as a signal does.
    pub(super) async fn stop(&self) {
        let machine = &self.cluster.machines[0];
        let node = machine.lock().begin_to_stop();
        if let Some(node) = node {
            node.shutdown().await;
        }
        machine.lock().crash(false);
    }

    /// Starts the server, and waits until its partitions serve.
    pub(super) async fn start(&self) -> Outcome {
        self.note("starts the server");
        self.cluster.start_nodes()?;
        self.cluster.machines[0].lock().check_disks_open()?;
        sleep(Duration::from_secs(1)).await;
        insist(async || Ok(look(self.cluster, false).await?)).await
    }

    /// Follows `doctor` until it finds no problem, and returns the steps. None of them may give up data.
    pub(super) async fn obey(&self) -> Result<Vec<Step>, String> {
        let mut operator = Obedient::new(self.cluster);
        operator.heal().await?;
        match operator.done.iter().find(|it| it.gives_up_data) {
            Some(step) => Err(format!("the advice gives up data: {}", step.text)),
            None => Ok(operator.done),
        }
    }
}

fn version_id(answer: &Answer) -> String {
    answer
        .header("x-amz-version-id")
        .unwrap_or("null")
        .to_owned()
}

fn secret_of(id: &str) -> String {
    format!("the-secret-of-{id}")
}
