//! Whose id a newcomer may have.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::plane::tests::cluster::Cluster;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_wire::identity::NodeKey;
use ringfort_wire::locks::Mutex;
use std::collections::HashMap;

/// A holder of the authority in a cluster of one node, whose id is 1.
struct Holder {
    _cluster: Cluster,
    admission: Admission,
    drawn: u8,
}

fn holder() -> Holder {
    let cluster = Cluster::new(1, &[1]);
    let claims: Arc<Mutex<HashMap<[u8; 32], Claim>>> = Arc::default();
    let read = Arc::clone(&claims);
    let authority = Authority::create(ClusterId::from_u128(7)).unwrap();
    let member = cluster.at(1);
    let admission = Admission {
        folder: PathBuf::new(),
        node: NodeId::from_u128(1),
        address: "a:1".to_owned(),
        authority_sha256: authority.fingerprint(),
        admin_token_hash: [0; 32],
        layouts: Arc::clone(&member.layouts),
        plane: member.plane.clone(),
        claim: Arc::new(move |claim| {
            let is_own = *claims.lock().entry(claim.token).or_insert(claim) == claim;
            Box::pin(async move { Ok(is_own) })
        }),
        is_claimed: Arc::new(move |claim| {
            let is_own = read.lock().get(&claim.token) == Some(&claim);
            Box::pin(async move { Ok(is_own) })
        }),
        environment: Environment::os(),
        held: OnceLock::from(Arc::new(authority)),
    };
    Holder {
        _cluster: cluster,
        admission,
        drawn: 0,
    }
}

impl Holder {
    /// A request with a token of its own.
    fn request(&mut self, role: Role, id: u128, key: &NodeKey) -> JoinRequest {
        self.drawn += 1;
        let authority = self.admission.held.get().unwrap();
        JoinRequest {
            secret: authority.token_secret([self.drawn; TOKEN_HALF], role),
            role,
            id: NodeId::from_u128(id),
            name: format!("new-{id}"),
            address: format!("new:{id}"),
            zone: String::new(),
            disks: vec![(DiskId::from_u128(id * 100), 1 << 30)],
            csr: key.signing_request().unwrap(),
        }
    }

    async fn refusal(&self, request: JoinRequest) -> Option<String> {
        match self.admission.join(request).await.unwrap() {
            JoinReply::Joined { .. } => None,
            JoinReply::Refused(why) => Some(why),
        }
    }
}

#[tokio::test]
async fn a_token_does_not_give_the_id_of_a_node_and_is_not_used_up() {
    let mut holder = holder();
    let key = NodeKey::generate().unwrap();
    for role in [Role::Node, Role::Gateway] {
        let mut request = holder.request(role, 1, &key);
        let refusal = holder.refusal(request.clone()).await.unwrap();
        assert!(refusal.contains("the id of node `n1`"), "{refusal}");
        request.id = NodeId::from_u128(20 + u128::from(holder.drawn));
        assert_eq!(holder.refusal(request).await, None);
    }
}

#[tokio::test]
async fn only_the_same_token_id_and_key_repeat_a_join() {
    let mut holder = holder();
    let key = NodeKey::generate().unwrap();
    let first = holder.request(Role::Node, 2, &key);
    assert_eq!(holder.refusal(first.clone()).await, None);
    assert_eq!(holder.refusal(first.clone()).await, None);
    let mut stolen = first;
    stolen.csr = NodeKey::generate().unwrap().signing_request().unwrap();
    assert!(holder.refusal(stolen).await.is_some());
    let other_token = holder.request(Role::Node, 2, &key);
    assert!(holder.refusal(other_token).await.is_some());
}

#[tokio::test]
async fn a_revoked_token_and_one_past_its_end_admit_nobody() {
    let mut holder = holder();
    let key = NodeKey::generate().unwrap();
    let drawn = holder
        .admission
        .issue_token(Role::Node, Duration::from_secs(3600), None)
        .unwrap();
    let mut request = holder.request(Role::Node, 2, &key);
    request.secret = drawn.secret;
    holder.admission.revoke_token(&drawn).await.unwrap();
    let refusal = holder.refusal(request.clone()).await.unwrap();
    assert!(refusal.contains("already been used"), "{refusal}");
    let mut half = [9; TOKEN_HALF];
    let authority = Arc::clone(holder.admission.held.get().unwrap());
    authority.write_end(&mut half, holder.admission.environment.now_ms() - 120_000);
    request.secret = authority.token_secret(half, Role::Node);
    let refusal = holder.refusal(request).await.unwrap();
    assert!(refusal.contains("has expired"), "{refusal}");
}
