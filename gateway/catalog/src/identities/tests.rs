//! Users, groups and policies where several change them at once, and where a change is cut short.

#[allow(clippy::unwrap_used, reason = "test code")]
mod binding;
#[allow(clippy::unwrap_used, reason = "test code")]
mod parallel;

use super::*;
use crate::testing::OneNode;
use crate::{AccessKey, Catalog, CatalogError, IdentityRef, KeyTerms, NewKey, Role};
use tokio::sync::watch;

const ACCOUNT: &str = "root";
pub(super) const EPOCH: &str = "epoch/access-keys";
pub(super) const ALL: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}"#;
const NOTHING: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "*", "Resource": "*"}]}"#;

pub(super) fn user(name: &str) -> (&str, IdentityKind, &str) {
    (ACCOUNT, IdentityKind::User, name)
}

pub(super) fn group(name: &str) -> (&str, IdentityKind, &str) {
    (ACCOUNT, IdentityKind::Group, name)
}

fn register_of(user: &str) -> String {
    store::register(ACCOUNT, IdentityKind::User.name(), user)
}

pub(super) async fn make(
    catalog: &Catalog,
    (account, kind, name): (&str, IdentityKind, &str),
) -> Identity {
    let new = NewIdentity {
        name: name.to_owned(),
        ..NewIdentity::default()
    };
    catalog.create_identity(account, kind, new).await.unwrap()
}

pub(super) async fn make_key(catalog: &Catalog, user: &str) -> AccessKey {
    let new = NewKey::drawn(Role::ByPolicy);
    let made = catalog.create_user_key(ACCOUNT, user, new, KeyTerms::default());
    made.await.unwrap()
}

async fn names(catalog: &Catalog, kind: IdentityKind) -> Vec<String> {
    let all = catalog.identities(ACCOUNT, kind).await.unwrap();
    all.into_iter().map(|identity| identity.name).collect()
}

/// How many policies count for whoever uses the key; `None`: it is refused.
pub(super) async fn policies_of(catalog: &Catalog, key: &AccessKey) -> Option<usize> {
    let key = catalog.access_key(&key.id).await.unwrap()?;
    Some(key.principal.as_ref().unwrap().policies.len())
}

/// Until every gateway has looked at the keys' epoch, by the clock that the test has stopped.
pub(super) async fn look() {
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
}

/// A gateway that keeps keys in mind, as each does that serves requests. An idle one lets them expire.
pub(super) async fn watching(node: &OneNode) -> (Catalog, watch::Sender<bool>) {
    let (catalog, (stop, stopped)) = (node.catalog(), watch::channel(false));
    let (watched, busy) = (catalog.clone(), catalog.clone());
    tokio::spawn(async move {
        loop {
            busy.still_holds(busy.turn());
            look().await;
        }
    });
    tokio::spawn(async move { watched.watch_keys(stopped).await });
    (catalog, stop)
}

#[tokio::test(start_paused = true)]
async fn a_rename_keeps_what_is_changed_meanwhile() {
    let node = OneNode::default();
    let (one, other) = (node.catalog(), node.catalog());
    make(&one, user("bob")).await;
    let admin = one.link_to_policy(ACCOUNT, "AdministratorAccess", true);
    let admin = admin.await.unwrap();
    one.attach(user("bob"), &admin).await.unwrap();
    node.interrupt(&register_of("bob2"), async move {
        other.detach(user("bob"), &admin).await.unwrap();
        make_key(&other, "bob").await;
    });
    one.rename_identity(user("bob"), "bob2", Some("/team/"))
        .await
        .unwrap();
    assert!(node.was_interrupted());
    assert_eq!(names(&one, IdentityKind::User).await, ["bob2"]);
    let renamed = one
        .identity(ACCOUNT, IdentityKind::User, "bob2")
        .await
        .unwrap();
    assert_eq!(renamed.attached, []);
    assert_eq!((renamed.keys.len(), renamed.path.as_str()), (1, "/team/"));
    let key = one.stored_key(&renamed.keys[0]).await.unwrap().unwrap();
    assert_eq!(key.terms.user.unwrap().name, "bob2");
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_deleted_while_it_is_renamed_stays_deleted() {
    let node = OneNode::default();
    let (one, other) = (node.catalog(), node.catalog());
    make(&one, user("bob")).await;
    node.interrupt(&register_of("bob2"), async move {
        other
            .purge_identity(ACCOUNT, IdentityKind::User, "bob")
            .await
            .unwrap();
    });
    let renamed = one.rename_identity(user("bob"), "bob2", None).await;
    assert!(matches!(renamed, Err(IdentityError::NoSuchEntity(_))));
    assert!(node.was_interrupted());
    assert_eq!(names(&one, IdentityKind::User).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn two_tries_of_one_rename_do_not_lose_the_user() {
    for is_late in [false, true] {
        let node = OneNode::default();
        let (one, other) = (node.catalog(), node.catalog());
        make(&one, user("bob")).await;
        let again = async move {
            let renamed = other.rename_identity(user("bob"), "bob2", None).await;
            renamed.unwrap();
        };
        match is_late {
            false => node.interrupt(&register_of("bob2"), again),
            // Once the copy is there, just before the old record is removed.
            true => {
                let nodes = node.clone();
                node.interrupt(&register_of("bob2"), async move {
                    nodes.interrupt(&register_of("bob"), again);
                });
            }
        }
        let renamed = one.rename_identity(user("bob"), "bob2", None).await;
        assert!(renamed.is_err() && node.was_interrupted());
        assert_eq!(names(&one, IdentityKind::User).await, ["bob2"], "{is_late}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_taken_changes_nothing() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("bob")).await;
    make(&catalog, user("eve")).await;
    for name in ["eve", "EVE", "a b"] {
        let renamed = catalog.rename_identity(user("bob"), name, Some("/x/"));
        assert!(renamed.await.is_err(), "{name}");
    }
    let bob = catalog
        .identity(ACCOUNT, IdentityKind::User, "bob")
        .await
        .unwrap();
    assert_eq!(bob.path, "/");
    assert_eq!(names(&catalog, IdentityKind::User).await, ["bob", "eve"]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_was_cut_short_can_be_repeated() {
    let node = OneNode::default();
    let (one, (other, _stop)) = (node.catalog(), watching(&node).await);
    for is_before_the_key in [false, true] {
        make(&one, user("bob")).await;
        let key = make_key(&one, "bob").await;
        look().await;
        assert_eq!(policies_of(&other, &key).await, Some(0));
        let register = format!("key/{}", key.id);
        let held = if is_before_the_key {
            register.as_str()
        } else {
            EPOCH
        };
        node.hold(Some(held));
        let purged = one.purge_identity(ACCOUNT, IdentityKind::User, "bob").await;
        assert!(matches!(purged, Err(IdentityError::Catalog(_))));
        assert_eq!(policies_of(&other, &key).await, Some(0));
        node.hold(None);
        let purged = one.purge_identity(ACCOUNT, IdentityKind::User, "bob").await;
        assert!(matches!(purged, Err(IdentityError::NoSuchEntity(_))));
        assert_eq!(policies_of(&other, &key).await, None);
        assert_eq!(one.list_keys().await, Ok(Vec::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_counts_after_a_retry_even_if_there_is_no_room_for_another_version() {
    let node = OneNode::default();
    let (one, (other, _stop)) = (node.catalog(), watching(&node).await);
    let new = NewIdentity {
        name: "p".to_owned(),
        ..NewIdentity::default()
    };
    one.create_policy(ACCOUNT, new, "", ALL).await.unwrap();
    let add = |document| one.add_policy_version(ACCOUNT, "p", document, true, false);
    for _ in 0..3 {
        add(ALL).await.unwrap();
    }
    make(&one, user("bob")).await;
    let link = one.link_to_policy(ACCOUNT, "p", false).await.unwrap();
    one.attach(user("bob"), &link).await.unwrap();
    let key = make_key(&one, "bob").await;
    let rules = async || {
        let key = other.access_key(&key.id).await.unwrap().unwrap();
        key.principal.as_ref().unwrap().policies[0].rules.clone()
    };
    look().await;
    let before = rules().await;
    node.hold(Some(EPOCH));
    assert!(matches!(add(NOTHING).await, Err(IdentityError::Catalog(_))));
    assert_eq!(rules().await, before);
    node.hold(None);
    let added = add(NOTHING).await;
    assert!(matches!(added, Err(IdentityError::LimitExceeded(_))));
    assert_ne!(rules().await, before);
}

#[tokio::test(start_paused = true)]
async fn members_stay_in_a_group_that_is_renamed() {
    let node = OneNode::default();
    let catalog = node.catalog();
    make(&catalog, user("alice")).await;
    for is_cut_short in [false, true] {
        let old = make(&catalog, group("ops")).await;
        let add = || catalog.set_membership(ACCOUNT, "alice", "ops", true);
        add().await.unwrap();
        let name = if is_cut_short { "old-2" } else { "old-1" };
        // The link to the group then has its old name.
        let link = register_of("alice");
        node.hold(is_cut_short.then_some(link.as_str()));
        let renamed = catalog.rename_identity(group("ops"), name, None).await;
        assert_eq!(renamed.is_err(), is_cut_short);
        node.hold(None);
        let alice = catalog
            .identity(ACCOUNT, IdentityKind::User, "alice")
            .await
            .unwrap();
        let mut links = alice.groups.iter().filter(|link| link.id == old.id);
        assert_eq!(links.next().unwrap().name == "ops", is_cut_short);
        make(&catalog, group("ops")).await;
        add().await.unwrap();
        for name in [name, "ops"] {
            let group = catalog
                .identity(ACCOUNT, IdentityKind::Group, name)
                .await
                .unwrap();
            let members = catalog.members(&group).await.unwrap();
            assert_eq!(members.len(), 1, "{name}");
        }
        let purged = catalog.purge_identity(ACCOUNT, IdentityKind::Group, "ops");
        purged.await.unwrap();
    }
    let alice = catalog
        .identity(ACCOUNT, IdentityKind::User, "alice")
        .await
        .unwrap();
    assert_eq!(alice.groups.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_backup_brings_nothing_back_that_has_another_name_by_now() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("bob")).await;
    make(&catalog, group("eng")).await;
    let member = catalog.set_membership(ACCOUNT, "bob", "eng", true);
    member.await.unwrap();
    catalog.put_inline(group("eng"), "all", ALL).await.unwrap();
    let key = make_key(&catalog, "bob").await;
    let saved = [
        (
            IdentityKind::User,
            catalog
                .identity(ACCOUNT, IdentityKind::User, "bob")
                .await
                .unwrap(),
        ),
        (
            IdentityKind::Group,
            catalog
                .identity(ACCOUNT, IdentityKind::Group, "eng")
                .await
                .unwrap(),
        ),
    ];
    catalog
        .rename_identity(user("bob"), "bob2", None)
        .await
        .unwrap();
    catalog
        .rename_identity(group("eng"), "eng2", None)
        .await
        .unwrap();
    catalog.delete_inline(group("eng2"), "all").await.unwrap();
    let load = async || {
        let mut known = KnownIds::default();
        for (kind, identity) in &saved {
            let loaded = catalog.load_saved_identity(*kind, identity, &mut known);
            loaded.await.unwrap();
        }
        let new = NewKey {
            id: Some(key.id.clone()),
            secret: Some(key.secret.clone()),
            name: key.name.clone(),
            role: key.role,
            buckets: None,
            owner: Some(key.owner.clone()),
        };
        catalog
            .create_key_with(new, key.terms.clone())
            .await
            .unwrap();
    };
    load().await;
    assert_eq!(names(&catalog, IdentityKind::User).await, ["bob2"]);
    assert_eq!(names(&catalog, IdentityKind::Group).await, ["eng2"]);
    assert_eq!(policies_of(&catalog, &key).await, Some(0));
    // What is gone comes back.
    for (kind, name) in [(IdentityKind::User, "bob2"), (IdentityKind::Group, "eng2")] {
        catalog.purge_identity(ACCOUNT, kind, name).await.unwrap();
    }
    load().await;
    assert_eq!(names(&catalog, IdentityKind::User).await, ["bob"]);
    assert_eq!(policies_of(&catalog, &key).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_load_would_revive_only_what_was_revoked() {
    let [leader, follower] = [(); 2].map(|()| OneNode::default().catalog());
    make(&leader, user("bob")).await;
    make(&leader, user("ann")).await;
    let (bobs, anns) = (
        make_key(&leader, "bob").await,
        make_key(&leader, "ann").await,
    );
    let (saved, _) = leader.save_registers(None, 100).await.unwrap();
    let revoked = [register_of("bob"), format!("key/{}", bobs.id)];
    let others = [register_of("ann"), format!("key/{}", anns.id)];
    let follow = async || {
        for register in revoked.iter().chain(&others) {
            let record = leader.identity_record(register).await.unwrap();
            let write = follower.prepare_identity(register, record.as_ref()).await;
            follower.commit_mirrored(write.unwrap()).await.unwrap();
        }
    };
    follow().await;

    // Neither a start's look, a refused deletion nor a repeated copy is a revocation.
    leader.remember(&anns.id, &anns.secret).await.unwrap();
    let refused = leader.delete_identity(ACCOUNT, IdentityKind::User, "ann");
    refused.await.unwrap_err();
    let purged = leader.purge_identity(ACCOUNT, IdentityKind::User, "bob");
    purged.await.unwrap();
    follow().await;

    for catalog in [&leader, &follower] {
        for register in &others {
            assert!(catalog.registers.remove(register).await.unwrap());
        }
        for (name, _, record) in &saved {
            let revives = catalog.would_revive(name, record).await;
            assert_eq!(revives, Ok(revoked.contains(name)), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_user_had_and_is_gone_does_not_keep_it_from_being_deleted() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("bob")).await;
    make(&catalog, group("ops")).await;
    let new = NewIdentity {
        name: "p".to_owned(),
        ..NewIdentity::default()
    };
    catalog.create_policy(ACCOUNT, new, "", ALL).await.unwrap();
    let link = catalog.link_to_policy(ACCOUNT, "p", false).await.unwrap();
    catalog.attach(user("bob"), &link).await.unwrap();
    let member = catalog.set_membership(ACCOUNT, "bob", "ops", true);
    member.await.unwrap();
    let delete = || catalog.delete_identity(ACCOUNT, IdentityKind::User, "bob");
    assert!(matches!(
        delete().await,
        Err(IdentityError::DeleteConflict(_))
    ));
    // As if their deletion had been cut short.
    let removed = catalog.remove_policy(ACCOUNT, "p", |_| Ok(()));
    removed.await.unwrap();
    assert!(matches!(
        delete().await,
        Err(IdentityError::DeleteConflict(_))
    ));
    let removed = catalog.remove_identity(group("ops"), |_| Ok(()));
    removed.await.unwrap();
    delete().await.unwrap();
    assert_eq!(names(&catalog, IdentityKind::User).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_tag_is_one_whatever_its_case() {
    let catalog = OneNode::default().catalog();
    make(&catalog, user("bob")).await;
    let tag = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let set = |new: Vec<(String, String)>, gone: &'static [&'static str]| {
        let catalog = &catalog;
        async move {
            catalog.set_tags(user("bob"), &new, gone).await.unwrap();
            let bob = catalog.identity(ACCOUNT, IdentityKind::User, "bob").await;
            bob.unwrap().tags
        }
    };
    let tags = set(vec![tag("team", "red"), tag("a", "1")], &[]).await;
    assert_eq!(tags, [tag("a", "1"), tag("team", "red")]);
    let tags = set(vec![tag("TEAM", "x")], &[]).await;
    assert_eq!(tags, [tag("TEAM", "x"), tag("a", "1")]);
    assert_eq!(set(Vec::new(), &["Team"]).await, [tag("a", "1")]);
}

#[tokio::test(start_paused = true)]
async fn an_account_has_room_for_so_many_groups() {
    let catalog = OneNode::default().catalog();
    for number in 0..rules::count_max(IdentityKind::Group) {
        make(&catalog, group(&format!("g{number}"))).await;
    }
    let new = NewIdentity {
        name: "one-more".to_owned(),
        ..NewIdentity::default()
    };
    let made = catalog
        .create_identity(ACCOUNT, IdentityKind::Group, new)
        .await;
    assert!(matches!(made, Err(IdentityError::LimitExceeded(_))));
    make(&catalog, user("bob")).await;
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_gone_is_no_fault_of_the_request() {
    let catalog = OneNode::default().catalog();
    let changed = catalog.set_key_active("NONE", false).await;
    assert_eq!(changed, Err(CatalogError::NoSuchKey));
}

#[tokio::test(start_paused = true)]
async fn a_lost_group_is_not_taken_for_a_deleted_one() {
    let node = OneNode::default();
    let catalog = node.catalog();
    // An interrupted rename leaves such links.
    let link = IdentityRef {
        name: "before".to_owned(),
        id: make(&catalog, group("after")).await.id,
    };
    assert_eq!(names(&catalog, IdentityKind::Group).await, ["after"]);
    node.lose("identity/root/group/after");
    assert_eq!(names(&node.catalog(), IdentityKind::Group).await, [""; 0]);
    let found = catalog.identity_by(ACCOUNT, IdentityKind::Group, &link);
    assert!(found.await.is_err());
}
