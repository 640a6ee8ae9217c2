//! The verdict of `status` agrees with its counts, and the overview with both of its parts.

use super::*;
use axum::body::Bytes;
use ringfort_catalog::testing::layout;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_ring::id::{DiskId, Epoch, NodeId};
use ringfort_ring::level::Level;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{CallError, NodeError, NodeErrorCode};
use ringfort_wire::message::{self, DiskStatus, NodeStatusReply, PingReply, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::watch;

/// A node whose disk works.
struct WorkingDisk(DiskId);

impl Transport for WorkingDisk {
    fn send(
        &self,
        node: NodeId,
        _: Lane,
        request: message::Request,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<Result<(Response, Bytes), CallError>> {
        let disk = DiskStatus {
            id: self.0,
            writes_closed: None,
            rows: 0,
            chunks: 0,
            live_bytes: 0,
            garbage_bytes: 0,
            free_bytes: 0,
            total_bytes: 0,
            missing_chunks: 0,
            recovery: Vec::new(),
        };
        let response = match request {
            message::Request::Ping(_) => Ok(Response::Ping(PingReply {
                clock_ms: 0,
                layout_version: 1,
                horizon_wait_ms: 0,
                serving: vec![self.0],
            })),
            message::Request::NodeStatus(_) => Ok(Response::NodeStatus(NodeStatusReply {
                node,
                release: "x".to_owned(),
                uptime_s: 1,
                layout_version: 1,
                disks: vec![disk],
            })),
            other => Err(NodeError::new(NodeErrorCode::UnknownRequest, other.name()).into()),
        };
        Box::pin(async move { response.map(|it| (it, Bytes::new())) })
    }
}

/// A disk that returns as an old copy gives up its replicas, but goes on answering.
#[tokio::test(start_paused = true)]
async fn replicas_that_a_working_disk_has_given_up_make_no_quorum() {
    for (given_up, without_quorum, reason) in [
        (Epoch(0), 0, "every partition has a quorum"),
        (Epoch(1), 1, "1 of 1 partitions lack a quorum"),
    ] {
        let mut layout = layout(Level::NEWEST);
        layout.disks[0].given_up = given_up;
        let node = Arc::new(WorkingDisk(layout.disks[0].id));
        let (_, known) = watch::channel(Some(Arc::new(layout)));
        let options = CoordinatorOptions::default();
        let coordinator = Arc::new(Coordinator::new(node, known, Environment::os(), options));
        coordinator.watch_nodes(watch::channel(true).1).await;
        let process = Process::with(Catalog::new(coordinator, "us-east-1"), TOKEN);
        let bearer = format!("Bearer {TOKEN}");
        let reply = process
            .send("GET status", &[("authorization", &bearer)], &Value::Null)
            .await;
        assert_eq!(reply.body["partitions"]["without_quorum"], without_quorum);
        let said = reply.body["reason"].as_str().unwrap();
        assert!(said.starts_with(reason), "{said}");
        assert_eq!(reply.body["is_ready"], without_quorum == 0);
    }
}

/// A node that counts the requests for its status, and may never list its jobs.
struct Observed {
    node: WorkingDisk,
    looks: AtomicUsize,
    hangs: bool,
}

impl Transport for Observed {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: message::Request,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<Result<(Response, Bytes), CallError>> {
        if self.hangs && matches!(request, message::Request::ListJobs(_)) {
            return Box::pin(std::future::pending());
        }
        let is_look = matches!(request, message::Request::NodeStatus(_));
        self.looks.fetch_add(is_look.into(), Relaxed);
        self.node.send(node, lane, request, body, timeout)
    }
}

#[tokio::test(start_paused = true)]
async fn the_overview_asks_each_node_once_and_outlasts_a_check_that_hangs() {
    for hangs in [false, true] {
        let mut layout = layout(Level::NEWEST);
        layout.disks[0].given_up = Epoch(1);
        let node = Arc::new(Observed {
            node: WorkingDisk(layout.disks[0].id),
            looks: AtomicUsize::new(0),
            hangs,
        });
        let (_, known) = watch::channel(Some(Arc::new(layout)));
        let options = CoordinatorOptions::default();
        let coordinator = Coordinator::new(node.clone(), known, Environment::os(), options);
        let process = Process::with(Catalog::new(Arc::new(coordinator), "us-east-1"), TOKEN);
        let bearer = format!("Bearer {TOKEN}");
        let headers = [("authorization", bearer.as_str())];
        let get = async |route| process.send(route, &headers, &Value::Null).await.body;
        let both = get("GET overview").await;
        assert_eq!(node.looks.load(Relaxed), 1);
        assert_eq!(both["status"]["partitions"]["without_quorum"], 1);
        if hangs {
            assert_eq!(both["report"], Value::Null);
        } else {
            assert_eq!(both["report"]["state"], "critical");
            assert_eq!(
                both["report"]["findings"],
                get("GET doctor").await["findings"]
            );
        }
    }
}
