//! Where things are: positions in the log, locations of records, bodies.

use super::file::SegmentFile;
use std::sync::Arc;

/// A position in the log. Sorts in write order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Position {
    /// The segment's number.
    pub segment: u64,
    /// Bytes from the start of the segment's file.
    pub offset: u64,
}

/// The position of one log record, and the lengths of its metadata and payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Location {
    /// The position of the record's first byte.
    pub position: Position,
    /// The length of the record's metadata (fields and frame checksums), which follows the fixed head.
    pub meta_len: u32,
    /// The length of the record's payload, which follows the metadata.
    pub payload_len: u32,
}

/// Where a row's inline body is, if it has one. Holds the segment file open.
#[derive(Clone, Debug, Default)]
pub struct BodyLocation {
    pub at: Option<BodyExtent>,
}

#[derive(Clone, Debug)]
pub struct BodyExtent {
    /// The segment that holds the body, or `None` if its file was missing at startup.
    pub segment: Option<Arc<SegmentFile>>,
    pub record: Location,
    /// Where in the payload the body begins.
    pub skip: u32,
}

impl BodyLocation {
    /// No body.
    pub fn none() -> Self {
        Self::default()
    }

    /// Length of the body.
    pub fn len(&self) -> u32 {
        self.at
            .as_ref()
            .map_or(0, |at| at.record.payload_len.saturating_sub(at.skip))
    }

    /// Whether there is no body.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
