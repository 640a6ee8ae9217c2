//! What operators see after a forced rotation of a master key that is lost.

use super::*;
use ringfort_admin_api::replication::RemoteDefinition;
use ringfort_admin_api::target::TargetDefinition;
use ringfort_catalog::{AllowedAccounts, Definition};
use ringfort_kms::KeyName;
use ringfort_notify::StoredTarget;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_replication::StoredRemote;

const URL: &str = "https://store.example";
const LOST: &str = "GLACIER";
const INTACT: &str = "STANDARD_IA";

/// Lists two definitions, of which the first is sealed under the lost key. Checks the field that says so, and returns the other.
async fn list_beside_a_lost_one<T: Definition>(definition: T, error_field: &str) -> Value {
    let (node, all) = (OneNode::default(), AllowedAccounts::All);
    let (old, new) = (node.catalog_with_keys(&[1]), node.catalog_with_keys(&[2]));
    old.definitions()
        .create(LOST, &all, &definition)
        .await
        .unwrap();
    new.kms()
        .rotate(&KeyName::master(), None, true)
        .await
        .unwrap();
    new.definitions()
        .create(INTACT, &all, &definition)
        .await
        .unwrap();

    let (process, plural) = (Process::with(new, TOKEN), format!("{}s", T::KIND));
    let (route, bearer) = (format!("GET {plural}"), format!("Bearer {TOKEN}"));
    let reply = process
        .send(&route, &[("authorization", &bearer)], &Value::Null)
        .await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let (lost, intact) = (&reply.body[&plural][0], &reply.body[&plural][1]);
    assert_eq!(lost["name"], LOST);
    let why = lost[error_field].as_str().unwrap();
    let remedy = format!("`ringfort {} create {LOST}` with --replace", T::KIND);
    assert!(
        why.contains("put its line back") && why.contains(&remedy),
        "{why}"
    );
    assert_eq!(intact["name"], INTACT);
    assert_eq!(intact[error_field], Value::Null);
    intact.clone()
}

#[tokio::test(start_paused = true)]
async fn a_lost_tier_is_listed_with_the_others() {
    let tier = TierDefinition {
        endpoint: URL.to_owned(),
        ..TierDefinition::default()
    };
    let intact = list_beside_a_lost_one(tier, "definition_error").await;
    assert_eq!(intact["settings"]["endpoint"], URL);
}

#[tokio::test(start_paused = true)]
async fn a_lost_remote_is_listed_with_the_others() {
    let remote = StoredRemote(RemoteDefinition {
        endpoint: URL.to_owned(),
        ..RemoteDefinition::default()
    });
    let intact = list_beside_a_lost_one(remote, "definition_error").await;
    assert_eq!(intact["endpoint"], URL);
}

#[tokio::test(start_paused = true)]
async fn a_lost_target_is_listed_with_the_others() {
    let target = StoredTarget(TargetDefinition {
        url: URL.to_owned(),
        ..TargetDefinition::default()
    });
    let intact = list_beside_a_lost_one(target, "last_error").await;
    assert_eq!(intact["kind"], "webhook");
}
