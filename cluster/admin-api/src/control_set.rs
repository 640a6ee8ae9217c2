//! Chooses a control set, for changes of the layout and for the remedies of `doctor`.

/// A node that could be a member.
pub struct Candidate<'a> {
    /// Its name or id.
    pub name: &'a str,
    /// Its zone.
    pub zone: &'a str,
    /// Lower ranks are chosen first. Among equals, the zone with the fewest members wins.
    pub rank: u8,
}

/// Chooses `count` nodes so that no zone has a majority, or else more than `zone_max` of them. `None` if there are too few.
pub fn choose<'a>(nodes: &[Candidate<'a>], count: usize, zone_max: usize) -> Option<Vec<&'a str>> {
    [count / 2, zone_max].into_iter().find_map(|most| {
        let mut left: Vec<&Candidate<'a>> = nodes.iter().collect();
        let mut chosen: Vec<&Candidate<'a>> = Vec::new();
        while chosen.len() < count {
            let in_zone = |zone: &str| chosen.iter().filter(|it| it.zone == zone).count();
            left.retain(|it| in_zone(it.zone) < most);
            let best =
                (0..left.len()).min_by_key(|at| (left[*at].rank, in_zone(left[*at].zone)))?;
            chosen.push(left.remove(best));
        }
        Some(chosen.iter().map(|it| it.name).collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_give_way_only_to_the_limit_of_a_zone() {
        // Each name begins with its zone. The first three are preferred.
        let chosen = |names: &str, count, zone_max| {
            let nodes = Vec::from_iter(names.split(' ').enumerate().map(|(at, name)| Candidate {
                name,
                zone: name.trim_end_matches(char::is_numeric),
                rank: u8::from(at >= 3),
            }));
            choose(&nodes, count, zone_max)
                .unwrap_or_default()
                .join(" ")
        };
        assert_eq!(chosen("a1 a2 a3 b1 c1", 3, 3), "a1 b1 c1");
        assert_eq!(chosen("a1 a2 a3 b1 b2 c1", 5, 5), "a1 a2 b1 c1 b2");
        assert_eq!(chosen("a1 a2 a3 b1", 3, 3), "a1 a2 a3");
        assert_eq!(chosen("a1 a2 a3 b1", 3, 2), "a1 a2 b1");
        assert_eq!(chosen("a1 a2 a3", 3, 2), "");
        assert_eq!(chosen("a1 b1", 1, 1), "a1");
    }
}
