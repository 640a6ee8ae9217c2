//! People from a directory and an OpenID provider, who sign in, create keys, use them, and leave.
//!
//! - `directory`: the directory and its troubles; `desk`: a person's requests; `history`: the model that judges the answers;
//! - `company`: who arrives, changes and leaves; `workload`: what happens amid the faults; `drill`: what must hold at rest.

mod company;
mod desk;
mod directory;
mod drill;
mod history;
mod workload;

pub use desk::{Access, Credentials, Desk};
pub use directory::{DirectoryTrouble, Employee, INTERNS, RESTRICTED, STAFF, SimulatedDirectory};

use super::commands::repeat;
use super::site::Site;
use crate::random::mix;
use crate::whole::cluster::Cluster;
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::part::{Part, Run, Step};
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::settings::Settings;
use desk::{SECRET, text, true_ms};
use history::{History, Probe};
use ringfort_access::people::{LdapPeople, OpenIdPeople, PeopleConfig};
use ringfort_catalog::{Catalog, GroupLink, IdentityKind, NewIdentity, ROOT_ACCOUNT};
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Sets the draws about people apart from the others of a seed.
const DRAWS: u64 = 0x7065_6f70_6c65;
const CHECK_EVERY: Duration = Duration::from_secs(1);
const KEYS_LAST_MS: u64 = 8_000;
/// A leader looks for changes only every five seconds.
const KEYS_LAST_IN_PAIR_MS: u64 = 14_000;
/// The time that a slow answer of the directory travels, and a session's rounding.
const SLACK_MS: u64 = 1_000;
const ISSUER: &str = "id.test";
const AUDIENCE: &str = "store";

/// The site that follows the first.
pub(super) struct Follower {
    pub(super) site: Arc<Site>,
    /// Whether it takes the lead amid the faults.
    pub(super) may_lead: bool,
}

/// Credentials that somebody has got.
#[derive(Clone, Debug)]
struct Held {
    owner: usize,
    credentials: Credentials,
    /// Whether the follower has issued this session.
    is_from_follower: bool,
    /// Whether it is a key that no switch of the sites can have lost.
    is_lasting: bool,
}

/// The part.
pub(super) struct People {
    seed: u64,
    directory: Arc<SimulatedDirectory>,
    pub(super) follower: Option<Follower>,
    keys_last_ms: u64,
    /// How far the gateways' clocks can differ, from each other and from their own past.
    skew_ms: u64,
    /// By the person's number.
    histories: RefCell<Vec<History>>,
    held: RefCell<Vec<Held>>,
    /// When the filter for users was last wrong.
    misfiltered_ms: Cell<u64>,
    faults: RefCell<Vec<Fault>>,
    probes: Cell<usize>,
    broken: RefCell<BTreeMap<Promise, String>>,
}

/// The settings of gateways whose people come from this directory, or from the simulated OpenID provider.
#[must_use]
pub fn people_config(directory: &Arc<SimulatedDirectory>, keys_last: Duration) -> PeopleConfig {
    let issuer = format!("https://{ISSUER}").parse().ok();
    PeopleConfig {
        ldap: Some(LdapPeople {
            directory: Arc::clone(directory) as _,
            check_every: CHECK_EVERY,
            keys_last,
        }),
        openid: issuer.map(|issuer| OpenIdPeople {
            issuer,
            audience: AUDIENCE.to_owned(),
            groups_claim: Some("groups".to_owned()),
            policy_claim: None,
            has_minio_names: false,
            scopes: Vec::new(),
            keys_last,
        }),
        ..PeopleConfig::default()
    }
}

/// Creates the groups `employees` and `restricted`. Each links to its group of the directory, and to its own name in a claim.
///
/// # Errors
/// If the catalog refuses.
pub async fn link_groups(catalog: &Catalog) -> Result<(), String> {
    let allow = json!({"Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*"});
    let secret = json!({"StringEquals": {"aws:UserAgent": SECRET}});
    let deny = json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": secret});
    for (name, dn, statement) in [
        ("employees", STAFF, allow),
        ("restricted", RESTRICTED, deny),
    ] {
        let document = json!({"Version": "2012-10-17", "Statement": [statement]});
        let new = NewIdentity {
            name: name.to_owned(),
            ..NewIdentity::default()
        };
        let rights = ringfort_catalog::IdentityRights {
            inline: vec![("only".to_owned(), document.to_string())],
            ..Default::default()
        };
        let group = catalog.put_identity(ROOT_ACCOUNT, IdentityKind::Group, new, rights);
        let group = group.await.map_err(text)?;
        let links = [
            GroupLink::Ldap(dn.to_owned()),
            GroupLink::Claim(name.to_owned()),
        ];
        let link = |all: &mut Vec<GroupLink>| all.extend(links.clone());
        let linked = catalog.edit_group_links(&group, &link).await;
        linked.map_err(text)?;
    }
    catalog.settle_keys().await.map_err(text)
}

impl People {
    /// Also gives the gateways their providers, so that a second site can copy these settings.
    pub(super) fn new(cluster: &Cluster, settings: &Settings) -> Self {
        let keys_last_ms = match settings.has(Feature::TwoSites) {
            true => KEYS_LAST_IN_PAIR_MS,
            false => KEYS_LAST_MS,
        };
        let directory = Arc::<SimulatedDirectory>::default();
        let config = people_config(&directory, Duration::from_millis(keys_last_ms));
        for gateway in &cluster.gateways.0 {
            gateway.lock().config.people = config.clone();
        }
        let error_ms = |fault: &Fault| match fault {
            Fault::ClockWithin => 240,
            Fault::ClockBeyond => 20_000,
            Fault::ClockSpike => 600_000,
            Fault::ClocksFar => 5 * 86_400_000,
            _ => 0,
        };
        Self {
            seed: mix(cluster.world.seed ^ DRAWS),
            directory,
            follower: None,
            keys_last_ms,
            skew_ms: 2 * settings.faults.iter().map(error_ms).max().unwrap_or(0),
            histories: RefCell::default(),
            held: RefCell::default(),
            misfiltered_ms: Cell::new(0),
            faults: RefCell::default(),
            probes: Cell::new(0),
            broken: RefCell::default(),
        }
    }

    fn now_ms(run: Run<'_>) -> u64 {
        true_ms(&run.cluster.client_clock)
    }

    fn note(run: Run<'_>, what: &str) {
        let trace = &run.cluster.world.trace;
        trace.note("people", &[what.as_bytes()], || what.to_owned());
    }

    /// Keeps the first breach of each promise.
    fn record(&self, promise: Promise, outcome: Result<(), String>) {
        promise.checked();
        if let Err(why) = outcome {
            self.broken.borrow_mut().entry(promise).or_insert(why);
        }
    }

    fn report(&self, report: &mut Report) {
        report.count_asked("request of a person", self.probes.take());
        for (promise, why) in self.broken.take() {
            report.check(promise, Err(why));
        }
    }

    fn period_ms(&self) -> u64 {
        self.keys_last_ms + self.skew_ms + SLACK_MS
    }

    fn may_switch(&self) -> bool {
        self.follower.as_ref().is_some_and(|it| it.may_lead)
    }

    /// How many gateways there are at both sites. The follower's comes last.
    fn places(&self, run: Run<'_>) -> usize {
        run.clients.gateways() + usize::from(self.follower.is_some())
    }

    fn is_follower(run: Run<'_>, place: usize) -> bool {
        place == run.clients.gateways()
    }

    fn desk(&self, run: Run<'_>, place: usize) -> Desk {
        let mut desk = Desk::new(run.cluster, place);
        if let Some(follower) = &self.follower
            && Self::is_follower(run, place)
        {
            (desk.reach, desk.gateway) = (Arc::clone(&follower.site) as Arc<_>, 0);
        }
        desk
    }

    /// Sends one request, and holds its answer against the owner's history.
    async fn probe(
        &self,
        run: Run<'_>,
        held: &Held,
        place: usize,
        is_secret: bool,
    ) -> Result<Access, String> {
        let (sent_ms, desk) = (Self::now_ms(run), self.desk(run, place));
        let access = desk.access(&held.credentials, is_secret).await?;
        // A key works at the follower only while that has heard from the leader within the period. A session needs no such news.
        let lag_ms = match Self::is_follower(run, place) {
            _ if self.may_switch() || held.is_from_follower => None,
            true => Some(self.period_ms()),
            false => Some(0),
        };
        let probe = Probe {
            sent_ms,
            is_secret,
            access,
            period_ms: self.period_ms(),
            lag_ms,
        };
        let told = format!("{} of {} at {place}", held.credentials.id, held.owner);
        Self::note(run, &format!("{told}, secret {is_secret}: {access:?}"));
        self.probes.set(self.probes.get() + 1);
        let history = &self.histories.borrow()[held.owner];
        for (promise, holds) in history.judge(probe) {
            let breach = || format!("{told}: {probe:?} after {history:?}");
            self.record(promise, holds.then_some(()).ok_or_else(breach));
        }
        Ok(access)
    }

    /// Like [`Self::probe`], but asks until the gateway gives a verdict.
    async fn ask(
        &self,
        run: Run<'_>,
        held: &Held,
        place: usize,
        is_secret: bool,
    ) -> Result<Access, String> {
        repeat(async || self.probe(run, held, place, is_secret).await).await
    }
}

impl Part for People {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(self.found(run))
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            self.work_until(run, stop).await;
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        for fault in self.faults.take() {
            *report.faults.entry(fault).or_default() += 1;
        }
        self.report(report);
        Box::pin(async { Ok(()) })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            report.features.insert(Feature::People);
            // A pair that has failed its own checks has no second site any more.
            if !report.violations.is_empty() {
                return Ok(());
            }
            let drilled = Box::pin(self.drill(run)).await;
            self.report(report);
            drilled
        })
    }
}
