//! Claims of disks: which start is taken, and which is an old copy.

use super::*;

/// A claim of the first layout's only disk, which is node 1's.
fn claim(own: u128, known: &[u128], horizon: u64) -> DiskClaim {
    DiskClaim {
        disk: one_node(7, 1, "a:1").disks[0].id,
        boot: BootId::from_u128(own),
        known: known.iter().copied().map(BootId::from_u128).collect(),
        horizon: Timestamp(horizon),
        given_up: None,
    }
}

impl Cluster {
    async fn claim(&self, at: u16, claim: DiskClaim) -> Result<ClaimAnswer, NodeError> {
        let request = Request::ClaimDisks(ClaimDisksRequest {
            node: id(1),
            claims: vec![claim],
        });
        let service = &self.at(at).service;
        let answer = service.handle(Peer::Node(id(1)), request, Payload::new());
        match answer.await?.0 {
            Response::ClaimDisks(mut reply) => Ok(reply.answers.remove(0)),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_disk_is_taken_once_and_its_old_copy_is_told() {
    let cluster = Cluster::new(4, &[1, 2, 3]);
    assert_eq!(
        cluster.claim(1, claim(5, &[], 0)).await.unwrap(),
        ClaimAnswer::Taken
    );
    // Its answer was lost; then it starts again, and another member is asked.
    assert_eq!(
        cluster.claim(2, claim(5, &[], 0)).await.unwrap(),
        ClaimAnswer::Taken
    );
    assert_eq!(
        cluster.claim(3, claim(6, &[5], 0)).await.unwrap(),
        ClaimAnswer::Taken
    );
    // A copy made before that start, however often it is started.
    for own in [7, 8] {
        let old = cluster.claim(1, claim(own, &[5, 7], 0)).await.unwrap();
        assert!(matches!(old, ClaimAnswer::OldCopy { .. }), "{old:?}");
    }
    // One that is not of the control set does not decide.
    assert!(cluster.claim(4, claim(9, &[6], 0)).await.is_err());
}

/// The copy was made while the disk ran: it knows the last start, and has promised less than was seen since.
#[tokio::test]
async fn an_old_copy_of_a_disk_that_ran_on_is_told_by_its_horizon() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.claim(1, claim(5, &[], 0)).await.unwrap();
    // One of the three was away and has seen nothing; it is asked.
    for number in [1, 3] {
        let disk = claim(5, &[], 0).disk;
        cluster.at(number).horizons.see(disk, Timestamp(100));
    }
    let old = cluster.claim(2, claim(6, &[5], 99)).await.unwrap();
    assert!(matches!(old, ClaimAnswer::OldCopy { .. }), "{old:?}");
    // Where those that have seen it do not answer, nobody decides.
    cluster.silence(&[1, 3]);
    assert!(cluster.claim(2, claim(7, &[5], 99)).await.is_err());
    let cluster = Cluster::new(3, &[1, 2, 3]);
    cluster
        .at(1)
        .horizons
        .see(claim(5, &[], 0).disk, Timestamp(100));
    let same = cluster.claim(2, claim(6, &[], 100)).await.unwrap();
    assert_eq!(same, ClaimAnswer::Taken);
}

/// A whole cluster that starts at once changes the layout a few times.
#[tokio::test]
async fn claims_that_wait_are_decided_together() {
    let cluster = Cluster::new(3, &[1, 2, 3]);
    let before = cluster.version(1);
    let asked = (0..20).map(|_| cluster.claim(1, claim(5, &[], 0)));
    for answer in futures_util::future::join_all(asked).await {
        assert_eq!(answer.unwrap(), ClaimAnswer::Taken);
    }
    assert_eq!(cluster.version(1), before + 1);
}
