//! The scenarios, and which objects each needs.

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Keys in one DeleteObjects.
pub(crate) const KEYS_PER_DELETE: u64 = 100;

/// The size of the aws CLI's parts.
pub(crate) const PART_BYTES: usize = 8 * MIB;
pub(crate) const RANGE_BYTES: usize = 64 * KIB;

/// What a request of a scenario is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Put,
    /// A whole multipart upload.
    Parts,
    Get,
    /// A HEAD, and then the whole object in ranges of [`PART_BYTES`].
    Download,
    /// A GET of [`RANGE_BYTES`] from anywhere in an object.
    Range,
    Head,
    /// A page of 1,000 keys; pages follow each other through the whole listing.
    List,
    /// A DeleteObjects. The scenario ends early when all its keys are deleted.
    Delete,
    /// 45 % GET, 30 % HEAD, 15 % PUT and 10 % DELETE.
    Mixed,
}

/// The program that a scenario imitates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    Plain,
    /// MinIO's client without TLS, which signs each 64 KiB of an upload.
    Signing,
    /// The aws CLI, which sends a CRC32 with each part. Without TLS, it also signs the part's SHA-256.
    AwsCli,
}

impl Client {
    /// The parts or ranges of one object that travel at once.
    pub(crate) fn parts_at_once(self) -> usize {
        match self {
            Self::Plain | Self::Signing => 4,
            Self::AwsCli => 10,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) client: Client,
    pub(crate) size_bytes: usize,
    /// How many keys it uses in turn.
    pub(crate) keys: u64,
}

const ALL: [Scenario; 20] = [
    Scenario::new("put-4k", Kind::Put, 4 * KIB, u64::MAX),
    Scenario::new("get-4k", Kind::Get, 4 * KIB, 1000),
    Scenario::new("head", Kind::Head, 4 * KIB, 1000),
    Scenario::new("put-1m", Kind::Put, MIB, 4096),
    Scenario::new("get-1m", Kind::Get, MIB, 64),
    Scenario::new("put-64m", Kind::Put, 64 * MIB, 16),
    Scenario::new("get-64m", Kind::Get, 64 * MIB, 4),
    Scenario::new("parts-64m", Kind::Parts, 64 * MIB, 16),
    Scenario::new("range-64k", Kind::Range, 64 * MIB, 4),
    Scenario::new("list-10k", Kind::List, 0, 10_000),
    Scenario::new("delete-100", Kind::Delete, KIB, 10_000),
    Scenario::new("mixed-64k", Kind::Mixed, 64 * KIB, 500),
    Scenario::new("put-8m", Kind::Put, 8 * MIB, 4096),
    Scenario::new("put-10m", Kind::Put, 10 * MIB, 4096),
    Scenario::new("put-10m-signed", Kind::Put, 10 * MIB, 4096).by(Client::Signing),
    Scenario::new("get-10m", Kind::Get, 10 * MIB, 25),
    Scenario::new("mixed-10m", Kind::Mixed, 10 * MIB, 21),
    Scenario::new("mixed-10m-signed", Kind::Mixed, 10 * MIB, 21).by(Client::Signing),
    Scenario::new("cli-upload", Kind::Parts, 160 * MIB, 16).by(Client::AwsCli),
    Scenario::new("cli-download", Kind::Download, 160 * MIB, 2).by(Client::AwsCli),
];

/// The length of the number that ends a key.
const KEY_DIGITS: usize = 10;

impl Scenario {
    const fn new(name: &'static str, kind: Kind, size_bytes: usize, keys: u64) -> Self {
        Self {
            name,
            kind,
            client: Client::Plain,
            size_bytes,
            keys,
        }
    }

    const fn by(self, client: Client) -> Self {
        Self { client, ..self }
    }

    /// How many objects have to exist before it starts.
    pub(crate) fn prepared(self) -> u64 {
        match self.kind {
            Kind::Put | Kind::Parts => 0,
            _ => self.keys,
        }
    }

    pub(crate) fn key(self, number: u64) -> String {
        format!("bench/{}/{number:0KEY_DIGITS$}", self.name)
    }

    /// The numbers of the keys in a listing; `None` for each key that [`Scenario::key`] does not make.
    pub(crate) fn listed(self, document: &[u8]) -> impl Iterator<Item = Option<u64>> {
        let start = format!("<Key>bench/{}/", self.name);
        memchr::memmem::find_iter(document, "<Key>").map(move |at| {
            let rest = document[at..].strip_prefix(start.as_bytes())?;
            let digits = rest.get(..=KEY_DIGITS)?.strip_suffix(b"<")?;
            digits.iter().try_fold(0, |number: u64, digit| {
                Some(number * 10 + u64::from(char::from(*digit).to_digit(10)?))
            })
        })
    }

    pub(crate) fn parse_list(names: &[String]) -> Result<Vec<Self>, String> {
        if names.iter().any(|n| n == "all") {
            return Ok(ALL.to_vec());
        }
        names
            .iter()
            .map(|name| {
                ALL.into_iter().find(|s| s.name == name).ok_or_else(|| {
                    let known: Vec<_> = ALL.iter().map(|s| s.name).collect();
                    format!("no scenario {name:?}; there are: all, {}", known.join(", "))
                })
            })
            .collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn every_scenario_is_found_by_its_name() {
        for scenario in ALL {
            assert_eq!(
                Scenario::parse_list(&[scenario.name.to_owned()]).unwrap(),
                [scenario]
            );
        }
    }

    #[test]
    fn an_unknown_scenario_is_refused_with_the_known_ones() {
        let reason = Scenario::parse_list(&["fly".to_owned()]).unwrap_err();
        assert!(reason.contains("put-4k"), "{reason}");
    }

    #[test]
    fn only_an_exact_key_is_read_as_its_number() {
        let key = ALL[0].key(1203);
        let listed = |key: &str| {
            let document = format!("<KeyCount>1</KeyCount><Key>{key}</Key>");
            ALL[0].listed(document.as_bytes()).collect::<Vec<_>>()
        };
        assert_eq!(listed(&key), [Some(1203)]);
        for other in [
            ALL[1].key(1203),
            format!("{key}0"),
            key.replace("/0", "/"),
            key.replace("/0", "/+"),
            String::new(),
        ] {
            assert_eq!(listed(&other), [None], "{other}");
        }
    }
}
