//! How available a cluster was between two moments, by the history of its clients.

use ringfort_tests::recorded::line::{Line, Outcome};

/// Operations that were begun between two moments, and what became of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Availability {
    /// All.
    pub asked: usize,
    /// Those that were done, or whose condition did not hold: neither refused nor left open.
    pub answered: usize,
    /// The longest time in which not one was answered, nanoseconds.
    pub gap: u64,
}

/// `lines`: in any order. `from`, `until`: by the clients' clock.
#[must_use]
pub fn availability(lines: &[Line], from: u64, until: u64) -> Availability {
    let is_answered = |line: &&Line| matches!(line.outcome, Outcome::Ok | Outcome::No);
    let is_asked = |line: &&Line| (from..until).contains(&line.called);
    let answers = lines.iter().filter(is_answered);
    let mut moments: Vec<u64> = answers
        .filter_map(|line| line.returned)
        .filter(|returned| (from..until).contains(returned))
        .chain([from, until])
        .collect();
    moments.sort_unstable();
    let gaps = moments.windows(2).map(|pair| pair[1] - pair[0]);
    Availability {
        asked: lines.iter().filter(is_asked).count(),
        answered: lines.iter().filter(is_asked).filter(is_answered).count(),
        gap: gaps.max().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_tests::recorded::line::Kind;

    #[test]
    fn what_was_refused_or_left_open_is_no_answer_and_ends_no_gap() {
        let line = |called, returned, outcome| {
            Line::new(0, 0, Kind::Get, called).answered(returned, outcome)
        };
        let lines = [
            line(5, Some(12), Outcome::Ok),
            line(13, Some(20), Outcome::No),
            line(21, Some(40), Outcome::Refused),
            line(41, None, Outcome::Unknown),
            line(42, Some(70), Outcome::Ok),
            line(71, Some(120), Outcome::Ok),
        ];
        let found = availability(&lines, 10, 100);
        assert_eq!((found.asked, found.answered, found.gap), (5, 3, 50));
    }
}
