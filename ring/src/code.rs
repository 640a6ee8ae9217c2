//! The parameters of an erasure code.

use crate::layout::LayoutError;
use alloc::format;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

const PARITY_MAX: u8 = 8;

/// An erasure code: a chunk becomes k data fragments and m parity fragments, and any k fragments rebuild it.
///
/// Invariants: k is at least 2, m is 1 to 8, and there are at most [`Code::WIDTH_MAX`] fragments.
///
/// Also, m is at most k, so that listing any k of a partition's disks finds every chunk that was acknowledged as fragments. Such
/// a chunk is on more than k disks, and the listing leaves out only m.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "(u8, u8)", into = "(u8, u8)")]
#[derive(derive_more::Display, derive_more::Into)]
#[display("{k}+{m}")]
pub struct Code {
    k: u8,
    m: u8,
}

impl Code {
    /// The maximum number of fragments of a chunk.
    pub const WIDTH_MAX: u8 = 32;

    /// Creates the code with `k` data fragments and `m` parity fragments.
    ///
    /// # Errors
    /// A sentence with the limits, if the code is outside them.
    pub fn new(k: u8, m: u8) -> Result<Self, LayoutError> {
        if k < 2 || m == 0 || m > k.min(PARITY_MAX) || k.saturating_add(m) > Self::WIDTH_MAX {
            return Err(invalid(&format!("{k}+{m}")));
        }
        Ok(Self { k, m })
    }

    /// Every valid code, ordered by m and then by k.
    pub fn all() -> impl Iterator<Item = Self> {
        (1..=PARITY_MAX).flat_map(|m| (m.max(2)..=Self::WIDTH_MAX - m).map(move |k| Self { k, m }))
    }

    /// The number of data fragments.
    pub const fn k(self) -> usize {
        self.k as usize
    }

    /// The number of parity fragments.
    pub const fn m(self) -> usize {
        self.m as usize
    }

    /// The number of all fragments.
    pub const fn width(self) -> usize {
        self.k() + self.m()
    }

    /// The indexes of the fragments, data first.
    pub const fn indexes(self) -> core::ops::Range<u8> {
        0..self.k + self.m
    }
}

fn invalid(text: &str) -> LayoutError {
    format!(
        "\"{text:.32}\" is not an erasure code: write DATA+PARITY, such as 2+1, 4+2 or 12+4. DATA is at least 2, PARITY is 1 to \
         {PARITY_MAX} and at most DATA, and their sum is at most {}",
        Code::WIDTH_MAX
    )
    .into()
}

impl TryFrom<(u8, u8)> for Code {
    type Error = LayoutError;

    fn try_from((k, m): (u8, u8)) -> Result<Self, LayoutError> {
        Self::new(k, m)
    }
}

impl FromStr for Code {
    type Err = LayoutError;

    fn from_str(text: &str) -> Result<Self, LayoutError> {
        let mut numbers = text.split('+').map(|number| number.trim().parse());
        match (numbers.next(), numbers.next(), numbers.next()) {
            (Some(Ok(k)), Some(Ok(m)), None) => Self::new(k, m),
            _ => Err(invalid(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn only_valid_codes_are_parsed_or_decoded() {
        for code in Code::all() {
            assert_eq!(code.to_string().parse(), Ok(code));
        }
        for text in [
            "", "4", "4+", "4++2", "4+2+1", "1+1", "4+0", "2+3", "20+9", "31+2", "255+8", "-4+2",
        ] {
            assert!(text.parse::<Code>().is_err(), "{text}");
        }
        assert_eq!(postcard::from_bytes(&[4, 2]).ok(), Code::new(4, 2).ok());
        assert!(postcard::from_bytes::<Code>(&[0, 2]).is_err());
    }
}
