//! An operator who runs `ringfort trace`, during the faults and after them.

use super::admin::Admins;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::clients::client::{Client, Request};
use http::Method;
use ringfort_admin_api::trace::GetTrace;
use ringfort_s3::error::ErrorCode;
use ringfort_wire::message::{TraceQuery, TracedRequest};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_secs(4);
/// At rest, each gateway reports twice within this time.
const TWO_ROUNDS: Duration = Duration::from_millis(2_100);

#[derive(Default)]
pub(super) struct Watcher(RefCell<Vec<TracedRequest>>);

fn read() -> GetTrace {
    let watch = Some("watcher".to_owned());
    GetTrace {
        query: TraceQuery {
            watch,
            ..TraceQuery::default()
        },
    }
}

impl Part for Watcher {
    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            // As behind a load balancer, each read goes to another gateway.
            let admins = Admins::of(run.cluster);
            while timeout(PAUSE, stop.wait_for(|it| *it)).await.is_err() {
                if let Ok(page) = admins.call(read()).await {
                    self.0.borrow_mut().extend(page.requests);
                }
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            report.check(Promise::TraceMatches, self.check_requests(run).await);
            Ok(())
        })
    }
}

impl Watcher {
    async fn check_requests(&self, run: Run<'_>) -> Result<(), String> {
        let (admin, mut seen) = (run.cluster.admin(0), self.0.take());
        let next = async || {
            let mut call = read();
            call.query.watch = Some("at rest".to_owned());
            admin.call(call).await.map_err(|it| it.to_string())
        };
        next().await?;
        sleep(PAUSE).await;
        let (mut client, mut missing) = (Client::new(run.clients, 10 * PAUSE), BTreeSet::new());
        for gateway in 0..run.clients.gateways() {
            let answer = client
                .demand(gateway, Request::new(Method::GET, "/"))
                .await?;
            missing.extend(answer.header("x-amz-request-id").map(str::to_owned));
            seen.extend(next().await?.requests);
        }
        sleep(TWO_ROUNDS).await;
        seen.extend(next().await?.requests);
        let mut ids = BTreeSet::new();
        for request in seen.iter().filter(|it| it.status > 0) {
            missing.remove(&request.id);
            if !ids.insert(&request.id) {
                return Err(format!("shown twice: {request:?}"));
            }
            if request.status == 503
                && ["", ErrorCode::SlowDown.message()].contains(&&*request.cause)
            {
                return Err(format!("no cause: {request:?}"));
            }
        }
        missing
            .first()
            .map_or(Ok(()), |id| Err(format!("{id} was not shown")))
    }
}
