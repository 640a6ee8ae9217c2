//! The checks at the end of a round. One that fails or hangs must not hide what the others have found.

use futures_util::future::{LocalBoxFuture, join_all};
use ringfort_tests::recorded::Report;
use std::time::Duration;
use tokio::time::timeout;

/// Gives a report, or says why it could not.
pub(super) type Check<'a> = LocalBoxFuture<'a, Result<Report, String>>;

/// Runs all at once, and returns the sum of their reports and the first failure. One that takes too long adds nothing.
pub(super) async fn run(checks: Vec<Check<'_>>, patience: Duration) -> (Report, Option<String>) {
    let checks = checks.into_iter().map(|check| timeout(patience, check));
    let (mut sum, mut failure) = (Report::default(), None);
    for checked in join_all(checks).await.into_iter().flatten() {
        match checked {
            Ok(report) => sum.add(report),
            Err(why) => failure = failure.or(Some(why)),
        }
    }
    (sum, failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    #[tokio::test(start_paused = true)]
    async fn reports_are_kept_if_other_checks_fail_or_hang() {
        let ended = |result: Result<usize, &str>| -> Check<'static> {
            let report = result.map(|operations| Report {
                operations,
                ..Report::default()
            });
            Box::pin(ready(report.map_err(str::to_owned)))
        };
        let hangs: Check<'static> = Box::pin(pending::<Result<Report, String>>());
        let checks = vec![ended(Ok(1)), hangs, ended(Err("no answer")), ended(Ok(2))];
        let (report, failure) = run(checks, Duration::from_secs(1)).await;
        assert_eq!(report.operations, 3);
        assert_eq!(failure.as_deref(), Some("no answer"));
    }
}
