//! Sends this process's traced requests to the control nodes, and reads traces from them (docs/internals/design/trace.md).
//!
//! Each control node collects requests on a *board*, which readers query. A *watch* is a query that a reader follows live.

use crate::Coordinator;
use futures_util::future::join_all;
use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_wire::link::Pulse;
use ringfort_wire::message::{
    Call, ReportTraceRequest, Severity, TracePage, TraceQuery, TraceTotals, TracedRequest,
};
use ringfort_wire::task::boxed;
use ringfort_wire::trace::TraceBoard;
use std::mem::take;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Collects this process's traced requests until they are reported.
#[derive(Default)]
pub struct Tracer {
    /// The number of reporting rounds so far, about one per second. Requests use it as a cheap clock.
    pub round: AtomicU32,
    pub is_watched: AtomicBool,
    /// The number of requests of each severity in the current round.
    counts: [AtomicU32; 3],
    unsent: Mutex<ReportTraceRequest>,
    /// A local collection of traced requests, so that readers in this process need no control node.
    board: Mutex<TraceBoard>,
}

impl Tracer {
    /// Counts a request, and returns how many of the same severity came before it in this round.
    pub fn count(&self, severity: Severity) -> u32 {
        self.counts[severity as usize].fetch_add(1, Relaxed)
    }

    /// Adds a finished request to the live traces that it matches. With `kept`, also stores it for later queries. Never waits for
    /// a reader.
    ///
    /// `complete` fills in the details that filters and totals do not need. It is called only if the request is copied.
    pub fn record(
        &self,
        request: &mut TracedRequest,
        seen: &TraceTotals,
        kept: Option<Severity>,
        complete: impl FnOnce(&mut TracedRequest),
    ) {
        let mut unsent = self.unsent.lock();
        let mut pages = unsent.pages.iter();
        if kept.is_some() || pages.any(|(query, page)| page.would_copy(query, request)) {
            request.gateway.clone_from(&unsent.gateway);
            complete(request);
        }
        for (query, page) in &mut unsent.pages {
            page.add(query, request, seen);
        }
        unsent.kept.extend(kept.map(|it| (it, request.clone())));
    }
}

impl Coordinator {
    pub fn tracer(&self) -> &Tracer {
        &self.inner.tracer
    }

    /// Every second, reports the traced requests to the control nodes, and learns which queries their readers are watching.
    #[boxed]
    pub async fn report_traces(self) {
        let tracer = self.tracer();
        let pulse = Pulse::new(self.environment().now_ms());
        // Pairs each live query with the control node that receives its matching requests. `None` means that the requests stay in
        // this process. A query has only one route, so that no reader sees a request twice.
        let mut routes: Vec<(TraceQuery, Option<NodeId>)> = Vec::new();
        let blank = |it: &(TraceQuery, TracePage)| (it.0.clone(), TracePage::default());

        loop {
            self.publish_latencies(tracer.round.fetch_add(1, Relaxed));
            tracer.counts.iter().for_each(|it| it.store(0, Relaxed));
            if tracer.unsent.lock().gateway.is_empty() {
                tracer.unsent.lock().gateway = self.process_name().unwrap_or_default();
            }

            // Take what has been collected, and leave blank pages for the requests that finish meanwhile.
            let (mut pages, report) = {
                let mut unsent = tracer.unsent.lock();
                let pages = take(&mut unsent.pages);
                let kept = take(&mut unsent.kept);
                let report = unsent.clone();
                unsent.pages.extend(pages.iter().map(blank));
                (pages, ReportTraceRequest { kept, ..report })
            };

            // Report to this process's own trace board and to every control node. Each replies with the queries that its readers
            // are following live.
            let sent = Vec::from_iter(pages.iter().map(|it| (it.0.clone(), it.1.matched())));
            let is_for = |query: &TraceQuery, board| routes.contains(&(query.clone(), board));
            let mut report_for = |board| ReportTraceRequest {
                pages: pages.extract_if(.., |it| is_for(&it.0, board)).collect(),
                ..report.clone()
            };
            let own = tracer.board.lock().report(report_for(None), Instant::now());
            let mut wanted = Vec::from_iter(own.into_iter().map(|query| (query, None)));
            let mut lost: Vec<&(TraceQuery, u64)> = Vec::new();
            for (node, reply) in self.ask_boards(|node| report_for(Some(node))).await {
                if reply.is_none() {
                    lost.extend(sent.iter().filter(|it| is_for(&it.0, Some(node))));
                }
                for query in reply.unwrap_or_default() {
                    if !wanted.iter().any(|it| it.0 == query) {
                        wanted.push((query, Some(node)));
                    }
                }
            }

            // Keep a page of unsent traces for each query that is still watched. Traces that went to an unresponsive control node
            // count as dropped.
            routes = wanted;
            {
                let pages = &mut tracer.unsent.lock().pages;
                let mut earlier = take(pages);
                for (query, _) in &routes {
                    let begun = earlier.iter_mut().find(|it| it.0 == *query);
                    let mut page = begun.map(|it| take(&mut it.1)).unwrap_or_default();
                    let lost = lost.iter().find(|it| it.0 == *query);
                    page.dropped += lost.map_or(0, |it| it.1);
                    page.gateways.insert(report.gateway.clone());
                    pages.push((query.clone(), page));
                }
            }

            tracer.is_watched.store(!routes.is_empty(), Relaxed);
            ringfort_jobs::report::pass_finished();
            pulse.wait(Duration::from_secs(1)).await;
        }
    }

    /// The name under which this process reports; `None` while it starts.
    pub fn process_name(&self) -> Option<String> {
        match self.process_report().nodes.first() {
            Some(node) => Some(self.layout()?.node(*node)?.1.name.clone()),
            None => Some(self.inner.gateway.get()?.1.clone()),
        }
    }

    /// Returns the traced requests that match a query, from this process and all control nodes, oldest first.
    #[boxed]
    pub async fn read_trace(&self, query: TraceQuery) -> TracePage {
        let mut page = self.tracer().board.lock().read(&query, Instant::now());
        let replies = self.ask_boards(|_| query.clone()).await;
        let warning = match replies.iter().any(|it| it.1.is_none()) {
            true => Some("a control node does not answer: requests may be missing"),
            false if replies.is_empty() => {
                Some("the cluster has not formed yet, so only this process is traced")
            }
            false => None,
        };
        for other in replies.into_iter().filter_map(|it| it.1) {
            if query.watch.is_some() {
                page.merge(other);
            } else if other.matched() >= page.matched() {
                // Every control node gets the same slow and failed requests, so merging the pages would duplicate them. Use the
                // page with the most matches.
                page = other;
            }
        }
        page.warnings.extend(warning.map(str::to_owned));
        page.requests.sort_by_key(|request| request.at_ms);
        page
    }

    /// Sends each control node a request, and waits briefly for the replies.
    pub async fn ask_boards<C: Call>(
        &self,
        mut request: impl FnMut(NodeId) -> C,
    ) -> Vec<(NodeId, Option<C::Reply>)> {
        let layout = self.layout();
        let mut calls = Vec::new();
        for node in layout.map(|it| it.control_ids().0).unwrap_or_default() {
            let call = timeout(Duration::from_secs(2), self.ask_node(node, request(node)));
            calls.push(async move { (node, call.await.ok().and_then(Result::ok)) });
        }
        join_all(calls).await
    }
}
