//! Tests Prepares that compete for one key. The clock is paused, so a waiting Prepare times out only if a test advances it.

use super::*;
use futures_util::FutureExt as _;

/// A replica that has promised ballot 1, and awaits its Accept.
async fn promised() -> Rig {
    let rig = Rig::new().await;
    rig.prepare("k", claim(ballot(1))).await;
    tokio::time::pause();
    rig
}

fn is_promised_now(prepare: impl Future<Output = PrepareReply>) -> bool {
    let reply = prepare.now_or_never();
    assert!(!matches!(reply, Some(PrepareReply::Refused(_))));
    reply.is_some()
}

#[tokio::test]
async fn a_withdrawal_ends_the_hold_but_not_the_promise() {
    let rig = promised().await;
    let mut next = pin!(rig.prepare("k", claim(ballot(2))));
    for (name, ms) in [("k", 0), ("other", 1)] {
        rig.replica.withdraw(&row(name), ballot(ms));
        assert!(!is_promised_now(&mut next));
    }
    rig.replica.withdraw(&row("k"), ballot(1));
    let older = rig.accept("k", claim(ballot(0)), "").await;
    assert!(matches!(older, AcceptReply::Refused(_)));
    assert!(is_promised_now(next));
    assert!(!is_promised_now(rig.prepare("k", claim(ballot(3)))));
}

#[tokio::test]
async fn a_withdrawal_may_overtake_its_prepare() {
    let rig = promised().await;
    rig.replica.withdraw(&row("k"), ballot(2));
    rig.replica.withdraw(&row("k"), ballot(1));
    assert!(is_promised_now(rig.prepare("k", claim(ballot(2)))));
    assert!(is_promised_now(rig.prepare("k", claim(ballot(3)))));
}

#[tokio::test]
async fn waiting_prepares_proceed_lowest_first() {
    let rig = promised().await;
    let mut waiting =
        Vec::from([5, 4, 3, 2].map(|ms| Box::pin(rig.prepare("k", claim(ballot(ms))))));
    assert!(!waiting.iter_mut().any(is_promised_now));
    for ms in 1..5 {
        rig.replica.withdraw(&row("k"), ballot(ms));
        let lowest = waiting.pop().unwrap();
        assert!(!is_promised_now(rig.prepare("k", claim(ballot(9)))));
        assert!(!waiting.iter_mut().any(is_promised_now));
        assert!(is_promised_now(lowest));
    }
}

#[tokio::test]
async fn a_prepare_that_is_cancelled_or_stuck_does_not_block_the_line() {
    for is_cancelled in [true, false] {
        let rig = promised().await;
        let [mut first, mut second] =
            [2, 3].map(|ms| Box::pin(rig.prepare("k", claim(ballot(ms)))));
        assert!(!is_promised_now(&mut first));
        rig.replica.withdraw(&row("k"), ballot(1));
        assert!(!is_promised_now(&mut second));
        match is_cancelled {
            true => drop(first),
            false => tokio::time::advance(std::time::Duration::from_millis(25)).await,
        }
        assert!(is_promised_now(second));
        tokio::time::resume();
    }
}
