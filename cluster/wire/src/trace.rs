//! Filters, sums and keeps traced requests, in bounded memory. No IO.

use crate::message::{ReportTraceRequest, TracePage, TraceQuery, TraceTotals, TracedRequest};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// A watch ends if nobody reads it for this long.
pub const WATCH_TTL: Duration = Duration::from_secs(10);
const WATCHES_MAX: usize = 8;
/// The most requests or sums in a page.
const PAGE_MAX: usize = 500;
/// How many requests of each severity a board keeps.
const KEPT_MAX: usize = 2_000;

impl TraceQuery {
    fn matches(&self, request: &TracedRequest) -> bool {
        let TracedRequest { caller, client, .. } = request;
        let account = || caller.split('/').next().unwrap_or_default();
        let callers = || [account(), caller, client, &request.access_key_id];
        let has_status = |start: &str| request.status.to_string().starts_with(start);
        let is = |wanted: &Option<String>, test: &dyn Fn(&str) -> bool| {
            wanted.as_deref().is_none_or(test)
        };
        is(&self.id, &|id| id.eq_ignore_ascii_case(&request.id))
            && is(&self.bucket, &|bucket| bucket == request.bucket)
            && is(&self.key, &|key| request.key.starts_with(key))
            && is(&self.caller, &|caller| callers().contains(&caller))
            && is(&self.status, &|it| has_status(it.trim_end_matches('x')))
            && (self.slower_than_ms).is_none_or(|ms| request.totals.took_us() / 1_000 >= ms)
    }
}

impl TraceTotals {
    pub fn took_us(&self) -> u64 {
        self.spent_us.values().sum()
    }

    /// Adds or subtracts, figure by figure.
    pub fn combine(&mut self, other: &Self, with: fn(u64, u64) -> u64) {
        self.requests = with(self.requests, other.requests);
        self.errors = with(self.errors, other.errors);
        self.bytes = with(self.bytes, other.bytes);
        for (name, time) in &other.spent_us {
            let own = self.spent_us.entry(name.clone()).or_default();
            *own = with(*own, *time);
        }
    }

    /// Such as `storage 90%, client 8%`.
    pub fn shares(&self) -> String {
        let took = self.took_us().max(1);
        let mut parts = Vec::from_iter(self.spent_us.iter().filter(|it| *it.1 > took / 20));
        parts.sort_by_key(|it| Reverse(it.1));
        let share = |(name, time): (_, &u64)| format!("{name} {}%", time * 100 / took);
        Vec::from_iter(parts.into_iter().map(share)).join(", ")
    }
}

impl TracePage {
    /// Whether [`Self::add`] would copy the request, and not only count it.
    pub fn would_copy(&self, query: &TraceQuery, request: &TracedRequest) -> bool {
        query.by.is_none() && self.requests.len() < PAGE_MAX && query.matches(request)
    }

    /// Adds a request if it matches. A long request comes several times, so sums leave out what they have `seen` of it.
    pub fn add(&mut self, query: &TraceQuery, request: &TracedRequest, seen: &TraceTotals) {
        let mut rest = (*seen != TraceTotals::default()).then(|| request.totals.clone());
        if let Some(rest) = &mut rest {
            rest.combine(seen, u64::saturating_sub);
        }
        let added = rest.as_ref().unwrap_or(&request.totals);
        match query.by.as_deref() {
            _ if !query.matches(request) => {}
            Some("bucket") => self.add_sum(request.bucket.clone(), added),
            Some("caller") => self.add_sum(request.caller.clone(), added),
            Some(_) => self.add_sum([&*request.bucket, &request.key].join("/"), added),
            None if self.requests.len() < PAGE_MAX => self.requests.push(request.clone()),
            None => self.dropped += 1,
        }
    }

    fn add_sum(&mut self, name: String, added: &TraceTotals) {
        let sum = self.sums.entry(name).or_default();
        sum.combine(added, u64::saturating_add);
        if self.sums.len() > PAGE_MAX {
            let mut sums = Vec::from_iter(std::mem::take(&mut self.sums));
            sums.sort_by_cached_key(|(_, sum)| Reverse(sum.took_us()));
            self.sums = sums.drain(..PAGE_MAX / 2).collect();
            let others = self.sums.entry("(others)".to_owned()).or_default();
            for (_, sum) in sums {
                others.combine(&sum, u64::saturating_add);
            }
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.requests.extend(other.requests);
        self.dropped += other.dropped + self.requests.len().saturating_sub(PAGE_MAX) as u64;
        self.requests.truncate(PAGE_MAX);
        self.gateways.extend(other.gateways);
        self.warnings.extend(other.warnings);
        for (name, sum) in other.sums {
            self.add_sum(name, &sum);
        }
    }

    /// How many requests have matched.
    pub fn matched(&self) -> u64 {
        let summed: u64 = self.sums.values().map(|sum| sum.requests).sum();
        summed + self.dropped + self.requests.len() as u64
    }
}

/// Where gateways, which nobody can call, leave requests for readers.
#[derive(Default)]
pub struct TraceBoard {
    kept: [VecDeque<TracedRequest>; 3],
    watches: Vec<(TraceQuery, TracePage, Instant)>,
    heard: BTreeMap<String, Instant>,
}

impl TraceBoard {
    /// Takes a report, and returns what readers are watching.
    pub fn report(&mut self, report: ReportTraceRequest, now: Instant) -> Vec<TraceQuery> {
        self.watches.retain(|watch| now - watch.2 < WATCH_TTL);
        // A process has no name while it starts.
        self.heard
            .retain(|name, at| !name.is_empty() && (now - *at).as_secs() < 600);
        self.heard.insert(report.gateway, now);
        for (severity, request) in report.kept {
            self.kept[severity as usize].truncate(KEPT_MAX - 1);
            self.kept[severity as usize].push_front(request);
        }
        for (query, page) in report.pages {
            if let Some(watch) = self.watches.iter_mut().find(|it| it.0 == query) {
                watch.1.merge(page);
            }
        }
        self.watches.iter().map(|watch| watch.0.clone()).collect()
    }

    /// Searches the kept requests, or starts or continues a watch.
    pub fn read(&mut self, query: &TraceQuery, now: Instant) -> TracePage {
        let mut page = TracePage::default();
        if query.watch.is_none() {
            for request in self.kept.iter().flatten() {
                page.add(query, request, &TraceTotals::default());
            }
        } else if let Some(watch) = self.watches.iter_mut().find(|it| it.0 == *query) {
            (page, watch.2) = (std::mem::take(&mut watch.1), now);
        } else if self.watches.len() < WATCHES_MAX {
            self.watches.push((query.clone(), page.clone(), now));
        } else {
            let warning = format!("{WATCHES_MAX} other traces are running: end one of them");
            page.warnings.insert(warning);
        }
        for (name, _) in self.heard.iter().filter(|it| now - *it.1 > WATCH_TTL) {
            let warning = format!("{name} has stopped reporting: its requests may be missing");
            page.warnings.insert(warning);
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Severity;

    fn request(key: usize, status: u16) -> TracedRequest {
        let mut request = TracedRequest {
            key: key.to_string(),
            status,
            ..TracedRequest::default()
        };
        request.totals.requests = 1;
        request.totals.spent_us.insert("storage".into(), 1);
        request
    }

    #[test]
    fn a_page_is_bounded_but_counts_everything_and_keeps_the_hot_key() {
        for by in [None, Some("key".to_owned())] {
            let query = TraceQuery {
                by,
                ..TraceQuery::default()
            };
            let mut page = TracePage::default();
            for key in 0..3_000_usize {
                let request = request(if key.is_multiple_of(10) { 9_999 } else { key }, 200);
                let copies = page.requests.len() + usize::from(page.would_copy(&query, &request));
                page.add(&query, &request, &TraceTotals::default());
                assert_eq!(page.requests.len(), copies);
            }
            page.merge(page.clone());
            assert_eq!(page.matched(), 6_000);
            assert!(page.requests.len() + page.sums.len() <= PAGE_MAX);
            assert!(query.by.is_none() || page.sums["/9999"].requests == 600);
        }
    }

    #[test]
    fn a_long_request_is_summed_once() {
        let query = TraceQuery {
            by: Some("key".to_owned()),
            ..TraceQuery::default()
        };
        let (mut page, mut running, mut ended) =
            (TracePage::default(), request(1, 0), request(1, 200));
        (
            running.totals.requests,
            running.totals.bytes,
            ended.totals.bytes,
        ) = (0, 3, 5);
        page.add(&query, &running, &TraceTotals::default());
        page.add(&query, &ended, &running.totals);
        assert_eq!(page.sums["/1"], ended.totals);
    }

    #[test]
    fn refusals_crowd_out_no_failure_and_unread_watches_end() {
        let (mut board, now) = (TraceBoard::default(), Instant::now());
        let mut query = TraceQuery::default();
        for number in 0..=WATCHES_MAX {
            query.watch = Some(number.to_string());
            assert_eq!(
                board.read(&query, now).warnings.is_empty(),
                number < WATCHES_MAX
            );
        }
        let mut report = ReportTraceRequest::default();
        report.kept.push((Severity::Failed, request(0, 503)));
        report
            .kept
            .extend((0..3_000).map(|key| (Severity::Refused, request(key, 403))));
        assert!(board.report(report, now + WATCH_TTL).is_empty());
        let page = board.read(&TraceQuery::default(), now + WATCH_TTL);
        assert_eq!(
            (page.requests[0].status, page.matched()),
            (503, KEPT_MAX as u64 + 1)
        );
    }
}
