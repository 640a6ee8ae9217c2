//! Tests of rate limits, with tokio's paused clock.

use super::*;
use futures_util::FutureExt as _;
use ringfort_catalog::testing::{bucket, key};
use ringfort_catalog::{Role, Session};

const SECOND: Duration = Duration::from_secs(1);

fn limit(requests: Option<u64>, bytes: Option<u64>) -> RateLimit {
    RateLimit { requests, bytes }
}

fn key_with(rate_limit: RateLimit) -> AccessKey {
    AccessKey {
        rate_limit,
        ..key("a", Role::Admin, None)
    }
}

fn enter(limits: &RateLimits, limit: RateLimit, operation: Operation) -> Result<Throttle, S3Error> {
    let mut pace = Throttle::default();
    let entered = limits.enter_key(&mut pace, &key_with(limit), operation);
    entered.map(|()| pace)
}

#[tokio::test(start_paused = true)]
async fn a_request_too_many_is_told_to_slow_down() {
    let limits = RateLimits::new(1024);
    let three = limit(Some(3), None);
    let admitted = || {
        let tries = (0..10).map(|_| enter(&limits, three, Operation::HeadObject));
        tries.filter(Result::is_ok).count()
    };
    assert_eq!(admitted(), 3);
    tokio::time::sleep(SECOND).await;
    assert_eq!(admitted(), 3);
    let refused = enter(&limits, three, Operation::HeadObject).map(drop);
    assert_eq!(refused.unwrap_err().code, ErrorCode::SlowDown);
    // The key's exhausted limit does not affect a bucket's limiter. Removing the key's limit takes effect at once.
    let mut pace = Throttle::default();
    let mut other = bucket("other", "a");
    other.rate_limit = limit(Some(1), None);
    let entered = limits.enter_bucket(&mut pace, &other, Operation::HeadObject);
    entered.unwrap();
    enter(&limits, limit(None, None), Operation::HeadObject).unwrap();
}

#[tokio::test(start_paused = true)]
async fn temporary_credentials_use_up_the_limit_of_the_key_behind_them() {
    let limits = RateLimits::new(1024);
    let parent = key_with(limit(Some(3), None));
    let session = |id: &str| AccessKey {
        id: id.to_owned(),
        session: Some(Arc::new(Session {
            issued_ms: 0,
            expires_ms: 1_000,
            key: Some(parent.id.clone()),
            key_fingerprint: None,
            role: None,
            is_full_sign_in: false,
            payload: Vec::new(),
        })),
        ..parent.clone()
    };
    limits.enter_query(&session("ASIA1")).unwrap();
    limits.enter_query(&session("ASIA2")).unwrap();
    limits.enter_query(&parent).unwrap();
    for key in [session("ASIA3"), parent] {
        let refused = limits.enter_query(&key).unwrap_err();
        assert_eq!(refused.code, ErrorCode::SlowDown);
    }
}

#[tokio::test(start_paused = true)]
async fn keys_that_share_a_limit_have_one_allowance() {
    let limits = RateLimits::new(1024);
    let first = key_with(limit(Some(3), None));
    let admitted = (0..10).filter(|number| {
        let mut key = first.clone();
        key.id = format!("RF{number}");
        key.terms.limit_holder = Some(first.id.clone());
        limits.enter_query(&key).is_ok()
    });
    assert_eq!(admitted.count(), 3);
    assert!(limits.enter_query(&first).is_err());
}

#[tokio::test(start_paused = true)]
async fn bytes_wait_for_their_turn_and_go_on_when_the_limit_is_lifted() {
    let limits = RateLimits::new(1024);
    let slow = limit(None, Some(100_000));
    let pace = enter(&limits, slow, Operation::PutObject).unwrap();
    let began = Instant::now();
    pace.take(100_000).await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    pace.take(250_000).await;
    assert!((2_500..2_600).contains(&began.elapsed().as_millis()));
    let mut waiting = Box::pin(pace.take(100_000_000));
    assert!((&mut waiting).now_or_never().is_none());
    enter(&limits, limit(None, None), Operation::HeadObject).unwrap();
    waiting.await;
    assert!(began.elapsed() < 5 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn slow_transfers_leave_most_places_to_others_and_each_of_them_moves() {
    for (bytes, most) in [(1 << 30, 25), (5 * RateLimit::BYTES_MIN, 5), (1, 1)] {
        let limits = RateLimits::new(100);
        let limited = limit(None, Some(bytes));
        let mut paces: Vec<Throttle> = (0..100)
            .filter_map(|_| enter(&limits, limited, Operation::GetObject).ok())
            .collect();
        assert_eq!(paces.len(), most);
        enter(&limits, limited, Operation::ListObjectsV2).unwrap();
        assert!(enter(&limits, limited, Operation::PutObject).is_err());
        paces.pop();
        enter(&limits, limited, Operation::PutObject).unwrap();
    }
}

#[test]
fn without_limits_nothing_is_remembered() {
    let limits = RateLimits::new(100);
    let pace = enter(&limits, RateLimit::default(), Operation::GetObject).unwrap();
    assert!(pace.is_unlimited());
    assert!(!limits.is_used.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn all_keys_of_an_account_share_its_limit() {
    let limits = RateLimits::new(1024);
    let is_admitted = |account: &str, id: u32| {
        let key = AccessKey {
            id: id.to_string(),
            account_limit: limit(Some(3), None),
            ..key(account, Role::Admin, None)
        };
        limits.enter_query(&key).is_ok()
    };
    assert_eq!((0..10).filter(|id| is_admitted("a", *id)).count(), 3);
    assert!(is_admitted("b", 10));
}
