//! The finding about a gateway that keeps refusing requests, because it has too many in progress.

use super::advice::{inspect, manual, run};
use super::{note, problem};
use ringfort_admin_api::figures::span;
use ringfort_admin_api::finding::FindingCode::Overloaded;
use ringfort_admin_api::health::Finding;
use ringfort_wire::cause::FailureCause;
use ringfort_wire::message::{Failures, S3Report};

/// Overload is a problem if it hits at least one request in so many. The retries of an SDK hide less than that.
const PROBLEM_FROM_ONE_IN: u64 = 100;

pub(super) fn is_overload(failures: &Failures) -> bool {
    FailureCause::of(&failures.cause) == Some(FailureCause::Overload)
}

pub(super) fn finding(name: &str, s3: &S3Report) -> Option<Finding> {
    let series = || {
        s3.reads
            .iter()
            .chain(&s3.writes)
            .filter(|it| is_overload(it))
    };
    let longest = series().max_by_key(|it| it.since_s)?;
    let refused = series().map(|it| it.failed).fold(0, u64::saturating_add);
    let all = series()
        .map(|it| it.succeeded)
        .fold(refused, u64::saturating_add);
    let what = format!(
        "Gateway {name} is overloaded: {refused} of {all} requests got 503 in the last {}, because {}.",
        span(longest.since_s),
        longest.cause
    );
    let steps = [
        inspect("Run `ringfort trace --by caller` to see who sends the requests, and what they wait for."),
        run("Run `ringfort key limit ACCESS_KEY --bytes 1GiB`. The transfers of a key with any limit on bytes take at most a quarter of \
             a gateway's requests.")
            .only_if("a key without a rate limit crowds out the others"),
        manual("Add a gateway. The limit also grows with a machine's cores and memory.").only_if("you need all of that load"),
    ];
    Some(match refused >= all / PROBLEM_FROM_ONE_IN {
        true => problem(Overloaded, name, what, steps),
        false => note(Overloaded, name, what, steps),
    })
}
