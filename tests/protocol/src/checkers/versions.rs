//! The versions of a key: is there an order of the operations that agrees with real time and in which every answer is
//! right? The search is that of [`super::linearizability`], over the list of versions in place of one value.
//!
//! A listing is no snapshot: it has to show each version once, all that were there throughout, none that was gone
//! before, and the newest first.

use super::labels::{self, Label, Labels};
use std::collections::{BTreeSet, HashSet};

/// What a client asked of a key with versions. A version is known by the operation that made it, above 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// Put a version in front; a null one takes the place of the null version.
    Put {
        /// Its name.
        writer: u16,
        /// Whether versions are suspended.
        is_null: bool,
        /// Whether it is a delete marker.
        is_marker: bool,
    },
    /// Remove one version for good.
    Remove(u16),
    /// Remove two versions at once, or neither.
    RemoveBoth(u16, u16),
    /// Change the tag or the hold of a version.
    Relabel(u16, Label),
    /// Read the tag and the hold of a version.
    GetLabels(u16),
    /// Remove the null version for good.
    RemoveNull,
    /// Read the newest.
    Get,
    /// Read one version.
    GetVersion(u16),
    /// Read the null version.
    GetNull,
    /// List all.
    List,
}

impl Request {
    /// Whether it changes nothing.
    #[must_use]
    pub const fn is_read(self) -> bool {
        matches!(
            self,
            Self::Get | Self::GetVersion(_) | Self::GetLabels(_) | Self::GetNull | Self::List
        )
    }
}

/// What a client was told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The change is made.
    Done,
    /// The version that a read found.
    Found(Option<u16>),
    /// The labels of a version; `None` if it does not exist.
    Labels(Option<Labels>),
    /// A hold forbids the removal.
    Held,
    /// Those that a listing showed.
    Listed(Vec<u16>),
    /// Nothing was done, and nothing will be.
    NotApplied,
    /// It may have happened, or may yet.
    Unknown,
}

/// One operation of one client.
#[derive(Clone, Debug)]
pub struct Operation {
    /// Which key.
    pub key: usize,
    /// What was asked.
    pub request: Request,
    /// When it was asked.
    pub called: u64,
    /// When it was answered; the greatest number for what never was.
    pub returned: u64,
    /// The answer.
    pub answer: Answer,
}

impl Operation {
    /// Whether it is an acknowledged removal that names this version.
    #[must_use]
    pub fn has_removed(&self, writer: u16) -> bool {
        let is_named = match self.request {
            Request::Remove(one) => one == writer,
            Request::RemoveBoth(one, other) => one == writer || other == writer,
            _ => false,
        };
        is_named && self.answer == Answer::Done
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Version {
    writer: u16,
    is_null: bool,
    is_marker: bool,
    labels: Labels,
}

/// Looks for an order, and holds each listing against the rest.
///
/// # Errors
/// That there is none, or what a listing lacks or has too much; with the history.
pub fn check(history: &[Operation]) -> Result<(), String> {
    let described = |why: String| {
        let mut lines: Vec<&Operation> = history.iter().collect();
        lines.sort_by_key(|op| op.called);
        let lines: Vec<String> = lines.iter().map(|op| describe(op)).collect();
        format!("{why}\n  {}", lines.join("\n  "))
    };
    for op in history {
        if let Answer::Listed(shown) = &op.answer {
            check_listing(history, op, shown).map_err(described)?;
        }
    }
    labels::check(history).map_err(described)?;
    check_order(history).map_err(described)
}

fn describe(op: &Operation) -> String {
    let end = match op.returned {
        u64::MAX => "open".to_owned(),
        end => end.to_string(),
    };
    format!("{}..{end} {:?} -> {:?}", op.called, op.request, op.answer)
}

fn check_order(history: &[Operation]) -> Result<(), String> {
    let steps: Vec<Operation> = history
        .iter()
        .filter(|op| !matches!(op.answer, Answer::NotApplied | Answer::Listed(_)))
        .filter(|op| !(op.answer == Answer::Unknown && op.request.is_read()))
        .cloned()
        .collect();
    if steps.len() > 128 {
        return Err(format!("{} operations are too many to check", steps.len()));
    }
    let must = steps.iter().enumerate();
    let must = must.filter(|(_, op)| op.returned != u64::MAX);
    let mut search = Search {
        must: must.fold(0, |mask, (index, _)| mask | bit(index)),
        steps,
        visited: HashSet::new(),
    };
    match search.explains(0, &[]) {
        true => Ok(()),
        false => Err("no order explains".to_owned()),
    }
}

const fn bit(index: usize) -> u128 {
    1 << index
}

struct Search {
    steps: Vec<Operation>,
    /// The operations that must be in the order.
    must: u128,
    visited: HashSet<(u128, Vec<Version>)>,
}

impl Search {
    /// `versions`: the newest first.
    fn explains(&mut self, done: u128, versions: &[Version]) -> bool {
        if done & self.must == self.must {
            return true;
        }
        if !self.visited.insert((done, versions.to_vec())) {
            return false;
        }
        let open: Vec<usize> = (0..self.steps.len())
            .filter(|index| done & bit(*index) == 0)
            .collect();
        let returns = open.iter().map(|index| self.steps[*index].returned);
        let earliest_return = returns.min().unwrap_or(u64::MAX);
        for index in open {
            if self.steps[index].called > earliest_return {
                continue;
            }
            if let Some(after) = apply(&self.steps[index], versions)
                && self.explains(done | bit(index), &after)
            {
                return true;
            }
        }
        false
    }
}

/// The versions after a step, if its answer is right over these.
fn apply(step: &Operation, versions: &[Version]) -> Option<Vec<Version>> {
    let without = |is_gone: &dyn Fn(&Version) -> bool| -> Vec<Version> {
        let left = versions.iter().filter(|version| !is_gone(version));
        left.copied().collect()
    };
    let reads = |found: Option<&Version>| {
        let found = Answer::Found(found.map(|version| version.writer));
        (step.answer == found).then(|| versions.to_vec())
    };
    let removes = |named: [u16; 2]| {
        let is_named = |version: &Version| named.contains(&version.writer);
        let is_held = versions.iter().any(|it| is_named(it) && it.labels.is_held);
        (is_held == (step.answer == Answer::Held)).then(|| without(&|it| is_named(it) && !is_held))
    };
    let place_of = |writer| versions.iter().position(|it| it.writer == writer);
    match step.request {
        Request::Put {
            writer,
            is_null,
            is_marker,
        } => {
            let mut after = without(&|version| is_null && version.is_null);
            let version = Version {
                writer,
                is_null,
                is_marker,
                labels: Labels::default(),
            };
            after.insert(0, version);
            Some(after)
        }
        Request::Remove(writer) => removes([writer; 2]),
        Request::RemoveBoth(one, other) => removes([one, other]),
        Request::Relabel(writer, label) => {
            let (mut after, place) = (versions.to_vec(), place_of(writer));
            if let Some(place) = place {
                after[place].labels = after[place].labels.with(label);
            }
            (place.is_none() == (step.answer == Answer::Labels(None))).then_some(after)
        }
        Request::GetLabels(writer) => {
            let found = place_of(writer).map(|place| versions[place].labels);
            (step.answer == Answer::Labels(found)).then(|| versions.to_vec())
        }
        Request::RemoveNull => Some(without(&|version| version.is_null)),
        Request::Get => reads(versions.first().filter(|newest| !newest.is_marker)),
        Request::GetVersion(writer) => {
            reads(versions.iter().find(|version| version.writer == writer))
        }
        Request::GetNull => reads(versions.iter().find(|version| version.is_null)),
        Request::List => None,
    }
}

fn check_listing(history: &[Operation], listing: &Operation, shown: &[u16]) -> Result<(), String> {
    let named: BTreeSet<u16> = shown.iter().copied().collect();
    if named.len() < shown.len() {
        return Err(format!("a listing shows a version twice: {shown:?}"));
    }
    let was_seen = |writer: u16| {
        history.iter().any(|op| {
            op.returned < listing.called
                && match (&op.request, &op.answer) {
                    (Request::Put { writer: own, .. }, Answer::Done) => *own == writer,
                    (_, Answer::Found(Some(found))) => *found == writer,
                    (_, Answer::Listed(found)) => found.contains(&writer),
                    _ => false,
                }
        })
    };
    for put in history {
        let Request::Put {
            writer, is_null, ..
        } = put.request
        else {
            continue;
        };
        let removes = |op: &&Operation| match op.request {
            Request::Remove(other) => other == writer,
            Request::RemoveBoth(one, other) => one == writer || other == writer,
            Request::RemoveNull => is_null,
            Request::Put {
                writer: other,
                is_null: takes_place,
                ..
            } => is_null && takes_place && other != writer,
            _ => false,
        };
        let mut removals = history.iter().filter(removes);
        let may_be_gone = removals.any(|op| {
            op.called < listing.returned
                && !matches!(op.answer, Answer::NotApplied | Answer::Held)
                && op.returned > put.called
        });
        if was_seen(writer) && !may_be_gone && !named.contains(&writer) {
            return Err(format!("a listing lacks version {writer}: {shown:?}"));
        }
        let mut ends = history.iter().filter(removes);
        // A removal by name says that it was there, or never will be again.
        let is_gone = ends.any(|op| {
            op.answer == Answer::Done && op.returned < listing.called && op.called > put.returned
        });
        if named.contains(&writer) && (is_gone || put.answer == Answer::NotApplied) {
            return Err(format!(
                "a listing shows version {writer}, which is gone: {shown:?}"
            ));
        }
    }
    let order: Vec<&Operation> = shown
        .iter()
        .filter_map(|writer| {
            history
                .iter()
                .find(|op| matches!(op.request, Request::Put { writer: own, .. } if own == *writer))
        })
        .collect();
    if order.len() < shown.len() {
        return Err(format!("a listing shows what nobody wrote: {shown:?}"));
    }
    for pair in order.windows(2) {
        if pair[0].returned < pair[1].called {
            return Err(format!("a listing shows an older version first: {shown:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(called: u64, request: Request, answer: Answer) -> Operation {
        Operation {
            key: 0,
            request,
            called,
            returned: called + 1,
            answer,
        }
    }

    fn put(called: u64, writer: u16) -> Operation {
        let request = Request::Put {
            writer,
            is_null: false,
            is_marker: false,
        };
        op(called, request, Answer::Done)
    }

    fn null(called: u64, writer: u16) -> Operation {
        let request = Request::Put {
            writer,
            is_null: true,
            is_marker: false,
        };
        op(called, request, Answer::Done)
    }

    fn found(called: u64, request: Request, writer: Option<u16>) -> Operation {
        op(called, request, Answer::Found(writer))
    }

    fn listed(called: u64, shown: &[u16]) -> Operation {
        op(called, Request::List, Answer::Listed(shown.to_vec()))
    }

    #[test]
    fn the_version_before_is_the_newest_when_the_newest_is_removed() {
        let start = [
            put(0, 1),
            put(10, 2),
            op(20, Request::Remove(2), Answer::Done),
        ];
        let with = |last: Operation| [&start[..], &[last]].concat();
        assert!(check(&with(found(30, Request::Get, Some(1)))).is_ok());
        for wrong in [Some(2), None] {
            assert!(check(&with(found(30, Request::Get, wrong))).is_err());
        }
        assert!(check(&with(listed(30, &[1]))).is_ok());
        for wrong in [&[2, 1][..], &[], &[1, 1]] {
            assert!(check(&with(listed(30, wrong))).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_delete_marker_hides_and_keeps() {
        let marker = Request::Put {
            writer: 2,
            is_null: false,
            is_marker: true,
        };
        let start = [put(0, 1), op(10, marker, Answer::Done)];
        let with = |last: Operation| [&start[..], &[last]].concat();
        assert!(check(&with(found(20, Request::Get, None))).is_ok());
        assert!(check(&with(found(20, Request::Get, Some(1)))).is_err());
        assert!(check(&with(found(20, Request::GetVersion(1), Some(1)))).is_ok());
        assert!(check(&with(found(20, Request::GetVersion(1), None))).is_err());
        assert!(check(&with(listed(20, &[2, 1]))).is_ok());
        assert!(check(&with(listed(20, &[1, 2]))).is_err());
    }

    #[test]
    fn a_null_version_takes_the_place_of_the_one_before() {
        let start = [null(0, 1), put(10, 2), null(20, 3)];
        let with = |last: Operation| [&start[..], &[last]].concat();
        assert!(check(&with(found(30, Request::GetNull, Some(3)))).is_ok());
        assert!(check(&with(found(30, Request::GetVersion(1), None))).is_ok());
        assert!(check(&with(found(30, Request::GetVersion(1), Some(1)))).is_err());
        assert!(check(&with(listed(30, &[3, 2]))).is_ok());
        assert!(check(&with(listed(30, &[3, 2, 1]))).is_err());
    }

    #[test]
    fn what_was_never_answered_may_be_there_or_not_but_does_not_come_and_go() {
        let mut open = put(0, 1);
        open.returned = u64::MAX;
        open.answer = Answer::Unknown;
        let reads = |first, second| {
            [
                open.clone(),
                found(10, Request::GetVersion(1), first),
                found(20, Request::GetVersion(1), second),
            ]
        };
        assert!(check(&reads(None, Some(1))).is_ok());
        assert!(check(&reads(Some(1), Some(1))).is_ok());
        assert!(check(&reads(Some(1), None)).is_err());
    }
}
