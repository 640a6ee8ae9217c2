//! Tags and legal holds that were acknowledged stay until another request changes them.

use super::versions::{Answer, Operation, Request};

/// What can change about a version.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Labels {
    /// Its tags, one bit each.
    pub tags: u64,
    /// Whether it is under a legal hold.
    pub is_held: bool,
}

/// A change of one label.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Label {
    /// Adds a tag. Unlike in S3, the others stay, so that no later request hides the loss of one.
    Tag(u16),
    /// Sets or lifts the hold.
    Hold(bool),
}

impl Labels {
    /// The labels after a change.
    #[must_use]
    pub const fn with(self, label: Label) -> Self {
        match label {
            Label::Tag(tag) => Self {
                tags: self.tags | 1 << (tag % 64),
                ..self
            },
            Label::Hold(is_held) => Self { is_held, ..self },
        }
    }
}

/// Holds every read of labels against the changes that were acknowledged before it.
///
/// # Errors
/// The change that was lost.
pub fn check(history: &[Operation]) -> Result<(), String> {
    for read in history {
        let (Request::GetLabels(version), Answer::Labels(found)) = (read.request, &read.answer)
        else {
            continue;
        };
        let changes = history.iter().filter_map(|op| match op.request {
            Request::Relabel(of, label) if of == version && op.called <= read.returned => {
                Some((op, label))
            }
            _ => None,
        });
        for (change, label) in changes.clone() {
            // The change itself is among them.
            let mut rivals = changes.clone().filter(|(op, other)| {
                op.returned >= change.called
                    && (*other == label
                        || matches!((other, label), (Label::Hold(_), Label::Hold(_))))
            });
            let is_explained = rivals.any(|(_, other)| match found {
                Some(found) => found.with(other) == *found,
                None => other != Label::Hold(true),
            });
            if change.answer == Answer::Done && change.returned < read.called && !is_explained {
                return Err(format!(
                    "the acknowledged {label:?} of version {version} is lost: {found:?}"
                ));
            }
        }
    }
    Ok(())
}
