//! The theme `Pair`: two small sites get requests for every route that changes state, and must then give the same answers.
//!
//! Lifecycle days have their real length here, and no disk fails amid the requests. Seeds with the feature `TwoSites` cover those.
//!
//! - `routes`: what is drawn; `s3`, `iam`, `admin`: the requests; `call`: one of them; `workload`: who sends them;
//! - `incidents`: what befalls the pair; `health`: a follower that is unfit to lead;
//! - `checks`: when the sites are read; `site_view`: what is read; `judge`: what may differ.

mod admin;
mod call;
mod checks;
mod health;
mod iam;
mod incidents;
mod judge;
mod routes;
mod s3;
mod site_view;
mod workload;

use super::ailments::{self, Ailment};
use super::ends::{End, HOSTS};
use super::mirror::{Provision, Webhook};
use super::view::VersionName;
use super::{DRAWS, HOUR_MS, NODES};
use crate::random::{Random, mix};
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use crate::whole::feature::Feature;
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use crate::whole::settings::Settings;
use crate::whole::stores::site::Site;
use crate::whole::stores::wire::Wire;
use crate::whole::theme::Theme;
use call::{ACCOUNTS, Call, LOCKED, RENTED, SHARED, Scene, tenant_key};
use judge::Setup;
use ringfort_admin_api::site::{
    AddSite, ExistingItems, InviteSite, PostSiteInvitation, PutSite, PutSiteMirror,
    PutSiteSchedule, SiteOptions,
};
use ringfort_admin_api::snapshot::SnapshotSchedule;
use ringfort_catalog::Protections;
use ringfort_gateway::config::GatewayConfig;
use ringfort_import::SourceClient;
use ringfort_notify::WebhookClient;
use ringfort_wire::task::boxed;
use routes::{Emphasis, NOT_DRAWN, Route};
use serde_json::json;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use workload::Workload;

const SETUPS: [Setup; 3] = [Setup::Plain, Setup::Deletes, Setup::Mirror];
/// Each ends with a planned switch.
const ROUNDS: usize = 2;
/// The interval of the follower's schedule.
const SNAPSHOT_EVERY_S: u64 = 10;

/// The settings of the first site. The second has as many nodes.
pub(in crate::whole) fn settings(seed: u64) -> Settings {
    Settings {
        nodes: Random::new(mix(seed ^ DRAWS ^ 1)).pick(&NODES),
        theme: Theme::Pair,
        features: [Feature::TwoSites].into(),
        ..Site::settings()
    }
}

/// Runs a seed. Any fifteen consecutive ones have each emphasis with each set-up.
#[boxed(?Send)]
pub(in crate::whole) async fn check(cluster: &Cluster, report: &mut Report) -> Result<(), String> {
    let trace = &cluster.world.trace;
    let turn = usize::try_from(cluster.world.seed % 15).unwrap_or(0);
    let mut random = Random::new(mix(cluster.world.seed ^ DRAWS));
    trace.begin("setup");
    let ends = build_sites(cluster, random.pick(&[0, 0, HOUR_MS, -HOUR_MS])).await?;
    let mut workload =
        Workload::new(&ends[0], random.bits(), Emphasis::ALL[turn % 5], trace).await?;
    workload.past.setup = SETUPS[turn % 3];
    let mut sites = Sites {
        cluster,
        ends,
        workload,
        random,
        report,
        may_refuse: false,
        ailment: None,
        rotten: BTreeSet::new(),
    };

    trace.begin("pair");
    let operated = sites.operate().await;
    let Sites {
        ends,
        workload,
        report,
        ..
    } = sites;
    if report.violations.is_empty() {
        report.check(Promise::SwitchWorks, operated);
    }
    let surprises = ends.iter().flat_map(|it| it.clients.take_surprises());
    report.check_none(
        Promise::ValidAnswers,
        surprises
            .filter(|it| it.contains("InternalError"))
            .collect(),
    );
    report.features.insert(Feature::TwoSites);
    report.operations = workload.worked.values().sum();
    report.acknowledged = report.operations;
    report.asked = workload.worked;
    Ok(())
}

/// Draws requests at one site. Returns the routes that change state, are not listed with a reason, and have never worked.
///
/// # Errors
/// If the site fails, or a listed route does not exist.
#[boxed(?Send)]
pub async fn routes_never_drawn(cluster: &Cluster) -> Result<Vec<String>, String> {
    const PASSES_MAX: usize = 150;
    let end = first_end(cluster);
    let all = Route::all(&end).await?;
    let mut listed = NOT_DRAWN.iter().flat_map(|it| it.1);
    if let Some(name) = listed.find(|name| all.iter().all(|it| it.name() != **name)) {
        return Err(format!("{name} is listed, but is no route"));
    }
    Provision::KmsKey.define(&end).await?;
    let mut workload = Workload::new(
        &end,
        cluster.world.seed,
        Emphasis::Even,
        &cluster.world.trace,
    )
    .await?;
    furnish(&end, &mut workload).await?;
    let mut left = workload.routes.clone();
    for _ in 0..PASSES_MAX {
        for route in &left {
            workload.act(&end, route).await?;
        }
        left.retain(|it| !workload.worked.contains_key(it.name()));
        if left.is_empty() {
            break;
        }
        // A route may need something that another one creates or removes.
        for _ in 0..20 {
            let at = workload.random.index(workload.routes.len());
            let route = workload.routes[at].clone();
            workload.act(&end, &route).await?;
        }
    }
    Ok(left.iter().map(|it| it.name().to_owned()).collect())
}

/// A pair, with its clients and its operator.
struct Sites<'a> {
    cluster: &'a Cluster,
    /// The leader, and then the follower.
    ends: [End; 2],
    workload: Workload,
    random: Random,
    report: &'a mut Report,
    /// Whether something has happened after which even an exact mirror may need its operator.
    may_refuse: bool,
    /// What the follower has, until the next switch.
    ailment: Option<Ailment>,
    /// The versions whose copies have rotted, with their buckets.
    rotten: BTreeSet<(&'static str, VersionName)>,
}

impl Sites<'_> {
    /// Ends at the first broken promise.
    #[boxed(?Send)]
    async fn operate(&mut self) -> Result<(), String> {
        self.note(&format!(
            "{:?}, {:?}",
            self.workload.past.setup, self.workload.emphasis
        ));
        if self.random.chance(300) {
            self.draw_default_encryptions();
        }
        furnish(&self.ends[0], &mut self.workload).await?;
        self.work(12).await?;
        self.pair().await?;
        for _ in 0..ROUNDS {
            self.work(20).await?;
            self.suffer_incident().await?;
            if self.workload.emphasis == Emphasis::Quotas && self.random.chance(600) {
                self.rotate_dumps().await?;
            }
            if !self.workload.past.has_diverged && self.random.chance(600) {
                self.check_follower().await?;
            }
            if self.random.chance(400) {
                self.fall_ill().await?;
            }
            if !self.switch().await? {
                break;
            }
            self.start_nodes()?;
        }
        Ok(())
    }

    /// Each site has had its own from the start. A follower that states none must take the leader's without an operator.
    fn draw_default_encryptions(&mut self) {
        let values = [(); 2].map(|()| self.random.pick(&ailments::ENCRYPTIONS));
        self.note(&format!("the default encryptions are {values:?}"));
        let follows = values[1] == Protections::OFF && self.cluster.world.seed.is_multiple_of(2);
        let stating = if follows { 1 } else { 2 };
        for (end, value) in self.ends.iter().zip(values).take(stating) {
            ailments::restart_with(end, Protections::DEFAULT_ENCRYPTION, value);
        }
        self.may_refuse = values[0] != values[1] && !follows;
        self.workload.past.has_other_defaults = self.may_refuse;
    }

    /// Most requests follow each other faster than the link sends them.
    #[boxed(?Send)]
    async fn work(&mut self, operations: usize) -> Result<(), String> {
        for _ in 0..operations {
            let route = self.workload.draw_route();
            self.workload.act(&self.ends[0], &route).await?;
            if self.random.chance(100) {
                sleep(Duration::from_millis(self.random.between(200, 1_200))).await;
            }
        }
        Ok(())
    }

    /// A job replaces its dump under a quota with room for one more. If the follower has a schedule, its snapshots hold the old dump.
    #[boxed(?Send)]
    async fn rotate_dumps(&mut self) -> Result<(), String> {
        self.note("a job rotates its dumps");
        let (leader, workload) = (&self.ends[0], &mut self.workload);
        let bucket = self.random.pick(&[LOCKED, SHARED, RENTED]);
        workload
            .change(leader, bucket, "a rotation", Scene::first_dump)
            .await?;
        sleep(Duration::from_secs(2 * SNAPSHOT_EVERY_S)).await;
        workload
            .change(leader, bucket, "a rotation", Scene::next_dump)
            .await
    }

    #[boxed(?Send)]
    async fn pair(&self) -> Result<(), String> {
        let [leader, follower] = &self.ends;
        let setup = self.workload.past.setup;
        let version_deletes = setup != Setup::Plain;
        for end in self.ends.iter().filter(|_| version_deletes) {
            let body = SnapshotSchedule {
                every_seconds: SNAPSHOT_EVERY_S,
                keep: 100,
            };
            end.admins.insist(|| PutSiteSchedule { body }).await?;
        }
        let invite = || PostSiteInvitation {
            body: InviteSite {
                existing: Some(ExistingItems::Remove),
            },
        };
        let body = AddSite {
            invitation: Some(follower.admins.insist(invite).await?.invitation),
            requires_schedule: version_deletes,
            options: SiteOptions {
                own_url: format!("http://{}", HOSTS[0]),
                peer_url: format!("http://{}", HOSTS[1]),
                version_deletes,
                ..SiteOptions::default()
            }
            .into(),
        };
        leader
            .admins
            .insist(|| PutSite { body: body.clone() })
            .await?;
        leader.sync_site(false).await?;
        if setup == Setup::Mirror {
            self.consent().await?;
        }
        Ok(())
    }

    /// `ringfort site mirror` at both sites.
    async fn consent(&self) -> Result<(), String> {
        for end in &self.ends {
            end.admins.insist(|| PutSiteMirror {}).await?;
        }
        Ok(())
    }

    fn note(&self, what: &str) {
        let trace = &self.cluster.world.trace;
        trace.note("pair", &[what.as_bytes()], || what.to_owned());
    }
}

/// The second site's clocks are ahead by `error_ms`.
#[boxed(?Send)]
async fn build_sites(cluster: &Cluster, error_ms: i64) -> Result<[End; 2], String> {
    let outside = &cluster.outside;
    let config = GatewayConfig {
        source_client: SourceClient(Some(outside.clone())),
        webhook_client: WebhookClient(Some(Arc::<Webhook>::default())),
        allow_sse_c_over_http: true,
        ..GatewayConfig::default()
    };
    cluster.gateways.0[0].lock().config = config.clone();
    cluster.form().await?;
    let second = Site::new("second", cluster).with_nodes(settings(cluster.world.seed).nodes);
    let second = Arc::new(second.configured(config, error_ms));
    second.build().await?;
    outside.open(
        HOSTS[0],
        Arc::new(Wire::new(cluster.gateways.clone(), false)),
    );
    outside.open(HOSTS[1], Arc::new(Wire::new(second.clone(), false)));
    outside.set_clock_error(HOSTS[1], error_ms);
    let second = End {
        side: 1,
        id: 1,
        clients: second.clients()?,
        admins: second.admins()?,
        site: Some(second),
        is_filled: Cell::new(false),
    };
    let ends = [first_end(cluster), second];
    for end in &ends {
        Provision::KmsKey.define(end).await?;
        Provision::Target.define(end).await?;
    }
    Ok(ends)
}

fn first_end(cluster: &Cluster) -> End {
    End {
        side: 0,
        id: 0,
        clients: cluster.clients(cluster.world.seed),
        admins: Admins::of(cluster),
        site: None,
        is_filled: Cell::new(false),
    }
}

/// Creates the second account, three buckets, and one identity of each kind.
#[boxed(?Send)]
async fn furnish(end: &End, workload: &mut Workload) -> Result<(), String> {
    let key = tenant_key();
    let key = json!({"role": "admin", "owner": ACCOUNTS[1], "new_account": true, "access_key": key.id, "secret_key": key.secret});
    Call::admin("POST /keys").body(key).demand(end).await?;
    for bucket in [LOCKED, SHARED, RENTED] {
        s3::create_bucket(bucket).demand(end).await?;
    }
    Call::admin("POST /identities/root")
        .body(json!({"change": "create-user", "name": "ann"}))
        .demand(end)
        .await?;
    let mut creations = workload.routes.clone();
    creations.retain(|it| matches!(it, Route::Query(action) if action.0.starts_with("Create")));
    for route in &creations {
        workload.act(end, route).await?;
    }
    Ok(())
}
