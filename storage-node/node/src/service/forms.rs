//! Refuses to store data in a format that some process in the cluster might not understand. The layout's feature level says which
//! formats all of them can read.

use ringfort_ring::layout::Layout;
use ringfort_ring::level::{self, Level};
use ringfort_types::form::level_of;
use ringfort_wire::error::{NodeError, NodeErrorCode};

/// Fails if the format of `state` needs a higher feature level than the cluster has reached.
pub(super) fn admit(layout: Option<&Layout>, state: &[u8]) -> Result<(), NodeError> {
    let reached = layout.map_or(Level::FIRST, |layout| layout.level);
    match level_of(state) {
        Some(needed) if needed > reached => Err(NodeError::new(
            NodeErrorCode::Unavailable,
            format!(
                "the value needs feature level {needed}, but this node only knows of level {reached}: it can be stored when \
                 the node has the newest layout"
            ),
        )),
        _ => Ok(()),
    }
}

/// Whether the cluster's feature level allows links, which are chunks that share another chunk's bytes. Earlier releases cannot
/// open a disk that contains a link.
pub(super) fn admits_links(layout: Option<&Layout>) -> bool {
    layout.is_some_and(|layout| layout.level >= level::CHUNK_LINKS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::tests::layout;
    use ringfort_ring::id::DiskId;
    use ringfort_types::form::ExtensionTag;
    use ringfort_types::manifest::KeyState;

    #[test]
    fn links_wait_for_their_feature_level() {
        let mut layout = layout(DiskId::from_u128(1));
        for (level, is_admitted) in [(3, false), (4, true)] {
            layout.level = Level(level);
            assert_eq!(admits_links(Some(&layout)), is_admitted);
        }
        assert!(!admits_links(None));
    }

    #[test]
    fn a_form_waits_for_its_feature_level() {
        let later = KeyState {
            extensions: vec![(ExtensionTag::new(Level(1), 7).tag(), vec![1])].into(),
            ..KeyState::default()
        };
        let mut layout = layout(DiskId::from_u128(1));
        assert_eq!(admit(Some(&layout), &KeyState::default().encode()), Ok(()));
        let told = admit(Some(&layout), &later.encode()).map_err(|why| why.code);
        assert_eq!(told, Err(NodeErrorCode::Unavailable));
        layout.level = Level(1);
        assert_eq!(admit(Some(&layout), &later.encode()), Ok(()));
    }
}
