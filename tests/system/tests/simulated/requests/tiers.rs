//! Who may name a tier in a lifecycle rule.

use super::client::{as_root, element, request};
use ringfort_catalog::{AllowedAccounts, Role};
use ringfort_objects::tier_store::TierDefinition;

#[test]
fn a_rule_names_only_tiers_that_are_offered_to_its_account() {
    as_root(async |root| {
        let tier = TierDefinition {
            endpoint: "https://store.invalid".to_owned(),
            ..TierDefinition::default()
        };
        let gateway = root.gateway();
        let accounts = AllowedAccounts::Only(vec!["root".to_owned()]);
        let tiers = gateway.catalog().definitions::<TierDefinition>();
        tiers.create("GLACIER", &accounts, &tier).await.unwrap();
        let rule = |bucket: &str, status: &str, class: &str| {
            request(&format!("PUT /{bucket}?lifecycle")).body(&format!(
                "<LifecycleConfiguration><Rule><Filter/><Status>{status}</Status><Transition><Days>9</Days>\
                 <StorageClass>{class}</StorageClass></Transition></Rule></LifecycleConfiguration>"
            ))
        };
        let other = root.with_key("other", Role::Admin).await;
        root.must(request("PUT /mine")).await;
        other.must(request("PUT /theirs")).await;
        root.must(rule("mine", "Enabled", "GLACIER")).await;
        let refused = other.send(rule("theirs", "Enabled", "GLACIER")).await;
        assert_eq!(element(&refused, "Code"), "InvalidStorageClass");
        assert_eq!(other.status(request("GET /theirs?lifecycle")).await, 404);
        other.must(rule("theirs", "Disabled", "GLACIER")).await;
        other.must(rule("theirs", "Enabled", "DEEP_ARCHIVE")).await;
    });
}
