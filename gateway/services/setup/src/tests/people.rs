//! Linked groups, and the people whom no file declares.

use super::plans::plan_for;
use super::{apply, parse, pruning, store, try_apply};
use crate::{PlanOptions, Store, file};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{
    IdentityKind, IdentityRights, KeyTerms, NewIdentity, NewKey, Person, Provider, Role,
};

const DENIAL: &str = "{Statement: {Effect: Deny, Action: 's3:*', Resource: '*'}}";

/// A store with the person `ann`, who has the key `ann-key`, the group `own`, and the policy `claimed` by a claim.
async fn with_ann() -> Store {
    let store = store(&OneNode::default());
    let file = format!("groups: {{own: , other: }}\npolicies: {{claimed: {{document: {DENIAL}}}}}");
    apply(&store, &file, PlanOptions::default()).await;
    let catalog = &store.catalog;
    let mut ann = Person::unconfirmed(Provider::Ldap, Some("1".to_owned()), "ann".to_owned());
    ann.policies.push("claimed".to_owned());
    let created = catalog.create_person("root", &ann, None, IdentityRights::default());
    created.await.unwrap();
    catalog
        .set_membership("root", "ann", "own", true)
        .await
        .unwrap();
    let key = NewKey {
        id: Some("ann-key".to_owned()),
        ..NewKey::drawn(Role::ByPolicy)
    };
    let created = catalog.create_user_key("root", "ann", key, KeyTerms::default());
    created.await.unwrap();
    store
}

#[tokio::test(start_paused = true)]
async fn people_are_not_exported_reported_or_pruned() {
    let store = with_ann().await;
    assert!(!file::write(&store.read().await.unwrap().setup, None).contains("ann"));
    let (report, _) = try_apply(&store, "{}", PlanOptions::default()).await;
    assert!(!format!("{:?}", report.undeclared).contains("ann"));
    assert_eq!(
        apply(&store, "{}", pruning()).await,
        ["remove group other:"]
    );
    assert!(store.catalog.stored_key("ann-key").await.unwrap().is_some());

    let policy = "{Statement: {Effect: Deny, Action: 's3:GetObject', Resource: 'arn:aws:s3:::one/*', Principal: {AWS: 'arn:aws:iam::root:user/ann'}}}";
    apply(
        &store,
        &format!("buckets: {{one: {{policy: {policy}}}}}"),
        pruning(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_file_never_adopts_a_person_or_their_key() {
    let store = with_ann().await;
    for (text, why) in [
        ("users: {Ann: }", "a person from a provider"),
        (
            "users: {bob: {keys: {ann-key: {secret: 12345678}}}}",
            "a person from a provider",
        ),
        (
            "keys: {key: {name: ann, role: admin, secret: 12345678}}",
            "policies would take",
        ),
    ] {
        for options in [PlanOptions::default(), pruning()] {
            let mistakes = store
                .plan(&parse(text).setup, options)
                .await
                .unwrap()
                .mistakes;
            assert!(
                mistakes.iter().any(|it| it.message.contains(why)),
                "{text}: {mistakes:?}"
            );
        }
    }
    // The person may sign in between the plan and its changes.
    let new = NewIdentity {
        name: "ann".to_owned(),
        ..NewIdentity::default()
    };
    let rights = IdentityRights::default();
    let declared =
        store
            .catalog
            .declare_identity("root", IdentityKind::User, new, rights, Vec::new(), None);
    assert!(declared.await.unwrap_err().to_string().contains("person"));
}

#[tokio::test(start_paused = true)]
async fn links_widen_rights_only_after_the_denials_are_stored() {
    let file = |allowed: &str, denied: &str| {
        format!(
            "groups: {{a: {{policies: 'arn:aws:iam::aws:policy/AmazonS3FullAccess', links: [{allowed}]}}, z: {{inline_policies: {{no: {DENIAL}}}, links: [{denied}]}}}}"
        )
    };
    let (linked, unlinked) = (file("'oidc:all'", "'oidc:interns'"), file("", ""));
    for (from, to, failing, waiting, links) in [
        (&*unlinked, &*linked, "z", "a", 0),
        (&linked, &unlinked, "a", "z", 1),
        (&linked, "{}", "a", "z", 1),
    ] {
        let node = OneNode::default();
        let store = store(&node);
        apply(&store, from, pruning()).await;
        let plan = store.plan(&parse(to).setup, pruning()).await.unwrap();
        node.hold(Some(&format!("identity/root/group/{failing}")));
        let author = crate::Author {
            name: "test",
            user: "",
            address: None,
        };
        assert_eq!(store.apply(&plan, &author).await.len(), 2, "{to}");
        node.hold(None);
        let group = store
            .catalog
            .identity("root", IdentityKind::Group, waiting)
            .await;
        assert_eq!(group.unwrap().group_links().unwrap().len(), links, "{to}");
        apply(&store, to, pruning()).await;
    }
    for to in [&*unlinked, "{}"] {
        let risks = plan_for(&linked, to, &pruning()).report().risks.unwrap();
        let messages = Vec::from_iter(risks.iter().map(|it| it.message.as_str()));
        assert_eq!(
            messages,
            ["lifts its denials for the people of oidc:interns"]
        );
    }
}

#[test]
fn a_wrong_link_is_a_mistake() {
    for (text, why) in [
        (
            "groups: {g: {links: [ldap:cn=staff,dc=example]}}",
            "needs quotes",
        ),
        (
            "groups: {g: {links: ['ldap:cn=a', 'ldap:CN = A']}}",
            "the same as",
        ),
        ("users: {ann: {links: ['oidc:a']}}", "only a group"),
    ] {
        let mistakes = crate::check(&parse(text).setup);
        assert!(
            mistakes.iter().any(|it| it.message.contains(why)),
            "{mistakes:?}"
        );
    }
}
