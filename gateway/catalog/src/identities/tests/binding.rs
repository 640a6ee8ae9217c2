//! Policies mean the identities that had their names when they were set.

use super::super::tests::{make, user};
use super::super::*;
use crate::identities::bindings::BINDINGS;
use crate::testing::OneNode;
use crate::{Catalog, NewKey, Role};
use ringfort_policy::{Caller, Context, Policy, Request, Verdict, Who};
use serde_json::json;

const ANN: &str = "arn:aws:iam::root:user/ann";

fn trust(effect: &str, principal: &str) -> String {
    json!({"Statement": {"Effect": effect, "Principal": {"AWS": principal}, "Action": "*"}})
        .to_string()
}

async fn create_role(catalog: &Catalog) -> Identity {
    let new = NewIdentity {
        name: "r".to_owned(),
        ..NewIdentity::default()
    };
    let terms = RoleTerms {
        trust: trust("Allow", ANN),
        session_max_s: 3_600,
        description: String::new(),
    };
    catalog
        .create_role("root", new, terms, Vec::new(), None)
        .await
        .unwrap()
}

async fn is_trusted(catalog: &Catalog, name: &str) -> bool {
    let user = catalog
        .identity("root", IdentityKind::User, name)
        .await
        .unwrap();
    let role = catalog
        .identity("root", IdentityKind::Role, "r")
        .await
        .unwrap();
    let caller = Caller {
        account: "root",
        who: Who::User(name),
        id: Some(&user.id),
    };
    let request = Request {
        caller: Some(caller),
        action: "sts:AssumeRole",
        resource: "*",
        context: &Context::default(),
    };
    role.trust().unwrap().judge(&request) != Verdict::Silent
}

#[tokio::test(start_paused = true)]
async fn the_next_user_of_a_name_is_trusted_only_once_the_policy_is_set_again() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("ann")).await;
    let role = create_role(&catalog).await;
    catalog
        .purge_identity("root", IdentityKind::User, "ann")
        .await
        .unwrap();
    catalog
        .set_trust(&role, &trust("Allow", ANN), None)
        .await
        .unwrap();
    make(&catalog, user("ann")).await;
    assert!(!is_trusted(&catalog, "ann").await);
    catalog
        .set_trust(&role, &trust("Allow", ANN), None)
        .await
        .unwrap();
    assert!(is_trusted(&catalog, "ann").await);
    assert!(
        bindings::read(&role.extensions, "a document that an older release set")
            .unwrap()
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn a_policy_of_an_older_release_follows_a_rename() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("ann")).await;
    create_role(&catalog).await;
    let unbind = |role: &mut Identity| {
        role.extensions.set(BINDINGS, None);
        Ok(())
    };
    catalog
        .change_identity(("root", IdentityKind::Role, "r"), unbind)
        .await
        .unwrap();
    catalog
        .rename_identity(user("ANN"), "anna", None)
        .await
        .unwrap();
    make(&catalog, user("ann")).await;
    assert!(is_trusted(&catalog, "anna").await && !is_trusted(&catalog, "ann").await);
}

#[tokio::test(start_paused = true)]
async fn the_principals_of_a_new_policy_must_exist() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("ann")).await;
    let key = NewKey {
        name: "app".to_owned(),
        owner: Some("guests".to_owned()),
        ..NewKey::drawn(Role::ReadOnly)
    };
    catalog.create_key(key).await.unwrap();
    for (effect, principal, is_accepted) in [
        ("Deny", "arn:aws:iam::root:user/ANN", true),
        ("Deny", "arn:aws:iam::guests:user/app", true),
        ("Deny", &ringfort_policy::account_id("guests"), true),
        ("Allow", "111122223333", true),
        ("Deny", "ann", false),
        ("Deny", "arn:aws:iam::root:user/app", false),
        ("Allow", "arn:aws:iam::root:user/an", false),
        ("Deny", "arn:aws:sts::root:assumed-role/ann/monday", false),
    ] {
        let policy = Policy::parse_trust(&trust(effect, principal)).unwrap();
        assert_eq!(
            catalog.admit_policy(policy, None).await.is_ok(),
            is_accepted,
            "{effect} {principal}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pair_notices_a_new_trust_policy() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("ann")).await;
    let role = create_role(&catalog).await;
    let before = catalog.rights_digest().await.unwrap();
    let denial = trust("Deny", ANN);
    catalog.set_trust(&role, &denial, None).await.unwrap();
    assert_ne!(catalog.rights_digest().await.unwrap(), before);
}
