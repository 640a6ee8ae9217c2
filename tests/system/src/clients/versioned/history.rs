//! What S3 clients saw of one key's versions, translated for [`checkers::versions`](crate::checkers::versions).
//!
//! The checker names a version by the write that made it. Here that is the write's position in the history.

use super::requests::{NULL, Shown};
use crate::checkers::versions::{self, Answer, Operation, Request};
use crate::clients::client::{Conditional, Exchange};
use crate::recorded::line::Outcome;
use crate::recorded::{Report, Violation};

/// The name of a version that no write made. The checker rejects any answer that shows it.
const NOBODY: u16 = 0;

pub(super) struct History {
    pub(super) key: String,
    pub(super) events: Vec<Event>,
}

pub(super) struct Event {
    pub(super) called: u64,
    pub(super) returned: u64,
    pub(super) outcome: Outcome,
    pub(super) what: What,
}

pub(super) enum What {
    /// A delete marker has no `etag`. Only an acknowledged write has an `id`.
    Put {
        etag: Option<String>,
        id: Option<String>,
    },
    Remove(String),
    Get {
        id: Option<String>,
        found: Option<Shown>,
    },
    List(Vec<Shown>),
}

impl Event {
    pub(super) fn of_write(exchange: &Exchange, what: What) -> Self {
        let (_, outcome) = exchange.outcome(Conditional::No);
        Self {
            called: exchange.called,
            returned: match outcome {
                Outcome::Unknown => u64::MAX,
                _ => exchange.returned,
            },
            outcome,
            what,
        }
    }

    fn made_id(&self) -> Option<&str> {
        match &self.what {
            What::Put { id, .. } => id.as_deref(),
            _ => None,
        }
    }

    fn shown(&self) -> &[Shown] {
        match &self.what {
            What::Get { found, .. } => found.as_slice(),
            What::List(listed) => listed,
            What::Put { .. } | What::Remove(_) => &[],
        }
    }

    fn writes(&self, wanted: Option<&String>) -> bool {
        matches!(&self.what, What::Put { etag, .. } if etag.as_ref() == wanted)
    }
}

impl History {
    pub(super) fn new(key: String) -> Self {
        Self {
            key,
            events: Vec::new(),
        }
    }

    /// The ids that writes were given, except `null`.
    pub(super) fn acknowledged_ids(&self) -> Vec<String> {
        let ids = self.events.iter().filter_map(Event::made_id);
        ids.filter(|id| *id != NULL).map(str::to_owned).collect()
    }

    pub(super) fn has_null_marker(&self) -> bool {
        self.find(|it| it.writes(None) && it.made_id() == Some(NULL))
            .is_some()
    }

    pub(super) fn check(&self) -> Report {
        let writes = |outcome| {
            let is_write = |it: &&Event| matches!(it.what, What::Put { .. } | What::Remove(_));
            self.events
                .iter()
                .filter(is_write)
                .filter(|it| it.outcome == outcome)
                .count()
        };
        let violation = self.find_order().err().map(|why| Violation {
            key: self.key.clone(),
            promise: "no version is lost, resurrected or listed twice",
            excerpt: why.lines().map(str::to_owned).collect(),
        });
        Report {
            operations: self.events.len(),
            keys: 1,
            acknowledged: writes(Outcome::Ok),
            unknown: writes(Outcome::Unknown),
            refused: writes(Outcome::Refused),
            violations: violation.into_iter().collect(),
            ..Report::default()
        }
    }

    fn find_order(&self) -> Result<(), String> {
        let events = (1..).zip(&self.events);
        let operations: Vec<_> = events.map(|(name, it)| self.operation(name, it)).collect();
        versions::check(&operations)
    }

    fn operation(&self, name: u16, event: &Event) -> Operation {
        let named = |id: &str| self.find(|it| it.made_id() == Some(id)).unwrap_or(NOBODY);
        let request = match &event.what {
            What::Put { etag, id } => Request::Put {
                writer: name,
                is_null: id.as_deref().unwrap_or_else(|| self.shown_id(name)) == NULL,
                is_marker: etag.is_none(),
            },
            What::Remove(id) if id == NULL => Request::RemoveNull,
            What::Remove(id) => Request::Remove(named(id)),
            What::Get { id, .. } => match id.as_deref() {
                None => Request::Get,
                Some(NULL) => Request::GetNull,
                Some(id) => Request::GetVersion(named(id)),
            },
            What::List(_) => Request::List,
        };
        let mut shown = event.shown().iter().map(|it| self.writer_of(it));
        let answer = match (&event.what, event.outcome) {
            (What::Get { .. }, _) => Answer::Found(shown.next()),
            (What::List(_), _) => Answer::Listed(shown.collect()),
            (_, Outcome::Ok) => Answer::Done,
            (_, Outcome::Unknown) => Answer::Unknown,
            (_, Outcome::No | Outcome::Refused) => Answer::NotApplied,
        };
        Operation {
            key: 0,
            request,
            called: event.called,
            returned: event.returned,
            answer,
        }
    }

    /// The id that reads showed for an unacknowledged write. If none showed it, not even the last listing, it either never
    /// happened or was a null version that has been replaced: clients cannot remove a version whose id they do not know.
    fn shown_id(&self, writer: u16) -> &str {
        let mut shown = self.events.iter().flat_map(Event::shown);
        shown
            .find(|it| self.writer_of(it) == writer)
            .map_or(NULL, |it| &it.id)
    }

    fn writer_of(&self, shown: &Shown) -> u16 {
        let etag = shown.etag.as_ref();
        self.find(|it| it.writes(etag) && it.made_id() == Some(&shown.id))
            .or_else(|| self.find(|it| it.writes(etag) && it.outcome == Outcome::Unknown))
            .unwrap_or(NOBODY)
    }

    fn find(&self, is_wanted: impl Fn(&Event) -> bool) -> Option<u16> {
        let mut events = (1..).zip(&self.events);
        events.find(|(_, it)| is_wanted(it)).map(|(name, _)| name)
    }
}
