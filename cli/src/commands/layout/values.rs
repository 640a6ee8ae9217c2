//! Parses the values of the flags of `ringfort layout`: sizes, weights, zones and storage classes.

use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::parse_bytes;
use std::str::FromStr;

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size(pub(crate) u64);

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a size; examples are 500GB, 1.5TiB and 0");
        // For disks, a bare letter is a power of 1024, as in `df -h`.
        let is_bare = text.ends_with(|c| "kmgtpKMGTP".contains(c));
        let bytes = parse_bytes(&format!("{text}{}", if is_bare { "i" } else { "" }));
        bytes.map(Self).ok_or_else(wrong)
    }
}

/// `DISK=SIZE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Weight(pub(crate) String, pub(crate) Size);

impl FromStr for Weight {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (disk, size) = text
            .split_once('=')
            .ok_or("give a disk's id, `=` and a size: 1a2b3c4d=2TiB")?;
        Ok(Self(disk.to_owned(), size.parse()?))
    }
}

/// `NODE=ZONE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Zone(pub(crate) String, pub(crate) String);

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (node, zone) = text
            .split_once('=')
            .ok_or("give a node, `=` and its zone: n1=rack-7")?;
        Ok(Self(node.to_owned(), zone.to_owned()))
    }
}

/// `CLASS:replicas=N,zone=ZONE,…`, `CLASS:code=K+M,zone=ZONE,…` or `CLASS:standard`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Class(pub(crate) WantedChange);

impl FromStr for Class {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const USAGE: &str = "give a class, `:` and its rule: STANDARD:code=4+2, REDUCED_REDUNDANCY:replicas=1, \
                             ONEZONE_IA:replicas=3,zone=a,zone=b or GLACIER:standard";
        let (name, rule) = text.split_once(':').ok_or(USAGE)?;
        let (mut replicas, mut code, mut zones) = (None, None, Vec::new());
        for part in rule.split(',').filter(|_| rule != "standard") {
            match part.split_once('=') {
                Some(("replicas", count)) if replicas.is_none() => {
                    let count = count.parse();
                    replicas = Some(count.map_err(|_| "the number of replicas must be 1, 3 or 5")?);
                }
                Some(("code", text)) if code.is_none() => code = Some(text.to_owned()),
                Some(("zone", zone)) => zones.push(zone.to_owned()),
                _ => return Err(USAGE),
            }
        }
        Ok(Self(WantedChange::Class {
            name: name.to_owned(),
            replicas,
            code,
            zones,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_number_and_a_unit() {
        let size = |text: &str| text.parse::<Size>().map(|size| size.0);
        assert_eq!(size("0"), Ok(0));
        assert_eq!(size("500GB"), Ok(500_000_000_000));
        assert_eq!(size("1.5TiB"), Ok(3 << 39));
        assert_eq!(size("64m"), Ok(64 << 20));
        for bad in [
            "",
            "GB",
            "1.GB",
            "-1",
            "1EB",
            "1.1234567k",
            "99999999999TiB",
            "ä",
        ] {
            assert!(size(bad).is_err(), "{bad}");
        }
    }
}
