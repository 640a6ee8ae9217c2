//! Versions are locked while another client deletes them and a lifecycle rule expires them.
//!
//! No lock ends during a run. So a version whose lock was acknowledged must read back, whoever won which race.

use super::requests::{BETWEEN_TRIES, Requests, Shown, TRIES, version_id};
use crate::clients::body;
use crate::clients::client::{Conditional, Exchange, Request};
use crate::clients::cluster::Cluster;
use crate::clients::register::{Workload, is_stopped};
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};
use http::Method;
use tokio::sync::watch;

pub(super) const BUCKET: &str = "locks";
/// Smaller versions expire after a day; all others only after more days than any clock is wrong by.
const EXPIRES_BELOW_BYTES: usize = 260;
const VERSIONS_PER_KEY: usize = 4;
const UNTIL: &str = "2099-01-01T00:00:00Z";
const MODES: [&str; 2] = ["GOVERNANCE", "COMPLIANCE"];

pub(super) async fn prepare(client: &mut Requests) -> Result<(), String> {
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    client.configure(BUCKET, "object-lock", lock.into()).await?;
    let rule = |filter: &str, days: u32| {
        format!(
            "<Rule><Filter>{filter}</Filter><Status>Enabled</Status><Expiration><Days>{days}</Days></Expiration>\
             <NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
        )
    };
    let small = format!("<ObjectSizeLessThan>{EXPIRES_BELOW_BYTES}</ObjectSizeLessThan>");
    let (soon, never) = (rule(&small, 1), rule("", 1_000_000));
    let rules = format!("<LifecycleConfiguration>{soon}{never}</LifecycleConfiguration>");
    client.configure(BUCKET, "lifecycle", rules.into()).await
}

/// What the answers so far say about whether something has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Known {
    No,
    Maybe,
    Yes,
}

/// An acknowledged version.
#[derive(Debug)]
struct Version {
    path: String,
    shown: Shown,
    expires: bool,
    locked: Known,
    removed: Known,
}

#[derive(Default)]
pub(super) struct Locks {
    versions: Vec<Version>,
    counts: Report,
}

impl Locks {
    pub(super) async fn run(
        cluster: &Cluster,
        workload: &Workload,
        stop: &watch::Receiver<bool>,
    ) -> Self {
        let [mut one, mut other] =
            [1, 2].map(|it| Requests::new(cluster, workload, workload.seed ^ it));
        let mut locks = Self::default();
        while !is_stopped(stop) {
            let key = locks.versions.len() / VERSIONS_PER_KEY;
            locks
                .put(&mut one, format!("/{BUCKET}/{}/{key}", workload.name))
                .await;
            if !locks.versions.is_empty() && one.random.chance(600) {
                locks.race(&mut one, &mut other).await;
            }
            one.pause(6).await;
        }
        locks
    }

    async fn put(&mut self, client: &mut Requests, path: String) {
        let body = client.body(&self.counts.operations.to_string());
        let headers = match client.random.below(10) {
            0 => vec![("x-amz-object-lock-legal-hold", "ON")],
            1 => vec![
                ("x-amz-object-lock-mode", client.random.pick(&MODES)),
                ("x-amz-object-lock-retain-until-date", UNTIL),
            ],
            _ => Vec::new(),
        };
        let request = Request {
            headers: &headers,
            body: body.clone(),
            ..Request::new(Method::PUT, &path)
        };
        let exchange = client.send(request).await;
        if self.count(&exchange) == Known::Yes {
            self.versions.push(Version {
                path,
                shown: Shown {
                    id: version_id(&exchange),
                    etag: Some(body::etag(&body)),
                },
                expires: body.len() < EXPIRES_BELOW_BYTES,
                locked: if headers.is_empty() {
                    Known::No
                } else {
                    Known::Yes
                },
                removed: Known::No,
            });
        }
    }

    /// Locks and deletes a version at about the same time.
    async fn race(&mut self, locker: &mut Requests, remover: &mut Requests) {
        let index = locker.random.index(self.versions.len());
        let Version { path, shown, .. } = &self.versions[index];
        let mode = locker.random.pick(&MODES);
        let (setting, document) = match locker.random.chance(400) {
            true => (
                "legal-hold",
                "<LegalHold><Status>ON</Status></LegalHold>".to_owned(),
            ),
            false => (
                "retention",
                format!(
                    "<Retention><Mode>{mode}</Mode><RetainUntilDate>{UNTIL}</RetainUntilDate></Retention>"
                ),
            ),
        };
        let request = Request {
            query: &[(setting, ""), ("versionId", &shown.id)],
            body: document.into(),
            ..Request::new(Method::PUT, path)
        };
        let removal = async {
            // Locking takes one round more than deleting, and would rarely win otherwise.
            let delay = std::time::Duration::from_millis(remover.random.below(20));
            tokio::time::sleep(delay).await;
            remover.remove(path, &shown.id).await
        };
        let (locked, removed) = tokio::join!(locker.send(request), removal);
        let (locked, removed) = (self.count(&locked), self.count(&removed));
        let version = &mut self.versions[index];
        version.locked = version.locked.max(locked);
        version.removed = version.removed.max(removed);
    }

    fn count(&mut self, exchange: &Exchange) -> Known {
        self.counts.operations += 1;
        let (count, known) = match exchange.outcome(Conditional::No).1 {
            Outcome::Ok => (&mut self.counts.acknowledged, Known::Yes),
            Outcome::Unknown => (&mut self.counts.unknown, Known::Maybe),
            Outcome::No | Outcome::Refused => (&mut self.counts.refused, Known::No),
        };
        *count += 1;
        known
    }

    pub(super) async fn check(&self, client: &mut Requests) -> Result<Report, String> {
        let mut report = self.counts.clone();
        for version in &self.versions {
            let found = version.read(client).await?;
            report.operations += 1;
            if let Some(promise) = version.broken_promise(found.as_ref()) {
                report.violations.push(Violation {
                    key: version.path.clone(),
                    promise,
                    excerpt: vec![format!("{version:?} reads as {found:?}")],
                });
            }
        }
        Ok(report)
    }

    pub(super) async fn await_expiry(&mut self, client: &mut Requests) -> Result<(), String> {
        let is_due =
            |it: &&mut Version| it.expires && it.locked == Known::No && it.removed != Known::Yes;
        let mut waits = 0;
        for version in self.versions.iter_mut().filter(is_due) {
            while version.read(client).await?.is_some() {
                if waits == 2 * TRIES {
                    return Err(format!("lifecycle rules do not remove {version:?}"));
                }
                waits += 1;
                tokio::time::sleep(BETWEEN_TRIES).await;
            }
            version.removed = Known::Yes;
        }
        Ok(())
    }
}

impl Version {
    async fn read(&self, client: &mut Requests) -> Result<Option<Shown>, String> {
        let mut last = String::new();
        for _ in 0..TRIES {
            match client.get(&self.path, Some(&self.shown.id)).await {
                Ok(found) => return Ok(found),
                Err(why) => last = why,
            }
            tokio::time::sleep(BETWEEN_TRIES).await;
        }
        Err(format!("cannot read {self:?}: {last}"))
    }

    fn broken_promise(&self, found: Option<&Shown>) -> Option<&'static str> {
        match found {
            Some(found) if *found != self.shown => Some("a version reads back as it was written"),
            Some(_) if self.removed == Known::Yes => Some("a removed version stays removed"),
            None if self.locked == Known::Yes => Some("a locked version stays"),
            None if self.removed == Known::No && !self.expires => {
                Some("a version stays until it is deleted or expires")
            }
            _ => None,
        }
    }
}
