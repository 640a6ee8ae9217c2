//! Answers a gateway's poll for news in the change feeds, which record the writes to a bucket as events.
//!
//! Each disk reports which events still wait to be published to an event log, and which logs have changed since the last poll.

use crate::node::Node;
use futures_util::future::join_all;
use ringfort_wire::message::{SurveyFeedsReply, SurveyFeedsRequest};

pub(super) async fn survey(node: &Node, request: &SurveyFeedsRequest) -> SurveyFeedsReply {
    let layout = node.layout();
    let layout = layout
        .as_deref()
        .filter(|it| it.version == request.layout_version);
    // Skip disks whose start the cluster has not confirmed. They may be rolled-back snapshots with outdated data.
    let disks = node.disks_open().into_iter().filter(|it| it.is_confirmed());
    let surveys = disks.map(|disk| {
        let seen = request.marks.iter().find(|(of, _)| *of == disk.id());
        disk.survey_feeds(layout, seen.map(|(_, mark)| *mark))
    });
    let surveys: Vec<_> = surveys.collect();
    // Omit disks that failed. To the caller, that is the same as if their node had not answered.
    SurveyFeedsReply {
        disks: join_all(surveys).await.into_iter().flatten().collect(),
    }
}
