//! What the clients of two sites have written and read, and whether an older write has ever covered a newer one. Pure.

/// Numbers a site. A rebuilt site gets a new number.
pub(super) type SiteId = u64;

/// Writes at different sites are ordered by their dates if they are this far apart, in nanoseconds.
pub(super) const DATES_DECIDE_AFTER: u64 = 6_000_000_000;

/// What a write sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Register {
    /// A key's current version.
    Key(&'static str),
    /// The tags of the labelled object.
    Tags,
    /// Its legal hold.
    Hold,
}

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) register: Register,
    pub(super) site: SiteId,
    /// Names the write, except for a hold. `None`: a delete marker whose id is unknown.
    pub(super) value: Option<String>,
    pub(super) began: u64,
    /// `None`: it is running, or its outcome is unknown.
    pub(super) ack: Option<Ack>,
}

#[derive(Clone, Debug)]
pub(super) struct Ack {
    pub(super) at: u64,
    /// By the site's clock.
    pub(super) at_ms: u64,
    /// The version that the write has made, if any.
    pub(super) version: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) register: Register,
    pub(super) site: SiteId,
    /// Empty: there is no version, or no tag.
    pub(super) value: String,
    pub(super) began: u64,
    pub(super) ended: u64,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
}

impl History {
    /// The acknowledged versions of a site.
    pub(super) fn versions(&self, site: SiteId) -> Vec<(String, Ack)> {
        let acks = self.writes.iter().filter(|it| it.site == site);
        let acks = acks.filter_map(|it| it.ack.clone());
        acks.filter_map(|ack| Some((ack.version.clone()?, ack)))
            .collect()
    }

    /// The write that a read has shown.
    pub(super) fn source_of(&self, read: &Read) -> Option<&Write> {
        self.writes.iter().find(|write| read.shows(write))
    }

    /// Once a site has had a write, it never shows an older one. `has_steady_clocks`: no clock has jumped.
    pub(super) fn check_order(&self, has_steady_clocks: bool) -> Result<(), String> {
        for read in self.reads.iter().filter(|it| it.register != Register::Hold) {
            let shown = self.source_of(read);
            let is_newer = |write: &Write| match shown {
                None => read.value.is_empty(),
                Some(shown) => self.precedes(shown, write, has_steady_clocks),
            };
            let mut writes = self.writes.iter().filter(|it| it.register == read.register);
            let covered = writes.find(|it| is_newer(it) && self.had(read.site, it, read.began));
            if let Some(covered) = covered {
                return Err(format!("{read:?} shows {shown:?}, after {covered:?}"));
            }
        }
        Ok(())
    }

    /// A hold stays unless a release may have followed it. Only holds that were set at one of `sites` count.
    pub(super) fn check_hold(&self, is_held: bool, sites: [SiteId; 2]) -> Result<(), String> {
        let of = |value| {
            let holds = self
                .writes
                .iter()
                .filter(|it| it.register == Register::Hold);
            holds.filter(move |it| it.value.as_deref() == Some(value))
        };
        let mut holds = of("ON").filter(|it| it.ack.is_some() && sites.contains(&it.site));
        match holds.find(|hold| of("OFF").all(|it| it.is_acked_before(hold.began))) {
            Some(hold) if !is_held => Err(format!("an earlier release has lifted {hold:?}")),
            _ => Ok(()),
        }
    }

    /// Whether a site had acknowledged or shown a write before a moment.
    fn had(&self, site: SiteId, write: &Write, before: u64) -> bool {
        let shows = |read: &Read| read.site == site && read.ended < before && read.shows(write);
        write.site == site && write.is_acked_before(before) || self.reads.iter().any(shows)
    }

    fn precedes(&self, older: &Write, newer: &Write, has_steady_clocks: bool) -> bool {
        let long_before = newer.began.saturating_sub(DATES_DECIDE_AFTER);
        has_steady_clocks && older.is_acked_before(long_before)
            || self.had(newer.site, older, newer.began)
    }
}

impl Write {
    fn is_acked_before(&self, moment: u64) -> bool {
        self.ack.as_ref().is_some_and(|ack| ack.at < moment)
    }
}

impl Read {
    fn shows(&self, write: &Write) -> bool {
        self.register == write.register && write.value.as_ref() == Some(&self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Each step is a site, a second, `w` or `r`, and a value.
    fn history(register: Register, steps: &[(SiteId, u64, char, &str)]) -> History {
        let mut history = History::default();
        for &(site, second, kind, value) in steps {
            let (began, ended, value) = (second * SECOND, second * SECOND + 1, value.to_owned());
            match kind {
                'r' => history.reads.push(Read {
                    register,
                    site,
                    value,
                    began,
                    ended,
                }),
                _ => history.writes.push(Write {
                    register,
                    site,
                    value: Some(value),
                    began,
                    ack: Some(Ack {
                        at: ended,
                        at_ms: 0,
                        version: None,
                    }),
                }),
            }
        }
        history
    }

    #[test]
    fn a_write_is_older_by_knowledge_or_by_steady_clocks() {
        let passes = |steps: &[_], is_steady| {
            history(Register::Tags, steps)
                .check_order(is_steady)
                .is_ok()
        };
        let concurrent = [(0, 1, 'w', "a"), (1, 2, 'w', "b"), (1, 3, 'r', "a")];
        assert!(passes(&concurrent, true));
        let far_apart = [(0, 1, 'w', "a"), (1, 20, 'w', "b"), (1, 21, 'r', "a")];
        assert!(passes(&far_apart, false) && !passes(&far_apart, true));
        let known = [
            (0, 1, 'w', "a"),
            (1, 2, 'r', "a"),
            (1, 3, 'w', "b"),
            (0, 4, 'r', "b"),
            (0, 5, 'r', "a"),
        ];
        assert!(passes(&known[..4], false) && !passes(&known, false));
        assert!(!passes(&[(0, 1, 'w', "a"), (0, 2, 'r', "")], false));
    }

    #[test]
    fn only_a_later_release_lifts_a_hold() {
        let steps = [(0, 1, 'w', "OFF"), (1, 2, 'w', "ON"), (0, 3, 'w', "OFF")];
        assert!(
            history(Register::Hold, &steps)
                .check_hold(false, [0, 1])
                .is_ok()
        );
        assert!(
            history(Register::Hold, &steps[..2])
                .check_hold(false, [0, 1])
                .is_err()
        );
    }
}
