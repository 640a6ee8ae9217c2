//! An independent client for the rule of the health report: if valid requests fail for 30 s, the report has a problem, and it
//! clears within two minutes of the cure.

use super::client::{Client, Request};
use super::cluster::{AccessKey, Cluster};
use futures_util::future::join_all;
use http::{Method, StatusCode};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Requests may fail for so long before the report has a problem.
pub const SHOWS_WITHIN: Duration = Duration::from_secs(30);
/// The report may keep that problem for so long after the cure.
pub const CLEARS_WITHIN: Duration = Duration::from_secs(120);

const PATIENCE: Duration = Duration::from_secs(25);
const PAUSE: Duration = Duration::from_secs(2);

/// Writes objects of these sizes through every gateway. Describes a kind of write that has not succeeded in the last 30 s.
pub async fn watch(
    cluster: &Cluster,
    bucket: &str,
    sizes: [usize; 2],
    lasts: Duration,
) -> Option<String> {
    let write = |gateway: usize, bytes: usize| async move {
        let mut client = Client::new(cluster, PATIENCE).expecting(&["RequestTimeTooSkewed"]);
        let path = format!("/{bucket}/witness-{gateway}-{bytes}");
        let (mut served_at, mut why) = (Instant::now(), "no answer".to_owned());
        let writing = async {
            loop {
                let put = Request {
                    body: super::body::of(&super::body::id(&path, bytes)).unwrap_or_default(),
                    ..Request::new(Method::PUT, &path)
                };
                match client.demand(gateway, put).await {
                    Ok(_) => served_at = Instant::now(),
                    Err(error) => why = error,
                }
                sleep(PAUSE).await;
            }
        };
        let _: Result<(), _> = timeout(lasts, writing).await;
        (served_at.elapsed() >= SHOWS_WITHIN).then_some(why)
    };
    let writers = (0..cluster.gateways()).flat_map(|it| sizes.map(|bytes| write(it, bytes)));
    join_all(writers).await.into_iter().flatten().next()
}

/// Sends requests with an unknown key to every gateway, and returns how many got 403.
pub async fn flood(cluster: &Cluster, bucket: &str, pause: Duration, lasts: Duration) -> u64 {
    let stranger = cluster.with_key(AccessKey {
        id: "nobody-has-this-key".to_owned(),
        secret: "or-this-secret".to_owned(),
    });
    let mut client = Client::new(&stranger, PATIENCE).expecting(&["InvalidAccessKeyId"]);
    let (path, began, mut refused) = (format!("/{bucket}/any"), Instant::now(), 0);
    while began.elapsed() < lasts {
        for gateway in 0..cluster.gateways() {
            for method in [Method::GET, Method::PUT] {
                let answer = client
                    .ask(gateway, Request::new(method, &path))
                    .await
                    .answer;
                refused += u64::from(answer.is_ok_and(|it| it.status() == StatusCode::FORBIDDEN));
            }
        }
        sleep(pause).await;
    }
    refused
}
