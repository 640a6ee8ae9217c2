//! Parses the values of the flags of `ringfort layout`: sizes, weights, zones and storage classes.

use ringfort_admin_api::change::WantedChange;
use std::str::FromStr;

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size(pub(crate) u64);

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a size; examples are 500GB, 1.5TiB and 0");
        let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit: u64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
            "" | "b" => 1,
            "kb" => 1_000,
            "mb" => 1_000_000,
            "gb" => 1_000_000_000,
            "tb" => 1_000_000_000_000,
            "kib" | "k" => 1 << 10,
            "mib" | "m" => 1 << 20,
            "gib" | "g" => 1 << 30,
            "tib" | "t" => 1 << 40,
            _ => return Err(wrong()),
        };
        let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
        if part.len() > 6 || (part.is_empty() && digits.contains('.')) {
            return Err(wrong());
        }
        let whole: u64 = whole.parse().map_err(|_| wrong())?;
        let millionths: u64 = format!("{part:0<6}").parse().map_err(|_| wrong())?;
        let fraction = u128::from(millionths) * u128::from(unit) / 1_000_000;
        let fraction = u64::try_from(fraction).map_err(|_| wrong())?;
        let bytes = whole
            .checked_mul(unit)
            .and_then(|all| all.checked_add(fraction));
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
