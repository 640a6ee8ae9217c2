//! Answers a survey of all change feeds for each of the node's disks.

use crate::node::Node;
use futures_util::future::join_all;
use ringfort_wire::message::{SurveyFeedsReply, SurveyFeedsRequest};

pub(super) async fn survey(node: &Node, request: &SurveyFeedsRequest) -> SurveyFeedsReply {
    let layout = node.layout();
    let layout = layout
        .as_deref()
        .filter(|it| it.version == request.layout_version);
    // Skip unconfirmed disks, which may be old copies with outdated data.
    let disks = node.disks_open().into_iter().filter(|it| it.is_confirmed());
    let surveys = disks.map(|disk| {
        let seen = request.marks.iter().find(|(of, _)| *of == disk.id());
        disk.survey_feeds(layout, seen.map(|(_, mark)| *mark))
    });
    let surveys: Vec<_> = surveys.collect();
    // A disk that fails is left out, like a node that does not answer.
    SurveyFeedsReply {
        disks: join_all(surveys).await.into_iter().flatten().collect(),
    }
}
