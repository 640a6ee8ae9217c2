//! Where a setting comes from: a flag, then the environment (both through clap), then the TOML file of `--config`,
//! then what the data folder remembers from its first start, then the default.
//!
//! Each subcommand has one struct for all of these: its fields are optional, and the layers are merged. An
//! unknown key in a file is rejected: a setting that has no effect is worse than none.

pub mod gateway;
pub(crate) mod gateway_config;
pub mod kms;
pub(crate) mod ldap;
pub(crate) mod minio_authorities;
pub(crate) mod minio_identity;
pub(crate) mod minio_variables;
pub(crate) mod oidc;
pub(crate) mod protections;
pub mod storage;

use crate::failure::Failure;
use crate::input::{paths, ranges, text};
use ringfort_control::token::without_tokens;
use ringfort_s3::origin::Network;
use ringfort_s3::ownership::ObjectOwnership;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

/// The keys of a settings file whose values are paths.
const PATH_KEYS: [&str; 14] = [
    "setup",
    "setup-key-file",
    "data",
    "disk",
    "join-file",
    "kms-key-file",
    "vault-token-file",
    "vault-ca-file",
    "tls-cert",
    "tls-key",
    "oidc-client-secret-file",
    "oidc-kubernetes-folder",
    "ldap-ca-file",
    "ldap-bind-password-file",
];

/// The files and folders that these settings name, apart from those that hold data.
pub(crate) fn named_files(settings: &impl Serialize) -> Result<Vec<PathBuf>, Failure> {
    let values = serde_json::to_value(settings).map_err(Failure::failed)?;
    let keys = PATH_KEYS.iter().filter(|it| !["data", "disk"].contains(it));
    let named = keys.filter_map(|it| values.get(it));
    let named = named.flat_map(|it| {
        it.as_array()
            .map_or(std::slice::from_ref(it), Vec::as_slice)
    });
    Ok(named.filter_map(Value::as_str).map(PathBuf::from).collect())
}

/// Reads a settings file.
pub(crate) fn read_file<T: Serialize + DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let refusal = |why| Failure::usage(format!("{}: {why}", path.display()));
    let written: T = parse(&text::read("settings", path)?).map_err(refusal)?;
    let mut values = serde_json::to_value(written).map_err(Failure::failed)?;
    for (key, value) in values.as_object_mut().into_iter().flatten() {
        clean(key, value).map_err(|why| refusal(format!("{key}: {why}")))?;
    }
    serde_json::from_value(values).map_err(Failure::failed)
}

/// Drops the stray characters that templates put between the quotes.
fn clean(key: &str, value: &mut Value) -> Result<(), String> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|item| clean(key, item))?,
        Value::String(path) if PATH_KEYS.contains(&key) => {
            *path = paths::one(path)?.to_owned();
            // A member does not read its join token.
            if path.is_empty() && key != "join-file" {
                return Err("the path is empty: give one, or leave out the key".to_owned());
            }
        }
        Value::String(written) => *written = text::unquote(written).to_owned(),
        _ => {}
    }
    Ok(())
}

/// Reads settings from TOML.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let why = in_words(without_tokens(error.message()));
        match error.span() {
            Some(span) => locate(&why, text, span.start),
            None => why,
        }
    })
}

/// An error with the number and the key of the line at an offset. Never its value, which may be a token.
fn locate(why: &str, text: &str, offset: usize) -> String {
    let before = text.bytes().take(offset);
    let index = before.filter(|byte| *byte == b'\n').count();
    let line = text.lines().nth(index).unwrap_or_default();
    let is_key = |key: &&str| key.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
    let key = line.split_once('=').map(|(key, _)| key.trim());
    let hint =
        text::pasting_mistake(line).map_or_else(String::new, |mistake| format!("; {mistake}"));
    match key.filter(is_key) {
        Some(key) => format!("line {} ({key}): {why}{hint}", index + 1),
        None => format!("line {}: {why}{hint}", index + 1),
    }
}

/// Puts Rust type names in TOML errors into plain words.
fn in_words(error: String) -> String {
    const WORDS: [(&str, &str); 8] = [
        (
            "expected a boolean",
            "expected true or false without quotes",
        ),
        (
            "expected a sequence",
            "expected a list, in brackets: [\"one\", \"two\"]",
        ),
        ("expected u8", "expected a whole number without quotes"),
        ("expected u16", "expected a whole number without quotes"),
        ("expected u32", "expected a whole number without quotes"),
        ("expected u64", "expected a whole number without quotes"),
        (
            "data did not match any variant of untagged enum Written",
            NO_SPAN,
        ),
        (
            "data did not match any variant of untagged enum Folders",
            "expected a folder, or a list of them: [\"/srv/disk1\", \"/srv/disk2\"]",
        ),
    ];
    WORDS
        .iter()
        .fold(error, |error, (theirs, ours)| error.replace(theirs, ours))
}

/// Where to listen: an address and a port, or, as other servers take it, `:9000` for all addresses and `localhost:9000`.
pub fn listen_at(text: &str) -> Result<SocketAddr, String> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    match text
        .rsplit_once(':')
        .map(|(host, port)| (host, port.parse()))
    {
        Some(("", Ok(port))) => Ok(SocketAddr::from(([0, 0, 0, 0], port))),
        Some(("localhost", Ok(port))) => Ok(SocketAddr::from(([127, 0, 0, 1], port))),
        _ => Err(format!(
            "`{text}` is not an address to listen on: give 127.0.0.1:9000, or :9000 for all addresses of the machine"
        )),
    }
}

/// Reads an address to listen at from a settings file.
pub(crate) fn read_listen_at<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<SocketAddr>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    let address = text.map(|text| listen_at(text::trim(&text))).transpose();
    address.map_err(serde::de::Error::custom)
}

/// One folder or a list of them in a settings file.
pub(crate) fn read_folders<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<PathBuf>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Folders {
        One(PathBuf),
        Several(Vec<PathBuf>),
    }
    Ok(match Folders::deserialize(deserializer)? {
        Folders::One(folder) => vec![folder],
        Folders::Several(folders) => folders,
    })
}

/// One name or a list of them in a settings file. Every setting that can have several values takes both forms.
pub(crate) fn read_names<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let list = match Value::deserialize(deserializer)? {
        name @ Value::String(_) => Value::Array(vec![name]),
        list => list,
    };
    serde_json::from_value(list).map_err(serde::de::Error::custom)
}

/// The folders of a list that was split at commas, with ranges expanded. If the whole text is a folder that exists, it is meant.
pub fn whole_folders(listed: &[PathBuf]) -> Vec<PathBuf> {
    let names: Vec<&OsStr> = listed.iter().map(|folder| folder.as_os_str()).collect();
    let whole = PathBuf::from(names.join(OsStr::new(",")));
    match listed.len() > 1 && crate::folder::probe::one(&whole, Path::is_dir) == Some(true) {
        true => vec![whole],
        false => listed
            .iter()
            .flat_map(|folder| ranges::expand(folder))
            .collect(),
    }
}

/// Rejects a leading `~`: only a shell expands it, and a folder of that name is never meant.
pub(crate) fn folder(path: &Path) -> Result<&Path, Failure> {
    match path.starts_with("~") {
        false => Ok(path),
        true => Err(Failure::usage(format!(
            "`{}`: `~` works only in a shell; write the full path",
            path.display()
        ))),
    }
}

/// Rejects a region that no signature can name, because it contains a separator of the `Authorization` header.
pub(crate) fn check_region(region: Option<&str>) -> Result<(), Failure> {
    match region {
        Some(region)
            if region.is_empty()
                || region.contains(['/', ',', ' '])
                || text::has_stray_quote(region) =>
        {
            Err(Failure::usage(format!(
                "--region `{region}`: give a name such as us-east-1, without slashes, commas, quotes or spaces"
            )))
        }
        _ => Ok(()),
    }
}

/// Base domains are names: whatever else is written never equals a request's host.
pub(crate) fn check_base_domains(domains: &[String]) -> Result<(), Failure> {
    check_domains("--base-domain", domains)
}

/// Checks that the domains of a flag are names.
pub(crate) fn check_domains(flag: &str, domains: &[String]) -> Result<(), Failure> {
    let is_name = |domain: &str| {
        let is_of_a_name = |c: char| c.is_alphanumeric() || "-_.".contains(c);
        !domain.is_empty() && !domain.starts_with('.') && domain.chars().all(is_of_a_name)
    };
    match domains.iter().find(|domain| !is_name(domain)) {
        None => Ok(()),
        Some(domain) => Err(Failure::usage(format!(
            "{flag} {domain}: give only the name, without `https://`, `*.` or a port: s3.example.net"
        ))),
    }
}

/// The networks of `--trusted-proxy`.
pub(crate) fn trusted_proxies(given: &[String]) -> Result<Vec<Network>, Failure> {
    let networks = given.iter().map(|text| text.trim().parse());
    let networks: Result<_, String> = networks.collect();
    networks.map_err(|error| Failure::usage(format!("--trusted-proxy: {error}")))
}

/// The object ownership of new buckets, from settings.
pub(crate) fn object_ownership(given: Option<&str>) -> Result<ObjectOwnership, Failure> {
    let Some(name) = given else {
        return Ok(ObjectOwnership::default());
    };
    ObjectOwnership::from_name(name).ok_or_else(|| {
        let names = ObjectOwnership::ALL.iter().map(|it| it.name());
        let names = names.collect::<Vec<_>>().join(", ");
        Failure::usage(format!(
            "--default-object-ownership {name}: give one of {names}"
        ))
    })
}

/// Merges settings: the first layer that sets a value wins. Lists are not combined.
pub(crate) fn layered<T: Serialize + DeserializeOwned>(layers: &[&T]) -> Result<T, Failure> {
    let mut merged = serde_json::Map::new();
    for layer in layers.iter().rev() {
        let layer = serde_json::to_value(layer).map_err(Failure::failed)?;
        if let Value::Object(fields) = layer {
            for (name, value) in fields {
                let is_said = match &value {
                    Value::Null => false,
                    Value::Array(items) => !items.is_empty(),
                    _ => true,
                };
                if is_said {
                    merged.insert(name, value);
                }
            }
        }
    }
    serde_json::from_value(Value::Object(merged)).map_err(Failure::failed)
}

/// A span of time as it is written: `30s`, `500ms`, `1.5s`, `2m`, `14d`, `1d12h`; a bare number is seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, derive_more::Display)]
#[display("{}ms", _0.as_millis())]
pub struct DurationArg(pub Duration);

const NO_SPAN: &str = "a duration is a number and a unit: 500ms, 30s, 2m, 12h, 14d, 1d12h";

impl FromStr for DurationArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let span = ringfort_admin_api::figures::parse_span(text::trim(text)).ok_or(NO_SPAN)?;
        // A year: nobody waits for longer, and arithmetic on it cannot overflow.
        if span > Duration::from_hours(366 * 24) {
            return Err("a duration must be 0 to 366 days".to_owned());
        }
        Ok(Self(span))
    }
}

/// Whether milliseconds may have been meant.
fn is_bare_and_long(text: &str, span: DurationArg) -> bool {
    !text.ends_with(|c: char| c.is_ascii_alphabetic()) && span.0 >= Duration::from_secs(1_000)
}

impl Serialize for DurationArg {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for DurationArg {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Text(String),
            Whole(u32),
            Number(f64),
        }
        let text = match Written::deserialize(deserializer)? {
            Written::Text(text) => text,
            Written::Whole(seconds) => seconds.to_string(),
            Written::Number(seconds) => seconds.to_string(),
        };
        let span: Self = text.parse().map_err(serde::de::Error::custom)?;
        if is_bare_and_long(&text, span) {
            tracing::warn!(
                "`{text}` has no unit and counts as seconds ({}): write {text}s, or {text}ms if you mean milliseconds",
                ringfort_admin_api::figures::span(span.0.as_secs())
            );
        }
        Ok(span)
    }
}

/// The folder named, wherever it is named.
pub fn data_folder(data: Option<&PathBuf>) -> Result<PathBuf, Failure> {
    let data = data
        .ok_or_else(|| Failure::usage("no data folder: give --data FOLDER (or RINGFORT_DATA)"))?;
    if data.is_file() {
        return Err(Failure::usage(format!(
            "--data {} is a file: give a folder",
            data.display()
        )));
    }
    folder(data).map(Path::to_owned)
}

/// Makes a path absolute.
pub(crate) fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    std::path::absolute(folder(path)?)
        .map_err(|error| Failure::usage(format!("`{}` is not a folder: {error}", path.display())))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize, Debug, PartialEq, Default)]
    #[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
    struct Some3 {
        listen: Option<String>,
        drain_delay: Option<DurationArg>,
        base_domain: Vec<String>,
    }

    fn some(listen: Option<&str>, base_domain: &[&str]) -> Some3 {
        Some3 {
            listen: listen.map(str::to_owned),
            drain_delay: None,
            base_domain: base_domain.iter().map(|d| (*d).to_owned()).collect(),
        }
    }

    #[test]
    fn the_first_layer_that_says_something_wins() {
        let flags = some(None, &["flag.example"]);
        let file = some(Some("file"), &["file.example", "two.example"]);
        let remembered = some(Some("remembered"), &[]);
        let merged = layered(&[&flags, &file, &remembered]).unwrap();
        assert_eq!(merged, some(Some("file"), &["flag.example"]));
        assert_eq!(layered(&[&some(None, &[])]).unwrap(), some(None, &[]));
    }

    #[test]
    fn an_unknown_key_is_refused_by_name() {
        let read: Some3 = parse("listen = 'a'\ndrain-delay = 2\n").unwrap();
        assert_eq!(read.drain_delay, Some(DurationArg(Duration::from_secs(2))));
        let refusal = parse::<Some3>("lisen = 'a'").unwrap_err();
        assert!(refusal.contains("lisen"), "{refusal}");
    }

    #[test]
    fn a_line_with_a_mistake_is_named_without_its_value() {
        let refusal = parse::<Some3>("drain-delay = 2\nlisten = \"rfjoin1-0123\n").unwrap_err();
        assert!(refusal.starts_with("line 2 (listen): "), "{refusal}");
        assert!(!refusal.contains("rfjoin1"), "{refusal}");
        let refusal = parse::<Some3>("listen: rfjoin1-0123 # ttl=7d").unwrap_err();
        assert!(refusal.starts_with("line 1: "), "{refusal}");
    }

    #[test]
    fn a_wrong_value_is_told_in_words() {
        #[derive(Deserialize, Debug)]
        #[serde(rename_all = "kebab-case")]
        #[allow(dead_code, reason = "only read")]
        struct Some4 {
            nodes: Option<u16>,
            base_domain: Option<Vec<String>>,
            drain_delay: Option<DurationArg>,
        }
        let refusal = |text| parse::<Some4>(text).unwrap_err();
        assert!(refusal("nodes =\u{a0}3").contains("no-break space"));
        assert!(refusal("nodes = '3'").contains("whole number"));
        assert!(refusal("base-domain = 's3.x'").contains("in brackets"));
        assert!(refusal("drain-delay = true").contains("30s"));
        // A token under the wrong key is not quoted.
        let misplaced = refusal("nodes = 'rfjoin1-0a1b'");
        assert!(
            misplaced.contains("\"rfjoin1-...\", expected"),
            "{misplaced}"
        );
    }

    #[test]
    fn where_to_listen_is_taken_as_people_write_it() {
        let at = |text| listen_at(text).map(|address| address.to_string());
        assert_eq!(at("127.0.0.1:9000").unwrap(), "127.0.0.1:9000");
        assert_eq!(at("[::1]:9000").unwrap(), "[::1]:9000");
        assert_eq!(at(":9000").unwrap(), "0.0.0.0:9000");
        assert_eq!(at("localhost:9000").unwrap(), "127.0.0.1:9000");
        for bad in ["", "9000", ":", "n1:9000", ":70000"] {
            assert!(at(bad).unwrap_err().contains("127.0.0.1:9000"), "{bad}");
        }
    }

    #[test]
    fn what_would_be_misread_in_silence_is_refused() {
        let domain = |text: &str| check_base_domains(&[text.to_owned()]);
        assert!(domain("s3.example.net").is_ok());
        for bad in [
            "https://s3.example.net",
            "*.s3.example.net",
            "s3.example.net:9000",
            "",
        ] {
            assert!(
                domain(bad).unwrap_err().message.contains("--base-domain"),
                "{bad}"
            );
        }
        assert!(object_ownership(Some("ObjectWriter")).is_ok());
        let refused = object_ownership(Some("writer")).unwrap_err();
        assert!(refused.message.contains("ObjectWriter"));
        assert!(folder(Path::new("~/x")).is_err());
        assert!(folder(Path::new("/srv/~x")).is_ok());
        let span = |text: &str| is_bare_and_long(text, text.parse().unwrap());
        assert!(span("30000") && !span("30000ms") && !span("14d") && !span("30"));
    }

    #[test]
    fn a_folder_with_a_comma_in_its_name_is_one() {
        let parent = tempfile::tempdir().unwrap();
        let listed = [parent.path().join("a"), PathBuf::from("b")];
        assert_eq!(whole_folders(&listed), listed);
        let whole = parent.path().join("a,b");
        crate::folder::open(&whole).unwrap();
        assert_eq!(whole_folders(&listed), [whole]);
        assert_eq!(whole_folders(&listed[..1]), listed[..1]);
    }

    #[test]
    fn a_span_is_a_number_and_a_unit() {
        let ms = |text: &str| text.parse::<DurationArg>().map(|span| span.0.as_millis());
        assert_eq!(ms("500ms"), Ok(500));
        assert_eq!(ms("1.5s"), Ok(1_500));
        assert_eq!(ms("2m"), Ok(120_000));
        assert_eq!(ms("3"), Ok(3_000));
        assert_eq!(ms("1h"), Ok(3_600_000));
        assert_eq!(ms("14d"), Ok(14 * 86_400_000));
        for bad in ["", "s", "-1s", "1w", "NaN", "inf", "1e9s", "367d", "ä"] {
            assert!(ms(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_settings_file_loses_its_stray_characters() {
        use ringfort_control::file::{Secrecy, write_durably};
        let folder = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            let path = folder.path().join("node.toml");
            let marked = format!("\u{feff}{text}");
            let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            write_durably(&path, &wide, Secrecy::Plain).unwrap();
            read_file::<crate::node::NodeArgs>(&path)
        };
        let plain = read("disk = ['/a']\nzone = 'z'\nout-after = '5m'").unwrap();
        assert_eq!(
            read("disk = [' /a']\rzone = 'z '\rout-after = '5 m '").unwrap(),
            plain
        );
        assert!(
            read("disk = ['/a, /b']")
                .unwrap_err()
                .message
                .contains("several paths")
        );
    }
}
