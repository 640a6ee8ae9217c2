//! People from a directory, where more than one cluster or more than one era is involved.

#![allow(clippy::unwrap_used, reason = "test code")]

use ringfort_admin_api::failover::{HandoverOutcome, PostHandover, RoleChange};
use ringfort_admin_api::identity::{IdentityChange, PostIdentityChange};
use ringfort_admin_api::site::{AddSite, InviteSite, SiteDifferenceKind, SiteOptions};
use ringfort_catalog::Catalog;
use ringfort_gateway::Gateway;
use ringfort_import::SourceClient;
use ringfort_tests::clients::client::create_bucket;
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::many::quick_folder;
use ringfort_tests::whole::restore::{Backup, await_service, options, recoverer, start_from};
use ringfort_tests::whole::settings::Settings;
use ringfort_tests::whole::stores::people::Access::{Allowed, Denied, Stopped};
use ringfort_tests::whole::stores::people::{
    Access, Credentials, Desk, DirectoryTrouble, Employee, INTERNS, RESTRICTED, STAFF,
    SimulatedDirectory, link_groups, people_config,
};
use ringfort_tests::whole::stores::wire::Wire;
use ringfort_tests::whole::trace::Trace;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const KEYS_LAST: Duration = Duration::from_secs(20);

/// A cluster with its own connection to the directory, so that a test can tell which site asks.
struct Site {
    cluster: Arc<Cluster>,
    directory: Arc<SimulatedDirectory>,
}

fn small() -> Settings {
    Settings {
        nodes: 1,
        gateways: 1,
        partitions: 1,
        ..Settings::calm()
    }
}

/// The second site follows the first.
fn on_pair(test: impl AsyncFnOnce(Site, Site) + Send + 'static) {
    on_cluster_with(1, small(), move |first| async move {
        let (folder, trace) = (tempfile::tempdir_in(quick_folder()), Trace::new(false));
        let folder = folder.unwrap();
        let second = Arc::new(Cluster::new(2, &small(), folder.path(), &trace, None));
        second.form().await.unwrap();
        for (cluster, other) in [(&first, &second), (&second, &first)] {
            let wire = Arc::new(Wire::new(other.gateways.clone(), false));
            cluster.gateways.0[0].lock().config.source_client = SourceClient(Some(wire));
        }
        let (here, there) = (Site::start(first).await, Site::start(second).await);
        link_groups(&here.catalog()).await.unwrap();

        // A check of its own does not make a new site one that is in use.
        let request = InviteSite { existing: None };
        let invited = there.gateway().sites().invite(&request).await.unwrap();
        let request = AddSite {
            requires_schedule: false,
            invitation: Some(invited.invitation),
            options: SiteOptions {
                peer_url: "http://second.test".to_owned(),
                own_url: "http://first.test".to_owned(),
                ..SiteOptions::default()
            }
            .into(),
        };
        here.gateway().sites().add(&request).await.unwrap();
        here.sync().await;
        Box::pin(test(here, there)).await;
    });
}

/// Changes an entry as all these sites see it.
fn edit(sites: &[&Site], name: &str, change: impl Fn(&mut Employee)) {
    for site in sites {
        site.directory.edit(name, &change);
    }
}

/// Adds somebody to the staff, and returns the key that they create at the first of the sites.
async fn hire(sites: &[&Site], name: &str) -> Credentials {
    edit(sites, name, |it| *it = Employee::new(name, &[STAFF]));
    let session = sites[0].sign_in(name).await.unwrap();
    sites[0].desk().create_key(&session).await.unwrap()
}

impl Site {
    async fn start(cluster: Arc<Cluster>) -> Self {
        let directory = Arc::<SimulatedDirectory>::default();
        for gateway in &cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.people = people_config(&directory, KEYS_LAST);
            gateway.start();
        }
        sleep(Duration::from_secs(3)).await;
        Self { cluster, directory }
    }

    fn gateway(&self) -> Arc<Gateway> {
        self.cluster.gateways.running(0).unwrap()
    }

    fn catalog(&self) -> Catalog {
        self.gateway().catalog().clone()
    }

    fn desk(&self) -> Desk {
        Desk::new(&self.cluster, 0)
    }

    async fn sign_in(&self, name: &str) -> Result<Credentials, String> {
        self.desk().sign_in(name, name).await
    }

    async fn access(&self, with: &Credentials) -> Access {
        self.desk().access(with, false).await.unwrap()
    }

    async fn check(&self) {
        let gateway = self.gateway();
        assert_eq!(gateway.identities().people.check().await, Ok(None));
    }

    async fn checked_ms(&self) -> Option<u64> {
        let check = self.catalog().directory_check("root").await.unwrap();
        check.map(|it| it.began_ms)
    }

    /// Returns the differences.
    async fn sync(&self) -> Vec<(SiteDifferenceKind, String)> {
        let gateway = self.gateway();
        gateway.sites().sync().await.unwrap();
        let site = gateway.sites().status().await.unwrap().site.unwrap();
        Vec::from_iter(site.differences.into_iter().map(|it| (it.kind, it.name)))
    }

    /// Repeats `failover --all` while it waits.
    async fn hand_over(&self) {
        for _ in 0..60 {
            let body = RoleChange {
                all: true,
                ..RoleChange::default()
            };
            let handover = self.cluster.admin(0).call(PostHandover { body }).await;
            let handover = handover.unwrap();
            if handover.outcome != HandoverOutcome::Waiting {
                return assert_eq!(handover.why, None);
            }
            sleep(Duration::from_secs(1)).await;
        }
        panic!("the switch does not end");
    }

    async fn change(&self, body: IdentityChange) {
        let account = "root".to_owned();
        let request = PostIdentityChange { account, body };
        self.cluster.admin(0).call(request).await.unwrap();
    }
}

#[test]
fn a_follower_gets_departures_and_writes_nobody() {
    on_pair(async |here, there| {
        let both = [&here, &there];
        let (ann, bob) = (hire(&both, "ann").await, hire(&both, "bob").await);
        assert_eq!(here.sync().await, []);
        let session = there.sign_in("bob").await.unwrap();
        for credentials in [&ann, &bob, &session] {
            assert_eq!(there.access(credentials).await, Allowed);
        }

        // The leader hears of neither change.
        edit(&[&there], "eve", |it| *it = Employee::new("eve", &[STAFF]));
        edit(&[&there], "ann", |it| it.groups.extend([RESTRICTED]));
        for name in ["ann", "eve"] {
            let refusal = there.sign_in(name).await.unwrap_err();
            assert!(refusal.contains("sign in there"), "{refusal}");
        }

        edit(&both, "ann", |it| it.groups.clear());
        edit(&both, "bob", |it| it.is_disabled = true);
        here.check().await;
        assert_eq!(here.sync().await, []);
        assert_eq!(there.access(&ann).await, Denied);
        assert_eq!(there.access(&bob).await, Stopped);
        assert_eq!(there.access(&session).await, Stopped);
    });
}

#[test]
fn a_check_that_follows_changes_no_rights_and_fills_no_log() {
    on_pair(async |here, there| {
        let ann = hire(&[&here, &there], "ann").await;
        here.sync().await;
        let state = async |site: &Site| {
            let catalog = site.catalog();
            let logged = catalog.audit_log().list(None, u64::MAX).entries.len();
            (catalog.rights_digest().await.unwrap(), logged)
        };
        let before = (state(&here).await, state(&there).await);
        sleep(KEYS_LAST + Duration::from_secs(1)).await;
        assert_eq!(there.access(&ann).await, Allowed);
        assert_eq!((state(&here).await, state(&there).await), before);
    });
}

#[test]
fn after_a_switch_only_the_new_leader_suspends_people() {
    on_pair(async |here, there| {
        let (ann, bob) = (
            hire(&[&here, &there], "ann").await,
            hire(&[&here, &there], "bob").await,
        );
        let clients = here.cluster.clients(0);
        create_bucket(&clients, "bucket").await.unwrap();
        here.hand_over().await;

        sleep(Duration::from_secs(2)).await;
        edit(&[&here], "ann", |it| it.is_removed = true);
        edit(&[&there], "bob", |it| it.is_removed = true);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(there.sync().await, []);
        assert_eq!(there.access(&ann).await, Allowed);
        // The follower can only pause her, and only while its own directory disagrees.
        edit(&[&here], "ann", |it| it.is_removed = false);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(there.sync().await, []);
        for site in [&here, &there] {
            assert_eq!(site.access(&ann).await, Allowed);
            assert_eq!(site.access(&bob).await, Stopped);
        }
    });
}

/// The leader's check knows nothing of a person whom only the old leader has, and its suspension of a user who was disabled at the
/// follower does not arrive. If that check counted for them, their keys would work there for ever.
#[test]
fn a_check_gives_no_time_to_people_who_differ_at_the_follower() {
    on_pair(async |here, there| {
        let both = [&here, &there];
        let (ann, bob) = (hire(&both, "ann").await, hire(&both, "bob").await);
        here.sync().await;
        there.gateway().sites().promote().await.unwrap();
        there.sync().await;
        // As if she had signed in at the old leader before that heard of the promotion.
        let (catalog, rights) = (here.catalog(), Default::default());
        let mut person = catalog.people("root").await.unwrap().remove(0).1;
        (person.subject, person.login) = (Some("eve".to_owned()), "eve".to_owned());
        let eve = catalog.create_person("root", &person, None, rights).await;
        let eve = eve.unwrap();
        let name = "bob".to_owned();
        here.change(IdentityChange::DisableUser { name }).await;

        edit(&both, "bob", |it| it.is_removed = true);
        there.sync().await;
        sleep(KEYS_LAST + Duration::from_secs(1)).await;
        let differences = [
            (SiteDifferenceKind::Changed, "identity/root/user/bob"),
            (SiteDifferenceKind::Own, "identity/root/user/eve"),
        ];
        assert_eq!(
            there.sync().await,
            differences.map(|(kind, name)| (kind, name.to_owned()))
        );
        assert_eq!(here.access(&ann).await, Allowed);
        let pause_ms = catalog.keys_pause_ms(&eve, &person).await.unwrap();
        assert!(pause_ms < here.cluster.clients(0).now_ms());
        // A follower enables nobody, but a promotion lifts that rule.
        here.gateway().sites().promote().await.unwrap();
        let name = "bob".to_owned();
        here.change(IdentityChange::EnableUser { name }).await;
        assert_eq!(here.access(&bob).await, Stopped);
    });
}

#[test]
fn a_wrong_filter_hides_no_denial_from_somebody_who_gains_a_right() {
    on_cluster_with(1, small(), async |cluster| {
        let site = Site::start(cluster).await;
        link_groups(&site.catalog()).await.unwrap();
        let (ann, bob) = (hire(&[&site], "ann").await, hire(&[&site], "bob").await);
        edit(&[&site], "ann", |it| it.groups.clear());
        edit(&[&site], "bob", |it| it.is_disabled = true);
        site.check().await;

        let only_staff = DirectoryTrouble::WrongGroupFilter(Some(STAFF));
        site.directory.set_trouble(Some(only_staff));
        for name in ["ann", "bob"] {
            edit(&[&site], name, |it| {
                *it = Employee::new(name, &[STAFF, RESTRICTED]);
            });
        }
        sleep(Duration::from_secs(5)).await;
        for key in [&ann, &bob] {
            assert_eq!(site.access(key).await, Allowed);
            assert_eq!(site.desk().access(key, true).await, Ok(Denied));
        }
    });
}

#[test]
fn a_wrong_filter_hides_no_denial_from_somebody_who_joins_its_group_later() {
    on_cluster_with(1, small(), async |cluster| {
        let site = Site::start(cluster).await;
        link_groups(&site.catalog()).await.unwrap();
        let (ann, bob) = (hire(&[&site], "ann").await, hire(&[&site], "bob").await);
        let eve = hire(&[&site], "eve").await;
        let only_staff = DirectoryTrouble::WrongGroupFilter(Some(STAFF));
        site.directory.set_trouble(Some(only_staff));
        edit(&[&site], "ann", |it| it.groups.extend([RESTRICTED]));
        edit(&[&site], "bob", |it| it.groups.extend([INTERNS]));
        site.check().await;
        for (key, secret) in [(&ann, Denied), (&bob, Denied), (&eve, Allowed)] {
            assert_eq!(site.access(key).await, Allowed);
            assert_eq!(site.desk().access(key, true).await, Ok(secret));
        }
    });
}

#[test]
fn after_a_restore_keys_wait_for_a_check() {
    on_cluster_with(1, small(), async |cluster| {
        let site = Site::start(Arc::clone(&cluster)).await;
        link_groups(&site.catalog()).await.unwrap();
        let (ann, bob) = (hire(&[&site], "ann").await, hire(&[&site], "bob").await);
        let backups = [Backup::snapshot(&cluster, 0).unwrap()];
        let (checked_ms, clock) = (site.checked_ms().await, cluster.clients(0));
        edit(&[&site], "bob", |it| it.is_removed = true);
        site.check().await;

        site.directory.set_trouble(Some(DirectoryTrouble::Down));
        start_from(&cluster, &backups, false).await.unwrap();
        let recoverer = recoverer(&cluster, 0).unwrap();
        recoverer.carry_out(&options()).await.unwrap();
        await_service(&cluster).await.unwrap();
        assert_eq!(site.access(&ann).await, Stopped);
        assert_eq!(site.access(&bob).await, Stopped);
        let age = Duration::from_millis(clock.now_ms() - checked_ms.unwrap());
        assert!(age < KEYS_LAST, "the keys would have paused anyway");

        site.directory.set_trouble(None);
        site.check().await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(site.access(&ann).await, Allowed);
        assert_eq!(site.access(&bob).await, Stopped);
    });
}
