//! The operations of one key, as a register sees them.

use super::line::{Kind, Line, Outcome};
use std::collections::{BTreeMap, HashMap};

/// What a register holds: [`ABSENT`], or the number of a value.
pub type Value = u32;

/// Nothing.
pub const ABSENT: Value = 0;

/// Never answered.
pub const OPEN: u64 = u64::MAX;

/// When a write is done.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Condition {
    /// In any case.
    Always,
    /// Where nothing is there.
    Absent,
    /// Where this is there.
    Match(Value),
}

impl Condition {
    /// Whether it holds over a state.
    #[must_use]
    pub fn holds(self, state: Value) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => state == ABSENT,
            Self::Match(value) => state == value,
        }
    }
}

/// What was done, or not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Act {
    /// A value was read.
    Read(Value),
    /// A write's condition did not hold.
    Failed(Condition),
    /// A value was written; [`ABSENT`]: the key was removed.
    Wrote(Value, Condition),
    /// A write that may have happened, once, or may yet.
    MayWrite(Value, Condition),
    /// A write that did nothing.
    Refused(Value),
}

/// One operation on one key.
#[derive(Clone, Debug)]
pub struct Operation {
    /// What.
    pub act: Act,
    /// When it was asked, nanoseconds.
    pub called: u64,
    /// When it was answered, nanoseconds, or [`OPEN`].
    pub returned: u64,
    /// Whether it is what a listing said of the key.
    pub is_listed: bool,
    /// Its line.
    pub line: usize,
}

impl Operation {
    /// As a person reads it.
    #[must_use]
    pub fn describe(&self, lines: &[Line]) -> String {
        let listed = match (self.is_listed, self.act) {
            (false, _) => "",
            (true, Act::Read(ABSENT)) => " (without the key)",
            (true, _) => " (with the key)",
        };
        let line = lines.get(self.line).map(Line::describe);
        format!("{}{listed}", line.unwrap_or_default())
    }
}

/// The operations of each key, in the order of their calls. Reads without an answer say nothing, and are left out.
#[must_use]
pub fn gather(lines: &[Line]) -> BTreeMap<String, Vec<Operation>> {
    let mut keys: BTreeMap<String, OfKey> = BTreeMap::new();
    for key in lines.iter().filter_map(|line| line.key.as_ref()) {
        keys.entry(key.clone()).or_default();
    }
    for key in lines
        .iter()
        .filter_map(|line| line.listed.as_ref())
        .flat_map(BTreeMap::keys)
    {
        keys.entry(key.clone()).or_default();
    }
    for (at, line) in lines.iter().enumerate() {
        if line.torn.is_some() {
            continue;
        }
        if let Some(of) = line.key.as_ref().and_then(|key| keys.get_mut(key)) {
            of.add(at, line);
        }
        let (Some(prefix), Some(listed)) = (&line.prefix, &line.listed) else {
            continue;
        };
        if line.outcome != Outcome::Ok {
            continue;
        }
        let below = keys
            .range_mut(prefix.clone()..)
            .take_while(|(key, _)| key.starts_with(prefix));
        for (key, of) in below {
            let value = listed.get(key).map_or(ABSENT, |value| of.number(value));
            of.push(at, line, Act::Read(value));
        }
    }
    keys.into_iter()
        .map(|(key, mut of)| {
            of.operations.sort_by_key(|it| it.called);
            (key, of.operations)
        })
        .collect()
}

#[derive(Default)]
struct OfKey {
    numbers: HashMap<String, Value>,
    operations: Vec<Operation>,
}

impl OfKey {
    fn number(&mut self, value: &str) -> Value {
        // 0 is nothing, and 1 is left to the search.
        let next = u32::try_from(self.numbers.len() + 2).unwrap_or(u32::MAX);
        *self.numbers.entry(value.to_owned()).or_insert(next)
    }

    fn push(&mut self, at: usize, line: &Line, act: Act) {
        self.operations.push(Operation {
            act,
            called: line.called,
            returned: match act {
                Act::MayWrite(..) => OPEN,
                _ => line.returned.unwrap_or(OPEN),
            },
            is_listed: line.kind == Kind::List,
            line: at,
        });
    }

    fn add(&mut self, at: usize, line: &Line) {
        let value = line.value.as_deref();
        let value = value.map_or(ABSENT, |value| self.number(value));
        let condition = match (&line.if_match, line.if_absent) {
            (Some(wanted), _) => Condition::Match(self.number(wanted)),
            (None, true) => Condition::Absent,
            (None, false) => Condition::Always,
        };
        let act = match (line.kind, line.outcome) {
            (Kind::Get, Outcome::Ok) => Act::Read(value),
            (Kind::Get | Kind::List | Kind::Abort, _) => return,
            // No condition: its upload had ended otherwise.
            (Kind::Put, Outcome::No) if line.ends.is_some() => Act::Refused(value),
            (Kind::Put | Kind::Delete, Outcome::Ok) => Act::Wrote(value, condition),
            (Kind::Put | Kind::Delete, Outcome::No) => Act::Failed(condition),
            (Kind::Put | Kind::Delete, Outcome::Unknown) => Act::MayWrite(value, condition),
            (Kind::Put | Kind::Delete, Outcome::Refused) => Act::Refused(value),
        };
        self.push(at, line, act);
        if let (Act::Failed(_), Kind::Put) = (act, line.kind) {
            // What it would have written must not be read either.
            self.push(at, line, Act::Refused(value));
        }
    }
}
