//! Versions that have left their bucket, and that only its snapshots show.

use super::*;
use ringfort_catalog::{BucketRole, RoleState, SnapshotSchedule, Term};
use ringfort_coordinator::AfterVersion;
use ringfort_objects::Objects;
use ringfort_objects::walk::VersionWalk;
use ringfort_s3::condition::WriteCondition;
use ringfort_tests::random::Random;
use ringfort_tests::whole::extraction::{self, all_keys, copy_disks};
use std::collections::{BTreeMap, BTreeSet};

/// Deletes a version of `bucket` as replication does. The error is the reason for a refusal.
pub(crate) async fn erase(objects: &Objects, name: &str, id: &str) -> Result<(), String> {
    let bucket = objects.catalog().require_bucket("bucket").await.unwrap();
    let (key, id) = (key(name), VersionId::parse(id).unwrap());
    let object = objects.object(&System, &bucket, &key);
    let erased = object.erase(&id, &WriteCondition::None).await;
    erased.map(drop).map_err(|error| error.describe())
}

impl Store {
    pub(super) async fn erase(&self, key: &str, id: &str) {
        erase(self.gateway.objects(), key, id).await.unwrap();
    }

    /// The body, or nothing.
    pub(super) async fn current(&self, key: &str) -> String {
        self.read(&*self.bucket().await, key)
            .await
            .unwrap_or_default()
    }

    /// The keys of all versions, with a star if hidden, listed one at a time.
    async fn stored(&self) -> String {
        let bucket = self.bucket().await.reference.with_hidden();
        let walk = VersionWalk::new(self.gateway.coordinator(), bucket, 1);
        let (mut after, mut found) = (Some(AfterVersion::Key(After::Start)), Vec::new());
        while let Some(from) = after {
            let (listed, next) = walk.versions(from).await.unwrap();
            for it in listed {
                found.push(format!(
                    "{}{}",
                    it.key,
                    if it.stamp.is_hidden { "*" } else { "" }
                ));
            }
            after = next.map(|(key, id)| AfterVersion::Version(key, id));
        }
        found.join(" ")
    }

    async fn stored_later(&self) -> String {
        sleep(Duration::from_secs(4)).await;
        self.stored().await
    }

    /// The objects that count for quotas.
    async fn usage(&self) -> u64 {
        let buckets = [self.bucket().await.reference];
        self.gateway
            .coordinator()
            .usage(&buckets)
            .await
            .remove(0)
            .unwrap()
            .objects
    }

    fn chunks(&self) -> u64 {
        let machine = self.cluster.machines[0].lock();
        machine.running.as_ref().unwrap().node.engines()[0]
            .stats()
            .chunks
    }
}

#[test]
fn only_earlier_snapshots_show_a_hidden_version_and_it_goes_with_them() {
    on_store(async |store| {
        let (unshown, good) = (
            store.put("k", "unshown").await,
            store.put("k", "good").await,
        );
        let bad = store.put("k", "bad").await;
        store.put("undeleted", "1").await;
        let marker = store.put("undeleted", "").await;
        let first = store.take("first").await;
        for (key, id) in [("k", bad.as_str()), ("undeleted", &marker), ("old", "null")] {
            store.remove(key, id).await.unwrap_err();
            store.erase(key, id).await;
            store.erase(key, id).await;
        }
        let second = store.take("second").await;
        assert_eq!(
            store.stored_later().await,
            "k* k k old* undeleted* undeleted"
        );
        assert_eq!((store.count_versions().await, store.usage().await), (3, 5));
        assert_eq!(store.current("k").await, "good");
        assert_eq!(store.shown(&first).await, "k=bad old=null");

        // It stays hidden below a newer version, and is not promoted after that.
        let newer = store.put("k", "newer").await;
        let read = store
            .send(Method::GET, "k", &[("versionId", &bad)], "")
            .await;
        assert_eq!(
            (read.status(), store.count_versions().await),
            (StatusCode::NOT_FOUND, 4)
        );
        for id in [&newer, &good, &unshown] {
            store.erase("k", id).await;
        }
        assert_eq!(store.stored().await, "k* k* old* undeleted* undeleted");
        assert_eq!(store.shown(&first).await, "k=bad old=null");
        assert_eq!(store.shown(&second).await, "k=good undeleted=1");

        store.delete(&first).await;
        assert_eq!(store.stored_later().await, "k* undeleted");
        assert_eq!(store.shown(&second).await, "k=good undeleted=1");
        assert_eq!(store.usage().await, 2);
    });
}

#[test]
fn snapshots_and_the_bucket_match_a_model_through_random_erasures() {
    on_store(async |store| {
        let (mut random, mut snapshots) = (Random::new(7), Vec::new());
        let null = ("null".to_owned(), "null".to_owned());
        let mut keys = BTreeMap::from([("k", Vec::new()), ("old", vec![null])]);
        for step in 0..120 {
            let name = random.pick(&["k", "old"]);
            let versions = keys.get_mut(name).unwrap();
            match random.below(10) {
                kind @ 0..=3 => {
                    let body = if kind == 0 {
                        String::new()
                    } else {
                        step.to_string()
                    };
                    versions.push((store.put(name, &body).await, body));
                }
                4..=7 if !versions.is_empty() => {
                    let (id, _) = versions.remove(random.index(versions.len()));
                    store.erase(name, &id).await;
                }
                _ => {
                    let newest = keys
                        .iter()
                        .filter_map(|(key, it)| Some((key, &it.last()?.1)));
                    let shown = newest
                        .filter(|it| !it.1.is_empty())
                        .map(|(key, body)| format!("{key}={body}"));
                    let shown = Vec::from_iter(shown).join(" ");
                    snapshots.push((store.take(&step.to_string()).await, shown));
                    for (snapshot, shown) in &snapshots {
                        assert_eq!(store.shown(snapshot).await, *shown, "step {step}");
                    }
                    if snapshots.len() > 3 {
                        store.delete(&snapshots.remove(random.index(4)).0).await;
                    }
                }
            }
            let newest = keys[name].last().map_or("", |it| it.1.as_str());
            assert_eq!(store.current(name).await, newest, "step {step}");
        }
        for (snapshot, _) in &snapshots {
            store.delete(snapshot).await;
        }
        assert!(!store.stored_later().await.contains('*'));
        let objects = keys
            .values()
            .flatten()
            .filter(|it| !it.1.is_empty())
            .count();
        assert_eq!(
            (store.count_versions().await, store.usage().await),
            (objects, objects as u64)
        );
    });
}

#[test]
fn collection_and_extraction_count_hidden_bodies_until_no_recovery_holds_them() {
    let mut settings = Settings::calm();
    settings.limits.garbage.orphan_age = Duration::from_secs(5);
    let passes = settings.limits.garbage.every * 4 + Duration::from_secs(12);
    on_store_with(settings, async move |store| {
        let (catalog, body) = (store.gateway.catalog(), "x".repeat(9_000));
        let id = store.put("k", &body).await;
        let (snapshot, chunks) = (store.take("first").await, store.chunks());
        catalog.raise_generations(false).await.unwrap();
        store.erase("k", &id).await;
        sleep(passes).await;
        assert_eq!(store.shown(&snapshot).await, format!("k={body} old=null"));

        // A disk without the key's rows asks this.
        let (view, k) = (store.bucket().await.at_snapshot(&snapshot), key("k"));
        let object = store.gateway.objects().object(&System, &view, &k);
        let (state, owner) = (
            object.state().await.unwrap(),
            object.find(None, false).await.unwrap().head.owner,
        );
        let owners = [owner].into();
        let named =
            (store.gateway.coordinator()).named_by(view.reference, &k, Some(&state), &owners);
        assert_ne!(
            named.await.unwrap()[&owner],
            ringfort_coordinator::Owned::Nothing
        );

        let (cluster, disks) = (&store.cluster, copy_disks(&store.cluster));
        let extracted = extraction::run(cluster, &disks, all_keys(cluster))
            .await
            .unwrap();
        let (found, bytes) = extracted.objects.iter().find(|it| it.0.key == "k").unwrap();
        assert_eq!(found.version_id, Some(format!("hidden-{id}")));
        assert!(!found.is_latest && bytes.as_deref() == Some(body.as_bytes()));

        store.delete(&snapshot).await;
        let bucket = store.bucket().await;
        let object = store.gateway.objects().object(&System, &bucket, &k);
        assert!(object.free_hidden().await.unwrap().is_empty());
        assert_eq!(
            (store.stored_later().await.as_str(), store.chunks()),
            ("k* old", chunks)
        );
        catalog.release_recovery_hold(&bucket).await.unwrap();
        sleep(Duration::from_secs(12)).await;
        assert_eq!((store.stored().await.as_str(), store.chunks()), ("old", 0));
    });
}

#[test]
fn a_copy_that_is_sent_again_takes_the_id_of_the_hidden_one() {
    on_store(async |store| {
        let (objects, k) = (store.gateway.objects(), key("k"));
        (store.gateway.catalog())
            .admit_replicas(&*store.bucket().await)
            .await
            .unwrap();
        let receive = async || {
            let bucket = store.bucket().await;
            let object = objects.object(&System, &bucket, &k);
            let version = ForeignVersion {
                id: VersionId::parse("copy").unwrap(),
                modified_ms: 1,
                after: object
                    .state()
                    .await
                    .unwrap()
                    .versions()
                    .newest
                    .map(|it| it.id),
                merge: None,
            };
            object.receive_marker(&version).await.unwrap()
        };
        let (first, snapshot) = (receive().await, store.take("first").await);
        store.put("k", "1").await;
        store.erase("k", "copy").await;
        assert_eq!(BTreeSet::from([first, receive().await]).len(), 2);
        store.put("k", "2").await;
        store.delete(&snapshot).await;
        assert_eq!(store.stored_later().await, "k k k old");
        store.put("k", "3").await;
        store.remove("k", "copy").await.unwrap();
        assert_eq!(store.stored().await, "k k k old");
    });
}

#[test]
fn rules_remove_a_held_marker_only_if_it_covers_nothing() {
    const RULES: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration>\
        <ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>";
    on_store(async |store| {
        let first = store.take("first").await;
        for key in ["alone", "old"] {
            store.put(key, "").await;
        }
        let second = store.take("second").await;
        store.erase("old", "null").await;
        store
            .send(Method::PUT, "", &[("lifecycle", "")], RULES)
            .await;
        assert_eq!(store.stored_later().await, "old old*");
        assert_eq!(
            [store.shown(&first).await, store.shown(&second).await],
            ["old=null", ""]
        );
    });
}

#[test]
fn after_a_switch_the_sites_snapshots_refuse_no_delete_and_then_go() {
    on_store(async |store| {
        let catalog = store.gateway.catalog();
        let become_a = async |state| {
            let bucket = store.bucket().await;
            let role = BucketRole {
                state,
                term: Term::default(),
                peer: Some(ringfort_replication::site_destination(&bucket)),
                since_ms: store.gateway.coordinator().environment().now_ms(),
            };
            catalog
                .change_bucket_role(&bucket, |_| Some(role.clone()))
                .await
                .unwrap();
        };
        let count_after = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            store.bucket().await.snapshots.list.len()
        };
        store.take("own").await;
        let id = store.put("k", "1").await;
        become_a(RoleState::Secondary).await;
        let schedule = SnapshotSchedule {
            every_seconds: 30,
            keep: 1,
        };
        catalog.set_site_schedule(Some(schedule)).await.unwrap();
        assert_eq!(count_after(20).await, 2);

        become_a(RoleState::Primary).await;
        store.remove("k", &id).await.unwrap();
        assert!(
            store
                .remove("old", "null")
                .await
                .unwrap_err()
                .contains("own")
        );
        assert_eq!(count_after(20).await, 2);
        let bucket = store.bucket().await;
        let refusal = catalog
            .delete_bucket(&bucket)
            .await
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("`site-` snapshots"), "{refusal}");
        assert_eq!(store.shown(&bucket.snapshots.list[1]).await, "k=1 old=null");
        assert_eq!(
            (count_after(25).await, store.stored().await.as_str()),
            (1, "old")
        );
    });
}
