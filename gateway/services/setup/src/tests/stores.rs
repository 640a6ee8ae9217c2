//! Applying and exporting.

use super::{EVERYTHING, apply, key, parse, pruning, store, try_apply};
use crate::item::fields;
use crate::{BucketSetting, PlanOptions, Store, file};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{IdentityKind, KeyTerms};
use ringfort_s3::settings::Setting;
use std::collections::BTreeSet;

async fn export(store: &Store) -> String {
    file::write(&store.read().await.unwrap().setup, Some(&key()))
}

/// A feed needs requests that the node in memory does not answer; the real clients' tests cover it.
fn everything() -> String {
    let (head, tail) = EVERYTHING.split_once("    feed:").unwrap();
    format!(
        "{head}    lifecycle:{}",
        tail.split_once("    lifecycle:").unwrap().1
    )
}

#[test]
fn the_example_has_every_setting_of_a_bucket() {
    let given = fields(&parse(EVERYTHING).setup.accounts["root"].buckets["photos"]);
    let missing = BucketSetting::ALL.iter().map(|it| it.name());
    let missing = Vec::from_iter(missing.filter(|it| !given.contains_key(*it)));
    assert_eq!(missing, ["versioning", "replication"]);
    // S3's table has no row that a set-up lacks.
    let names = BucketSetting::ALL
        .iter()
        .map(|it| it.name().replace('_', ""));
    let names: BTreeSet<String> = names.collect();
    for setting in Setting::ALL {
        assert!(
            names.contains(&setting.spec().sub_resource.to_ascii_lowercase()),
            "{setting:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_makes_an_equal_store_and_no_second_run_changes_anything() {
    let (first, second) = (store(&OneNode::default()), store(&OneNode::default()));
    apply(&first, &everything(), PlanOptions::default()).await;
    let exported = export(&first).await;
    apply(&second, &exported, PlanOptions::default()).await;
    assert_eq!(export(&second).await, exported);
    let without_secrets = file::write(&first.read().await.unwrap().setup, None);
    for text in [everything(), exported, without_secrets] {
        for options in [PlanOptions::default(), pruning()] {
            assert_eq!(apply(&first, &text, options).await, [""; 0], "{text}");
        }
    }
    let user = first.catalog.access_key("0123").await.unwrap().unwrap();
    assert_eq!(user.secret, "00001234");
    assert_eq!(user.principal.as_ref().unwrap().policies.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_default_compression_reaches_only_new_buckets_unless_the_file_prunes() {
    let (first, second) = (store(&OneNode::default()), store(&OneNode::default()));
    let compressed = async |store: &Store| {
        let buckets = store.catalog.list_buckets().await.unwrap();
        let on = buckets.iter().filter(|it| it.compresses(false));
        Vec::from_iter(on.map(|it| it.name.as_str())).join(" ")
    };
    apply(&first, "buckets: {old: {}}", PlanOptions::default()).await;
    let text = "default_compression: on\nbuckets: {old: {}, new: {}, raw: {compression: false}}";
    apply(&first, text, PlanOptions::default()).await;
    assert_eq!(compressed(&first).await, "new");
    assert_eq!(apply(&first, text, PlanOptions::default()).await, [""; 0]);

    let exported = export(&first).await;
    apply(&second, &exported, PlanOptions::default()).await;
    assert_eq!(export(&second).await, exported);
    assert_eq!(compressed(&second).await, "new");

    assert_eq!(
        apply(&first, text, pruning()).await,
        ["update bucket old: compression"]
    );
    let off = "default_compression: off\nbuckets: {later: {}}";
    apply(&first, off, PlanOptions::default()).await;
    assert_eq!(apply(&first, off, PlanOptions::default()).await, [""; 0]);
    assert_eq!(first.catalog.default_compression().await, Ok(None));
    assert_eq!(compressed(&first).await, "new old");
    for wrong in [
        "default_compression: gzip",
        "buckets: {old: {compression: gzip}}",
    ] {
        assert_eq!(crate::check(&parse(wrong).setup).len(), 1, "{wrong}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_fails_half_way_is_finished_by_the_next() {
    let whole = store(&OneNode::default());
    apply(&whole, &everything(), PlanOptions::default()).await;
    for register in [
        "identity/root/policy/read",
        "identity/root/user/no",
        "identity/root/role/second",
        "key/0123",
    ] {
        let node = OneNode::default();
        let store = store(&node);
        node.hold(Some(register));
        let (_, failures) = try_apply(&store, &everything(), PlanOptions::default()).await;
        assert!(!failures.is_empty(), "{register}");
        node.hold(None);
        apply(&store, &everything(), PlanOptions::default()).await;
        assert_eq!(export(&store).await, export(&whole).await, "{register}");
    }
}

#[tokio::test(start_paused = true)]
async fn prune_ends_access_at_once() {
    let store = store(&OneNode::default());
    apply(&store, &everything(), PlanOptions::default()).await;
    assert!(store.catalog.access_key("0123").await.unwrap().is_some());
    apply(
        &store,
        "buckets: {photos: , plain: }\naccounts: {acme: {buckets: {site: }}}",
        pruning(),
    )
    .await;
    assert!(store.catalog.access_key("0123").await.unwrap().is_none());
    let left = store.read().await.unwrap().setup;
    let root = &left.accounts["root"];
    assert!(left.targets.is_empty() && root.users.is_empty() && root.policies.is_empty());
    assert_eq!(Vec::from_iter(root.keys.keys()), ["root-key"]);
    let kept = fields(&root.buckets["photos"])
        .into_iter()
        .map(|(name, _)| name);
    assert_eq!(
        Vec::from_iter(kept),
        ["object_lock", "ownership", "shards", "versioning"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_policy_follows_a_user_that_the_file_creates_again() {
    let store = store(&OneNode::default());
    apply(&store, &everything(), PlanOptions::default()).await;
    let purged = store
        .catalog
        .purge_identity("root", IdentityKind::User, "no");
    purged.await.unwrap();
    let changes = apply(&store, &everything(), PlanOptions::default()).await;
    assert!(
        changes.contains(&"update bucket photos: policy".to_owned()),
        "{changes:?}"
    );
    assert_eq!(store.read().await.unwrap().warnings, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn ten_times_the_users_and_buckets_take_ten_times_the_requests() {
    let cost = async |count: usize| {
        let mut text = "accounts:\n".to_owned();
        for n in 0..count {
            let statement = format!(
                "{{Effect: Allow, Action: 's3:*', Resource: 'arn:aws:s3:::b-{n}/*', Principal: {{AWS: 'arn:aws:iam::a{n}:root'}}}}"
            );
            text += &format!(
                "  a{n}:\n    users: {{u: {{keys: {{key-{n}: {{secret: 12345678}}}}}}}}\n    buckets: {{b-{n}: {{policy: {{Statement: {statement}}}}}}}\n"
            );
        }
        let node = OneNode::default();
        apply(&store(&node), &text, PlanOptions::default()).await;
        ["Read", "List", "Prepare", "Accept"]
            .map(|it| node.count(it))
            .iter()
            .sum::<usize>()
    };
    let (few, many) = (cost(10).await, cost(100).await);
    assert!(many <= 10 * few, "{few} {many}");
}

#[tokio::test(start_paused = true)]
async fn a_key_gets_a_listed_bucket_in_the_run_that_creates_it() {
    let store = store(&OneNode::default());
    let key = "keys: {reader: {role: read-only, secret: 12345678, buckets: [later]}}";
    apply(&store, key, PlanOptions::default()).await;
    let both = format!("{key}\naccounts: {{acme: {{users: {{ann: }}, buckets: {{later: }}}}}}");
    apply(&store, &both, PlanOptions::default()).await;
    assert_eq!(apply(&store, &both, PlanOptions::default()).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_key_with_another_policy_forgets_the_one_that_mc_wrote() {
    let store = store(&OneNode::default());
    let file = "keys: {svc: {role: admin, secret: 12345678, policy: {file: read.json}}}";
    apply(&store, file, PlanOptions::default()).await;
    let key = store.catalog.stored_key("svc").await.unwrap().unwrap();
    let note = |terms: &mut KeyTerms| {
        terms.notes.get_or_insert_default().source = Some("{}".to_owned());
    };
    store
        .catalog
        .edit_key(&key, None, None, &note)
        .await
        .unwrap();
    apply(&store, "keys: {svc: {policy: {}}}", PlanOptions::default()).await;
    let key = store.catalog.stored_key("svc").await.unwrap().unwrap();
    assert_eq!(key.terms.notes.and_then(|it| it.source), None);
}

#[tokio::test(start_paused = true)]
async fn an_export_omits_no_lost_record() {
    for register in ["identity/root/group/readers", "bucket/photos", "key/0123"] {
        let node = OneNode::default();
        apply(&store(&node), &everything(), PlanOptions::default()).await;
        node.lose(register);
        assert!(store(&node).read().await.is_err(), "{register}");
    }
}

/// An earlier run may have revoked a right, and failed before the gateways knew.
#[tokio::test(start_paused = true)]
async fn a_clients_run_outlasts_the_cached_rights_even_without_changes() {
    let store = store(&OneNode::default());
    let setup = store.read().await.unwrap().setup;
    let plan = store.plan(&setup, PlanOptions::default()).await.unwrap();
    let author = crate::Author {
        name: "test",
        user: "",
        address: Some([127, 0, 0, 1].into()),
    };
    let began = tokio::time::Instant::now();
    assert_eq!(store.apply(&plan, &author).await, []);
    assert!(began.elapsed().as_secs() >= 1);
}
