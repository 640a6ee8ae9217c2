//! What a pair keeps through switches, promotions and rollbacks, besides its objects.

use super::*;
use parking_lot::Mutex;
use ringfort_admin_api::failover::{Handover, HandoverOutcome, PostHandover, PostPromotion};
use ringfort_admin_api::identity::{GetIdentities, IdentityChange, PostIdentityChange};
use ringfort_admin_api::kms::{CreateKmsKey, KmsSource, PostKmsKey};
use ringfort_admin_api::target::{AddTarget, PutTarget, TargetDefinition};
use ringfort_admin_api::tier::{AddTier, PutTier, TierSettings};
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use ringfort_notify::WebhookClient;
use ringfort_tests::clients::reach::Reach as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
    <KMSMasterKeyID>payroll</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

fn all() -> RoleChange {
    RoleChange {
        all: true,
        ..RoleChange::default()
    }
}

/// Repeats `failover` while it waits.
async fn try_switch(leader: &Site, body: RoleChange) -> Handover {
    let admin = leader.cluster.admin(0);
    for _ in 0..60 {
        let handover = admin
            .call(PostHandover { body: body.clone() })
            .await
            .unwrap();
        if handover.outcome != HandoverOutcome::Waiting {
            return handover;
        }
        pass_seconds(1).await;
    }
    panic!("the switch does not end");
}

async fn switch(leader: &Site) {
    assert_eq!(try_switch(leader, all()).await.why, None);
}

/// Cuts the line, and promotes the follower.
async fn lose(leader: &Site, follower: &Site) {
    leader.wire.cut();
    follower.wire.cut();
    follower
        .cluster
        .admin(0)
        .call(PostPromotion { body: all() })
        .await
        .unwrap();
}

async fn reunite(old: &Site, new: &Site) {
    old.wire.mend();
    new.wire.mend();
    eventually("a comparison", async || {
        new.gateway().sites().sync().await.is_ok()
    })
    .await;
}

fn in_root(body: IdentityChange) -> PostIdentityChange {
    PostIdentityChange {
        account: "root".to_owned(),
        body,
    }
}

async fn change(site: &Site, body: IdentityChange) {
    site.cluster.admin(0).call(in_root(body)).await.unwrap();
}

fn policy(user: &str, effect: &str) -> IdentityChange {
    IdentityChange::SetUserPolicy {
        user: user.to_owned(),
        name: "all".to_owned(),
        document: format!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"{effect}","Action":"s3:*","Resource":"*"}}]}}"#
        ),
    }
}

async fn replaced(at: &Site) -> Vec<String> {
    let listed = at.pairing().await.differences.into_iter();
    listed
        .filter_map(|it| it.name.strip_prefix(site::REPLACED).map(str::to_owned))
        .collect()
}

async fn create_kms_key(site: &Site) {
    let body = CreateKmsKey {
        name: "payroll".to_owned(),
        source: Some(KmsSource::BuiltIn),
    };
    site.cluster
        .admin(0)
        .call(PostKmsKey { body })
        .await
        .unwrap();
}

async fn names_kms_key(site: &Site, bucket: &str) -> bool {
    let answer = site
        .ask(&format!("GET /{bucket}?encryption"), &[], "")
        .await;
    String::from_utf8_lossy(&answer.body).contains("payroll")
}

/// What a load balancer finds a second from now.
async fn is_writable(site: &Site) -> bool {
    const PROBE: &[u8] = b"GET /health/writable HTTP/1.1\r\nHost: g\r\nConnection: close\r\n\r\n";
    pass_seconds(1).await;
    let (mut stream, mut answer) = (
        site.cluster.gateways.connect(0).await.unwrap(),
        String::new(),
    );
    stream.write_all(PROBE).await.unwrap();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.starts_with("HTTP/1.1 200")
}

#[test]
fn a_change_at_both_sites_loses_no_revocation_silently() {
    on_pair(async |here, there| {
        for name in ["disabled", "narrowed", "untouched"] {
            change(
                &here,
                IdentityChange::CreateUser {
                    name: name.to_owned(),
                },
            )
            .await;
        }
        here.sync().await;
        lose(&here, &there).await;
        let disable = || IdentityChange::DisableUser {
            name: "disabled".to_owned(),
        };
        change(&here, disable()).await;
        change(&here, policy("narrowed", "Deny")).await;
        for name in ["disabled", "narrowed", "untouched"] {
            change(&there, policy(name, "Allow")).await;
        }
        reunite(&here, &there).await;
        there.sync().await;
        let listed = here
            .cluster
            .admin(0)
            .call(GetIdentities {
                account: "root".to_owned(),
            })
            .await;
        assert!(listed.unwrap().users.iter().any(|it| it.is_disabled));
        for site in [&here, &there] {
            let changed = (
                site::SiteDifferenceKind::Changed,
                "identity/root/user/disabled".to_owned(),
            );
            let lost = (changed.0, "replaced/identity/root/user/narrowed".to_owned());
            assert_eq!(site.problems().await, [changed, lost]);
            assert_eq!(replaced(site).await, ["identity/root/user/narrowed"]);
        }

        change(&there, disable()).await;
        there.sync().await;
        there.gateway().sites().overwrite(&[]).await.unwrap();
        let lost = Vec::from_iter(there.problems().await.into_iter().map(|it| it.1));
        let expected =
            ["disabled", "narrowed"].map(|it| format!("replaced/identity/root/user/{it}"));
        assert_eq!(lost, expected);
        let why = try_switch(&there, all()).await.why.unwrap();
        assert!(why.contains("may be a revocation"), "{why}");
        there.gateway().sites().overwrite(&lost).await.unwrap();
        assert!(replaced(&there).await.is_empty());
    });
}

#[test]
fn a_follower_takes_only_revocations_and_warns_of_them() {
    static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    on_pair(async |here, there| {
        let name = || "ann".to_owned();
        let [leader, follower] = [&here, &there]
            .map(|it| it.cluster.admin(0))
            .map(|it| it.warning(|text| WARNINGS.lock().push(text.to_owned())));
        let create = || in_root(IdentityChange::CreateUser { name: name() });
        let refused = follower.call(create()).await.unwrap_err();
        assert!(refused.to_string().contains("http://first.test"));
        leader.call(create()).await.unwrap();
        here.sync().await;
        assert!(WARNINGS.lock().is_empty());

        let disable = in_root(IdentityChange::DisableUser { name: name() });
        follower.call(disable).await.unwrap();
        assert!(WARNINGS.lock()[0].contains("at the leader, http://first.test"));
        let enable = in_root(IdentityChange::EnableUser { name: name() });
        follower.call(enable).await.unwrap_err();
    });
}

#[test]
fn a_rename_at_the_leader_does_not_enable_a_user_at_the_follower() {
    on_pair(async |here, there| {
        let user = ringfort_catalog::IdentityKind::User;
        let name = |it: &str| it.to_owned();
        for it in ["ann", "bob"] {
            change(&here, IdentityChange::CreateUser { name: name(it) }).await;
        }
        here.sync().await;
        change(&there, IdentityChange::DisableUser { name: name("ann") }).await;
        let [leader, follower] = [&here, &there].map(|it| it.gateway().catalog().clone());
        for (old, new) in [("ann", "anna"), ("bob", "bobby"), ("anna", "zoe")] {
            let renamed = leader.rename_identity(("root", user, old), new, None);
            renamed.await.unwrap();
            here.sync().await;
            let found = follower.identity("root", user, new).await.unwrap();
            assert_eq!(found.is_disabled(), old != "bob", "{new}");
            follower.identity("root", user, old).await.unwrap_err();
        }
        let refusal = try_switch(&here, all()).await.why.unwrap();
        assert!(refusal.contains("zoe"), "{refusal}");
    });
}

#[test]
fn a_promoted_site_without_the_key_refuses_uploads() {
    on_pair(async |here, there| {
        create_kms_key(&here).await;
        here.send("PUT /bucket?encryption", ENCRYPTION).await;
        here.sync().await;
        lose(&here, &there).await;
        let refused = there.ask("PUT /bucket/key", &[], "secret").await;
        assert_eq!(refused.code(), "KMS.NotFoundException");
        create_kms_key(&there).await;
        there.send("PUT /bucket/key", "secret").await;
    });
}

#[test]
fn a_refused_setting_stops_a_switch() {
    on_pair(async |here, there| {
        create_kms_key(&here).await;
        here.send("PUT /bucket?encryption", ENCRYPTION).await;
        let one = RoleChange {
            bucket: Some("bucket".to_owned()),
            ..RoleChange::default()
        };
        for request in [all(), one] {
            assert!(
                try_switch(&here, request)
                    .await
                    .why
                    .unwrap()
                    .contains("payroll")
            );
        }
        create_kms_key(&there).await;
        switch(&here).await;
        assert!(names_kms_key(&there, "bucket").await);
    });
}

#[test]
fn a_refused_setting_outlasts_a_promotion() {
    async fn define_target(site: &Site, name: &str) {
        let definition = TargetDefinition {
            url: "http://hook.test/".to_owned(),
            ..TargetDefinition::default()
        };
        let body = AddTarget {
            definition,
            ..AddTarget::default()
        };
        let (name, admin) = (name.to_owned(), site.cluster.admin(0));
        admin.call(PutTarget { name, body }).await.unwrap();
    }
    async fn notify(site: &Site, bucket: &str, target: &str) {
        let rules = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::{target}</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
        );
        site.send(&format!("PUT /{bucket}?notification"), &rules)
            .await;
    }
    async fn names_hook(site: &Site, bucket: &str) -> bool {
        let answer = site
            .ask(&format!("GET /{bucket}?notification"), &[], "")
            .await;
        String::from_utf8_lossy(&answer.body).contains("hook")
    }

    on_pair(async |here, there| {
        for site in [&here, &there] {
            for gateway in &site.cluster.gateways.0 {
                let receiver = Arc::<Receiver>::default();
                gateway.lock().config.webhook_client = WebhookClient(Some(receiver));
            }
            site.restart_gateways().await;
            define_target(site, "other").await;
        }
        define_target(&here, "hook").await;
        here.send("PUT /changed", "").await;
        for bucket in ["bucket", "changed"] {
            notify(&here, bucket, "hook").await;
        }
        here.sync().await;
        lose(&here, &there).await;
        there.send("PUT /bucket?tagging", TAGS).await;
        notify(&there, "changed", "other").await;
        reunite(&here, &there).await;
        assert_eq!(
            here.setting("tagging").await,
            there.setting("tagging").await
        );
        assert!(names_hook(&here, "bucket").await && !names_hook(&here, "changed").await);
        let lacking = (
            site::SiteDifferenceKind::Refused,
            "leader/settings/bucket".to_owned(),
        );
        assert_eq!(there.problems().await, [lacking]);

        there.wire.cut();
        define_target(&there, "hook").await;
        there.gateway().sites().sync().await.unwrap_err();
        eventually("the retry", async || names_hook(&there, "bucket").await).await;
        reunite(&here, &there).await;
        assert!(!names_hook(&there, "changed").await);
        assert_eq!(there.problems().await, []);
    });
}

#[test]
fn a_tier_that_the_follower_lacks_stops_a_switch() {
    const RULES: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
        <Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    async fn define_tier(site: &Site, store: &Site, bucket: &str) {
        store.send(&format!("PUT /{bucket}"), "").await;
        let remote = remote_at("http://other.test");
        let settings = TierSettings {
            endpoint: remote.endpoint,
            access_key: remote.access_key,
            bucket: bucket.to_owned(),
            ..TierSettings::default()
        };
        let body = AddTier {
            settings,
            secret_key: remote.secret_key,
            ca_pem: None,
            accounts: None,
            replace: false,
        };
        site.cluster
            .admin(0)
            .call(PutTier {
                name: "GLACIER".to_owned(),
                body,
            })
            .await
            .unwrap();
    }
    on_pair(async |here, there| {
        here.send("PUT /bucket?lifecycle", RULES).await;
        here.sync().await;
        assert_eq!(here.problems().await, []);
        define_tier(&here, &there, "cold").await;
        assert!(
            try_switch(&here, all())
                .await
                .why
                .unwrap()
                .contains("no tier GLACIER")
        );
        assert_eq!(there.problems().await.len(), 1);
        define_tier(&there, &here, "colder").await;
        switch(&here).await;
    });
}

/// The name and the key of each event.
#[derive(Default)]
struct Receiver(Mutex<Vec<String>>);

impl HttpClient for Receiver {
    fn send(&self, request: http::Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        let message: serde_json::Value = serde_json::from_slice(request.body()).unwrap_or_default();
        for record in message["Records"].as_array().into_iter().flatten() {
            let parts = [&record["eventName"], &record["s3"]["object"]["key"]];
            self.0
                .lock()
                .push(parts.map(|it| it.as_str().unwrap()).join(" "));
        }
        Box::pin(async { Ok(http::Response::new(Bytes::new())) })
    }
}

#[test]
fn a_follower_announces_neither_replicas_nor_expiries() {
    const RULES: &str = "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::hook</Queue><Event>s3:ObjectCreated:*</Event>\
        <Event>s3:LifecycleExpiration:*</Event></QueueConfiguration></NotificationConfiguration>";
    on_pair(async |here, there| {
        let (first, second) = (Arc::<Receiver>::default(), Arc::<Receiver>::default());
        for (site, receiver) in [(&here, &first), (&there, &second)] {
            for gateway in &site.cluster.gateways.0 {
                gateway.lock().config.webhook_client = WebhookClient(Some(receiver.clone()));
            }
            site.expire("<ID>old</ID><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>").await;
            let definition = TargetDefinition {
                url: "http://hook.test/".to_owned(),
                ..TargetDefinition::default()
            };
            let body = AddTarget {
                definition,
                ..AddTarget::default()
            };
            site.cluster
                .admin(0)
                .call(PutTarget {
                    name: "hook".to_owned(),
                    body,
                })
                .await
                .unwrap();
        }
        here.send("PUT /bucket?notification", RULES).await;
        let mut versions = Vec::new();
        for body in ["old", "new"] {
            versions.push(here.send("PUT /bucket/key", body).await);
            eventually("the copy", async || there.read("key").await == body).await;
        }
        let old = format!("key?versionId={}", versions[0]);
        eventually("the expiry", async || {
            there.read(&old).await == "NoSuchVersion"
        })
        .await;
        eventually("its event", async || first.0.lock().len() >= 3).await;
        switch(&here).await;
        there.send("PUT /bucket/switched", "").await;
        eventually("an event", async || !second.0.lock().is_empty()).await;
        assert_eq!(*second.0.lock(), ["ObjectCreated:Put switched"]);
    });
}

#[test]
fn clients_are_told_to_retry_until_a_minute_after_a_switch() {
    on_pair(async |here, there| {
        let put = async |site: &Site| {
            site.ask("PUT /bucket/key", &[], "x")
                .await
                .status()
                .as_u16()
        };
        assert_eq!((put(&here).await, put(&there).await), (200, 409));
        for (old, new) in [(&here, &there), (&there, &here)] {
            assert!(is_writable(old).await && !is_writable(new).await);
            switch(old).await;
            assert_eq!((put(old).await, put(new).await), (503, 200));
        }
        // The command stops once the buckets have switched.
        eventually("the handover", async || {
            here.replicator().fail_over(&all()).await.unwrap().outcome == HandoverOutcome::Done
        })
        .await;
        assert!(!is_writable(&here).await && is_writable(&there).await);
        pass_seconds(50).await;
        assert_eq!(put(&here).await, 503);
        pass_seconds(10).await;
        assert_eq!(put(&here).await, 409);
    });
}

#[test]
fn a_follower_that_was_rolled_back_gets_nothing_until_it_is_paired_again() {
    on_pair(async |here, there| {
        let key = here.new_key().await;
        here.sync().await;
        let complete_before =
            async || there.replicator().roles().await.unwrap()[0].complete_before_ms;
        eventually("a report", async || complete_before().await.is_some()).await;
        let machines = &there.cluster.machines;
        let images: Vec<_> = machines
            .iter()
            .map(|it| it.lock().image().unwrap())
            .collect();
        here.revoke(&key).await;
        here.wire.once("=ReplicateObject", Fate::Held);
        here.send("PUT /bucket/lost", "lost").await;
        here.catch_up().await;
        here.sync().await;
        here.wire.cut();
        for gateway in &there.cluster.gateways.0 {
            gateway.lock().crash();
        }
        for (machine, image) in machines.iter().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        there.restart_gateways().await;
        pass_seconds(10).await;
        // Only the follower can stop a replica that is already on its way.
        assert_eq!(here.wire.release().await, [409]);
        assert_eq!(there.read("lost").await, "NoSuchKey");

        here.wire.mend();
        here.send("PUT /bucket/new", "secret").await;
        pass_seconds(20).await;
        assert!(there.accepts_key(&key).await);
        assert_eq!(there.read("new").await, "NoSuchKey");
        assert!(there.pairing().await.is_rolled_back);
        assert_eq!(complete_before().await, None);

        there.gateway().sites().remove().await.unwrap();
        pair_up(&here, &there, site::ExistingItems::Remove).await;
        here.catch_up().await;
        assert!(!there.accepts_key(&key).await);
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn both_sites_report_a_leader_that_was_rolled_back() {
    on_pair(async |here, there| {
        let machines = || here.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/lost", "lost").await;
        here.catch_up().await;
        here.sync().await;
        assert!(
            is_writable(&here).await && ringfort_doctor::site::is_confirmed(&there.pairing().await)
        );
        for gateway in &here.cluster.gateways.0 {
            gateway.lock().crash();
        }
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        here.restart_gateways().await;
        pass_seconds(20).await;
        assert!(!is_writable(&here).await && !is_writable(&there).await);
        let findings = ringfort_doctor::site::diagnose(&there.pairing().await);
        assert!(
            findings
                .iter()
                .any(|it| it.is_problem && it.what.contains("rolled back")),
            "{findings:?}"
        );

        let promotion = PostPromotion { body: all() };
        there.cluster.admin(0).call(promotion).await.unwrap();
        assert!(!is_writable(&here).await && is_writable(&there).await);
        here.gateway().sites().remove().await.unwrap();
        pair_up(&there, &here, site::ExistingItems::Remove).await;
        assert_eq!(
            (here.pairing().await.error, there.pairing().await.error),
            (None, None)
        );
    });
}
