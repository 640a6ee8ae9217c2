//! Refuses to store data in a format that some process in the cluster might not understand. The layout's feature level says which
//! formats all of them can read.

use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::tests::layout;
    use ringfort_ring::id::DiskId;
    use ringfort_types::form::ExtensionTag;
    use ringfort_types::manifest::KeyState;

    #[test]
    fn a_form_waits_for_its_feature_level() {
        let later = KeyState {
            extensions: vec![(ExtensionTag::new(Level::NEWEST, 7).tag(), vec![1])].into(),
            ..KeyState::default()
        };
        let mut layout = layout(DiskId::from_u128(1));
        assert_eq!(admit(Some(&layout), &KeyState::default().encode()), Ok(()));
        let told = admit(Some(&layout), &later.encode()).map_err(|why| why.code);
        assert_eq!(told, Err(NodeErrorCode::Unavailable));
        layout.level = Level::NEWEST;
        assert_eq!(admit(Some(&layout), &later.encode()), Ok(()));
    }
}
