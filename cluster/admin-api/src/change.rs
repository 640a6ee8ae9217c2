//! A requested layout change, with the names that people use.

pub(crate) mod resolve;

use crate::endpoints;
use crate::layout::{Changed, LayoutPlan};
use ringfort_ring::change::{Change, LayoutChange};
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::NodeStanding;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Shows what a layout change would move.
    pub PostLayoutPlan: POST "/admin/v1/layout/plan",
        body: ChangeRequest, response: LayoutPlan;

    /// Changes the layout.
    pub PostLayoutChange: POST "/admin/v1/layout/changes",
        body: ChangeRequest, response: Changed;
}

/// The code of the refusal that a change gets while a returning disk is being checked.
pub const CHECK_PENDING: &str = "CheckPending";

/// Changes, all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// In this order. None at all, in a plan: what is in progress.
    pub changes: Vec<WantedChange>,
    /// For a plan: the rate at which a node takes in, in bytes a second; `None`: the storage nodes' default.
    #[serde(default)]
    pub node_bytes_per_s: Option<u64>,
    /// The id of the preview that the operator has confirmed. The request is refused if its loss has grown since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum WantedChange {
    /// The disks of a node, or one disk, get their whole size as weight. A disk that is out comes back in, once it has passed a
    /// check. Until then, the change is refused with the code `CheckPending`: repeat it.
    Use {
        /// The node or disk.
        what: String,
    },
    /// A disk gets a weight.
    Weight {
        /// The disk.
        disk: String,
        /// Its weight.
        bytes: u64,
    },
    /// The disks of a node, or one disk, give up their partitions.
    Drain {
        /// The node or disk.
        what: String,
    },
    /// A node moves to a zone.
    Zone {
        /// The node.
        node: String,
        /// The zone.
        zone: String,
    },
    /// A node takes part (again).
    In {
        /// The node.
        node: String,
    },
    /// A node is worked on: it is never out by itself.
    Maintenance {
        /// The node.
        node: String,
    },
    /// A node or disk is lost: its partitions are rebuilt elsewhere. A disk comes back only through `use`.
    Out {
        /// The node or disk.
        what: String,
    },
    /// A node or disk that holds nothing leaves the layout.
    Remove {
        /// The node or disk.
        what: String,
    },
    /// The certificate of a gateway, or of a node that has left the layout, stops working.
    Revoke {
        /// The whole id of the process.
        id: String,
    },
    /// N.
    Replicas {
        /// 1, 3 or 5.
        count: u8,
    },
    /// The nodes that decide the layout.
    Control {
        /// 1, 3 or 5 nodes.
        nodes: Vec<String>,
    },
    /// The feature level rises.
    Level {
        /// To this one.
        to: u8,
    },
    /// A storage class gets a meaning. Without replicas, code and zones, it means the same as `STANDARD`.
    Class {
        /// S3's name of the class.
        name: String,
        /// 1, 3 or 5; `None`: as many as the cluster has.
        #[serde(default)]
        replicas: Option<u8>,
        /// The erasure code for new objects, such as `4+2`, or `none`. `STANDARD` can have one too.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        code: Option<String>,
        /// The zones that may hold its data; empty: all.
        #[serde(default)]
        zones: Vec<String>,
    },
    /// Moves that only balance stop.
    Pause,
    /// And go on.
    Resume,
    /// Moves go back, but for repair, and weights to what they were before.
    Abort,
}

/// The ids of the nodes that a change gives up.
pub fn nodes_out(change: &LayoutChange) -> Vec<String> {
    let LayoutChange::Apply(changes) = change else {
        return Vec::new();
    };
    let given_up = changes.iter().filter_map(|change| match change {
        Change::SetStanding {
            node,
            standing: NodeStanding::Out,
        } => Some(node.to_string()),
        _ => None,
    });
    given_up.collect()
}

/// A disk's id, as short as people are shown it.
pub fn short_id(id: DiskId) -> String {
    id.to_string().chars().take(8).collect()
}
