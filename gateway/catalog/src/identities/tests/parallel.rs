//! Changes that share a register, and the caches that keep a call's cost independent of the catalog's size.

use super::super::tests::{ALL, EPOCH, group, look, make, make_key, policies_of, user, watching};
use super::super::{IdentityError, IdentityKind, NewIdentity, count_max};
use crate::key_lookup::KEY_NAMES_EPOCH;
use crate::testing::{OneNode, layout};
use crate::{Catalog, NewKey, Role};
use futures_util::future::join_all;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::NodeId;
use ringfort_ring::level::Level;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use ringfort_types::id::Payload;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{PrepareReply, Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

fn catalog_over(transport: Arc<dyn Transport>) -> Catalog {
    let (_, known) = tokio::sync::watch::channel(Some(Arc::new(layout(Level::NEWEST))));
    let options = CoordinatorOptions::default();
    let coordinator = Coordinator::new(transport, known, Environment::os(), options);
    Catalog::new(Arc::new(coordinator), "us-east-1")
}

async fn refusal(catalog: &Catalog, kind: IdentityKind, name: &str) -> IdentityError {
    let new = NewIdentity {
        name: name.to_owned(),
        ..NewIdentity::default()
    };
    let created = catalog.create_identity("root", kind, new).await;
    created.unwrap_err()
}

fn key_named(name: &str) -> NewKey {
    NewKey {
        name: name.to_owned(),
        ..NewKey::drawn(Role::ReadOnly)
    }
}

#[tokio::test(start_paused = true)]
async fn a_crowd_shares_raises_of_the_epoch() {
    let node = OneNode::default();
    let catalog = node.catalog();
    let settled = join_all((0..100).map(|_| catalog.settle_keys())).await;
    assert!(settled.iter().all(Result::is_ok));
    assert!(node.count("Prepare") < 10);
}

#[tokio::test(start_paused = true)]
async fn a_rivals_raise_counts() {
    let node = OneNode::default();
    let rival = node.catalog();
    node.after_read(EPOCH, async move { rival.forget_keys().await.unwrap() });
    node.catalog().settle_keys().await.unwrap();
    assert!(node.was_interrupted());
}

/// Refuses the first write as too old.
struct RefusesOnce(OneNode, AtomicBool);

impl Transport for RefusesOnce {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        timeout: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        if let Request::Prepare(prepare) = &request
            && !self.1.swap(true, Ordering::SeqCst)
        {
            let reply = PrepareReply::Refused(Refusal {
                reason: Reason::Bound,
                past: Ballot::ZERO,
                floor: Ballot::ZERO,
                bound: Timestamp::ZERO,
                epoch: prepare.claim.epoch,
                generation: prepare.claim.generation,
                clock_ms: Environment::os().now_ms(),
            });
            return Box::pin(async move { Ok((Response::Prepare(reply), Payload::new())) });
        }
        self.0.send(node, lane, request, payload, timeout)
    }
}

#[tokio::test(start_paused = true)]
async fn a_raise_that_nobody_has_won_is_repeated() {
    let node = RefusesOnce(OneNode::default(), AtomicBool::new(false));
    let catalog = catalog_over(Arc::new(node));
    catalog.settle_keys().await.unwrap();
    assert!(catalog.keys_epoch().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_wait_begins_after_a_slow_raise() {
    let node = OneNode::default();
    let (one, (other, _stop)) = (node.catalog(), watching(&node).await);
    make(&one, user("bob")).await;
    let key = make_key(&one, "bob").await;
    look().await;
    assert_eq!(policies_of(&other, &key).await, Some(0));
    node.hold(Some(EPOCH));
    tokio::spawn(async move {
        sleep(Duration::from_millis(1_200)).await;
        node.hold(None);
    });
    one.delete_key(&key.id).await.unwrap();
    assert_eq!(policies_of(&other, &key).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_returned_although_the_epoch_cannot_be_raised() {
    let node = OneNode::default();
    let catalog = node.catalog();
    make(&catalog, user("bob")).await;
    node.hold(Some(EPOCH));
    let key = make_key(&catalog, "bob").await;
    assert_eq!(policies_of(&node.catalog(), &key).await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn many_changes_of_one_group_all_succeed() {
    let catalog = OneNode::default().catalog();
    make(&catalog, group("all")).await;
    let names = Vec::from_iter((0..64).map(|it| format!("p{it}")));
    let puts = names
        .iter()
        .map(|it| catalog.put_inline(group("all"), it, ALL));
    assert!(join_all(puts).await.iter().all(Result::is_ok));
    let all = catalog.identity("root", IdentityKind::Group, "all").await;
    assert_eq!(all.unwrap().inline.len(), names.len());
}

#[tokio::test(start_paused = true)]
async fn a_list_reads_only_the_changed_records_of_its_page() {
    let node = OneNode::default();
    let (one, other) = (node.catalog(), node.catalog());
    for number in 0..50 {
        make(&one, user(&format!("U{number:02}"))).await;
    }
    let page = async || {
        let before = node.count("Read");
        let page = other.identities_after("root", IdentityKind::User, "U19", 3, &|_| true);
        let policies = Vec::from_iter(page.await.unwrap().iter().map(|it| it.inline.len()));
        (policies, node.count("Read") - before)
    };
    assert_eq!(page().await, (vec![0, 0, 0], 3));
    one.put_inline(user("U21"), "p", ALL).await.unwrap();
    assert_eq!(page().await, (vec![0, 1, 0], 1));

    let rare = other.identities_after("root", IdentityKind::User, "", 2, &|it| it.name == "U49");
    assert_eq!(rare.await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn provisioning_does_not_scan_the_catalog_for_each_user() {
    let node = OneNode::default();
    let catalog = node.catalog();
    for number in 0..20 {
        let name = format!("u{number}");
        make(&catalog, user(&name)).await;
        make_key(&catalog, &name).await;
    }
    assert!(node.count("List") < 20);
}

#[tokio::test(start_paused = true)]
async fn a_count_expires() {
    let node = OneNode::default();
    let (one, other) = (node.catalog(), node.catalog());
    make(&one, group("first")).await;
    for number in 1..count_max(IdentityKind::Group) {
        make(&other, group(&format!("g{number}"))).await;
    }
    look().await;
    let refused = refusal(&one, IdentityKind::Group, "last").await;
    assert!(matches!(refused, IdentityError::LimitExceeded(_)));
}

#[tokio::test(start_paused = true)]
async fn no_user_takes_the_name_of_a_key_that_another_gateway_has_just_created() {
    for can_raise in [true, false] {
        let node = OneNode::default();
        let (one, other) = (node.catalog(), node.catalog());
        other.create_key(key_named("first")).await.unwrap();
        make(&one, user("bob")).await;
        if !can_raise {
            let disk = node.clone();
            node.interrupt(KEY_NAMES_EPOCH, async move { disk.set_room(Some(0)) });
        }
        other.create_key(key_named("backup")).await.unwrap();
        node.set_room(None);
        let refused = refusal(&one, IdentityKind::User, "backup").await;
        assert!(matches!(refused, IdentityError::AlreadyExists(_)));
    }
}
