//! Draws requests, sends them, and notes what they have done.

use super::super::ends::End;
use super::super::view::{Retention, VersionName, customer_key};
use super::call::{
    BUCKETS, Call, LOCKED, MISTYPED_KEY, RENTED, SHARED, SPARE, Scene, client, element, get_json,
    owner_of,
};
use super::judge::{Past, Setup};
use super::routes::{Emphasis, Route};
use super::s3::{ETAG, UPLOAD_ID, create_bucket};
use super::site_view::items;
use crate::clients::client::Answer;
use crate::clients::cluster::AccessKey;
use crate::random::Random;
use crate::whole::stores::commands::repeat;
use crate::whole::trace::Trace;
use crate::whole::workload::Asked;
use http::Method;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A bucket's versions, each with whether it is an object.
type Listing = BTreeMap<VersionName, bool>;

pub(super) struct Workload {
    pub(super) random: Random,
    pub(super) emphasis: Emphasis,
    pub(super) routes: Vec<Route>,
    pub(super) past: Past,
    /// Every secret that a request has returned.
    pub(super) keys: Vec<AccessKey>,
    /// How often each route has worked.
    pub(super) worked: Asked,
    /// Whether the other site will never get these changes.
    pub(super) is_unsent: bool,
    /// The versions that a request has named for a change, with their buckets.
    pub(super) relabelled: BTreeSet<(String, VersionName)>,
    trace: Trace,
}

impl Workload {
    pub(super) async fn new(
        end: &End,
        seed: u64,
        emphasis: Emphasis,
        trace: &Trace,
    ) -> Result<Self, String> {
        let mut routes = Route::all(end).await?;
        routes.retain(Route::is_drawn);
        Ok(Self {
            random: Random::new(seed),
            emphasis,
            routes,
            past: Past::default(),
            keys: Vec::new(),
            worked: Asked::default(),
            is_unsent: false,
            relabelled: BTreeSet::new(),
            trace: trace.clone(),
        })
    }

    pub(super) fn draw_route(&mut self) -> Route {
        let weights = Vec::from_iter(self.routes.iter().map(|it| self.emphasis.weight(it)));
        self.routes[self.random.weighted(&weights)].clone()
    }

    pub(super) async fn act(&mut self, end: &End, route: &Route) -> Result<(), String> {
        let bucket = match (route.name(), self.emphasis, self.random.chance(800)) {
            ("PutObjectRetention" | "PutObjectLegalHold" | "PutObjectLockConfiguration", ..)
            | (_, Emphasis::Locks, true) => LOCKED,
            ("PutObjectAcl" | "PutBucketAcl", ..) | (_, Emphasis::Rights, true) => SHARED,
            (_, Emphasis::Quotas, true) => RENTED,
            ("DeleteBucket" | "DELETE /buckets/{name}" | "CreateBucket", _, true) => {
                self.random.pick(&[RENTED, SPARE])
            }
            _ => self.random.pick(&BUCKETS),
        };
        if let Route::Query(_) = route {
            let mut scene = self.scene(end, bucket, None).await?;
            if self.send_all(end, route.draw(&mut scene)).await? {
                *self.worked.entry(route.name().to_owned()).or_default() += 1;
            }
            return Ok(());
        }
        // A deleted bucket soon comes back. Otherwise most requests would miss.
        if route.name() == "PutObject" && bucket != SPARE && !exists(end, bucket).await? {
            self.change(end, bucket, "CreateBucket", |_| vec![create_bucket(bucket)])
                .await?;
        }
        self.change(end, bucket, route.name(), |scene| route.draw(scene))
            .await
    }

    /// Sends the requests that `draw` returns for a bucket as it is now.
    pub(super) async fn change(
        &mut self,
        end: &End,
        bucket: &'static str,
        name: &str,
        draw: impl FnOnce(&mut Scene) -> Vec<Call>,
    ) -> Result<(), String> {
        let before = list(end, bucket).await?;
        let mut scene = self.scene(end, bucket, before.as_ref()).await?;
        let calls = draw(&mut scene);
        let is_named = |(_, id): &&VersionName| calls.iter().any(|it| it.line.contains(id));
        let named = scene.versions.iter().filter(is_named);
        self.relabelled
            .extend(named.map(|it| (bucket.to_owned(), it.clone())));
        let has_worked = self.send_all(end, calls).await?;
        if has_worked {
            *self.worked.entry(name.to_owned()).or_default() += 1;
            if name == "POST /rewrites" {
                self.past.of(bucket).was_rewritten = true;
                await_jobs(end, "rewrites").await?;
            } else if name == "POST /clones" {
                await_jobs(end, "clones").await?;
                open_incomplete_clones(end).await?;
                self.observe(end, SPARE, None, None).await?;
            }
        }
        let changed = (has_worked && name == "PutObjectRetention").then_some(&scene.version);
        self.observe(end, bucket, before, changed).await
    }

    async fn scene(
        &mut self,
        end: &End,
        bucket: &'static str,
        listing: Option<&Listing>,
    ) -> Result<Scene, String> {
        let mut snapshots = Vec::new();
        if listing.is_some() {
            let listed = get_json(end, &format!("/buckets/{bucket}/snapshots")).await?;
            let names = items(&listed, "snapshots")
                .iter()
                .filter_map(|it| it["name"].as_str());
            snapshots.extend(names.map(str::to_owned));
        }
        let versions = Vec::from_iter(listing.into_iter().flatten().map(|it| it.0.clone()));
        let version = versions
            .get(self.random.index(versions.len().max(1)))
            .cloned();
        let key = self
            .keys
            .iter()
            .nth_back(self.random.index(2))
            .or(self.keys.last());
        Ok(Scene {
            random: Random::new(self.random.bits()),
            bucket,
            objects: listing
                .into_iter()
                .flatten()
                .map(|it| u64::from(*it.1))
                .sum(),
            version: version.unwrap_or_else(|| ("a".to_owned(), "null".to_owned())),
            versions,
            snapshots,
            access_key: key
                .map_or("RFNOSUCHACCESSKEY", |it| it.id.as_str())
                .to_owned(),
        })
    }

    /// Returns whether the last one has worked.
    async fn send_all(&mut self, end: &End, calls: Vec<Call>) -> Result<bool, String> {
        let mut upload = "none".to_owned();
        let mut etag = String::new();
        let mut has_worked = false;
        for mut call in calls {
            let ends_upload = call.body.contains(ETAG);
            call.line = call.line.replace(UPLOAD_ID, &upload);
            call.body = call.body.replace(ETAG, &etag);
            let answer = call.send(end).await?;
            has_worked = answer.status().is_success();
            self.trace.note("pair", &[call.line.as_bytes()], || {
                describe(end, &call, &answer)
            });
            upload = element(&answer, "UploadId").unwrap_or(upload);
            etag = element(&answer, "ETag").unwrap_or_else(|| answer.etag().to_owned());
            self.keys.extend(new_key(&answer));
            // Open uploads do not follow, but count towards quotas.
            if ends_upload && !has_worked {
                call.line = call.line.replacen("POST", "DELETE", 1);
                call.headers.clear();
                call.body("").send(end).await?;
            }
        }
        Ok(has_worked)
    }

    /// Notes which versions have come and gone. `changed` has got a new retention.
    async fn observe(
        &mut self,
        end: &End,
        bucket: &str,
        before: Option<Listing>,
        changed: Option<&VersionName>,
    ) -> Result<(), String> {
        let after = list(end, bucket).await?;
        let is_kept = self.is_unsent || self.past.setup == Setup::Plain;
        let past = self.past.of(bucket);
        past.is_unsent |= self.is_unsent && before.is_none() && after.is_some();
        if after.is_none() {
            // Its copy moves out of the account's sight.
            past.guarded.clear();
        }
        let [before, after] = [before, after].map(Option::unwrap_or_default);
        for name in before.keys().filter(|it| !after.contains_key(*it)) {
            past.erased.insert(name.clone());
            // A version that an accident has brought back may be erased a second time, and that erasure is owed.
            match is_kept {
                true => past.kept.insert(name.clone()),
                false => past.kept.remove(name),
            };
        }
        for name in after
            .keys()
            .filter(|it| !before.contains_key(*it) || changed == Some(*it))
        {
            let query = [("versionId", name.1.as_str())];
            let head = client(end, owner_of(bucket), bucket)
                .ask(Method::HEAD, &name.0, &query, customer_key(&name.0), "")
                .await?;
            if !before.contains_key(name) {
                past.writers.insert(name.clone(), end.side);
            }
            past.written
                .entry(name.clone())
                .or_default()
                .extend(Retention::of(&head));
        }
        Ok(())
    }
}

async fn exists(end: &End, bucket: &str) -> Result<bool, String> {
    let answer = client(end, owner_of(bucket), bucket)
        .read("", &[("location", "")])
        .await?;
    Ok(answer.status() != 404)
}

/// `None`: the bucket does not exist.
async fn list(end: &End, bucket: &str) -> Result<Option<Listing>, String> {
    if !exists(end, bucket).await? {
        return Ok(None);
    }
    let mut listing = Listing::new();
    for (key, entries) in client(end, owner_of(bucket), bucket).listing().await? {
        listing.extend(
            entries
                .into_iter()
                .map(|it| ((key.clone(), it.id), it.object.is_some())),
        );
    }
    Ok(Some(listing))
}

/// As `--wait` does. A rewrite waits for a KMS key that does not exist, so the operator cancels it once it has named the typo.
async fn await_jobs(end: &End, kind: &str) -> Result<(), String> {
    repeat(async || {
        let listed = get_json(end, &format!("/{kind}")).await?;
        let mut jobs = items(&listed, kind).iter();
        match jobs.find(|it| it["state"] == "waiting" || it["state"] == "running") {
            Some(job) => {
                let why = job["last_error"].as_str().unwrap_or_default();
                if kind == "rewrites" && why.contains(&format!("key {MISTYPED_KEY} does not exist"))
                {
                    let name = job["bucket"].as_str().unwrap_or_default();
                    Call::admin(&format!("DELETE /rewrites/{name}"))
                        .demand(end)
                        .await?;
                }
                Err(format!("a job does not end: {job}"))
            }
            None => Ok(()),
        }
    })
    .await
}

/// A quota can stop a clone, and its bucket follows only once it is open. This does what `doctor` then prints.
async fn open_incomplete_clones(end: &End) -> Result<(), String> {
    let listed = get_json(end, "/clones").await?;
    let incomplete = items(&listed, "clones").iter();
    for clone in incomplete.filter(|it| it["state"] == "incomplete") {
        let name = clone["bucket"].as_str().unwrap_or_default();
        Call::admin(&format!("POST /clones/{name}/cancel"))
            .body(serde_json::json!({"keeps_bucket": true}))
            .demand(end)
            .await?;
    }
    Ok(())
}

fn new_key(answer: &Answer) -> Option<AccessKey> {
    let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let field = |name: &str| json[name].as_str().map(str::to_owned);
    Some(AccessKey {
        id: field("access_key").or_else(|| element(answer, "AccessKeyId"))?,
        secret: field("secret_key").or_else(|| element(answer, "SecretAccessKey"))?,
    })
}

fn describe(end: &End, call: &Call, answer: &Answer) -> String {
    let result = match answer.status().is_success() {
        true => answer
            .header("x-amz-version-id")
            .unwrap_or_default()
            .to_owned(),
        false => element(answer, "Message").unwrap_or_else(|| format!("{:?}", answer.body)),
    };
    let headers = format!("{:?}", call.headers)
        .replace("x-amz-", "")
        .replace("server-side-encryption", "sse");
    format!(
        "at {}: {}: {} {result}; {headers} {}",
        end.side,
        call.line,
        answer.status().as_u16(),
        call.body
    )
}
