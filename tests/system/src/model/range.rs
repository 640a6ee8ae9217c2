//! Byte ranges.

use std::ops::Range as Span;

/// A `Range` header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Range {
    /// `bytes=a-b`, both inclusive.
    Between(usize, usize),
    /// `bytes=a-`.
    From(usize),
    /// `bytes=-n`.
    Last(usize),
    /// Two ranges, another unit, or nonsense.
    Odd(&'static str),
}

/// What is answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extent {
    /// All of it, 200.
    Whole,
    /// These bytes: 206, or 200 where there are none, for no `Content-Range` could say which.
    Part(Span<usize>),
    /// 416.
    Outside,
}

impl Range {
    /// As it stands in the header.
    #[must_use]
    pub fn text(self) -> String {
        match self {
            Self::Between(first, last) => format!("bytes={first}-{last}"),
            Self::From(first) => format!("bytes={first}-"),
            Self::Last(count) => format!("bytes=-{count}"),
            Self::Odd(text) => text.to_owned(),
        }
    }

    /// What S3 makes of it: one range that can be read, or the whole object.
    #[must_use]
    pub fn of(self, size: usize) -> Extent {
        let span = match self {
            Self::Odd(_) => return Extent::Whole,
            Self::Between(first, last) if last < first => return Extent::Whole,
            Self::Between(first, last) => first..size.min(last.saturating_add(1)),
            Self::From(first) => first..size,
            Self::Last(0) => return Extent::Outside,
            // The last bytes of nothing are all of it.
            Self::Last(count) => return Extent::Part(size.saturating_sub(count)..size),
        };
        match span.is_empty() {
            true => Extent::Outside,
            false => Extent::Part(span),
        }
    }
}
