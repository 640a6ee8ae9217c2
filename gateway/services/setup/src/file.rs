//! A set-up as a file of YAML or JSON.
//!
//! The field decides a value's type, and never its look: `no`, `0123` and `1e3` are text wherever text is expected. The root account's
//! users, buckets and so on can stand at the top, without `accounts`.

mod diff;
mod doubts;
mod reader;
mod tree;
mod writer;

pub use diff::diff;
pub use doubts::Doubts;
pub use writer::{to_json, write};

use crate::model::Setup;
use reader::Reader;
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_kms::SecretKey;
use serde::Deserialize as _;
use tree::{Content, Node};

const STORE_KEYS: [&str; 6] = [
    "default_compression",
    "kms_keys",
    "targets",
    "remotes",
    "tiers",
    "accounts",
];
const ACCOUNT_KEYS: [&str; 8] = [
    "quota",
    "rate_limit",
    "policies",
    "groups",
    "users",
    "roles",
    "keys",
    "buckets",
];

/// Where the values come from that a file only refers to. An error is a sentence without the value.
pub trait Sources {
    /// The value of an environment variable.
    ///
    /// # Errors
    /// It is not set, or empty.
    fn variable(&self, name: &str) -> Result<String, String>;

    /// The text of a file, without white space around it.
    ///
    /// # Errors
    /// It cannot be read, or is empty.
    fn file(&self, path: &str) -> Result<String, String>;

    /// The keys that may open sealed secrets.
    fn keys(&self) -> &[SecretKey];
}

/// Why a file cannot be read. It quotes no value, which might be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct FileError {
    /// Counted from 1.
    pub line: usize,
    /// What is wrong there.
    pub message: String,
}

impl FileError {
    fn new(line: usize, message: impl Into<String>) -> Self {
        Self {
            line,
            message: message.into(),
        }
    }
}

/// A set-up, and the lines that it was read from.
pub struct SetupFile {
    /// The set-up, with all references resolved.
    pub setup: Setup,
    /// Where it may not mean what it seems to.
    pub doubts: Doubts,
    tree: Node,
}

impl SetupFile {
    /// Reads a file's text.
    ///
    /// # Errors
    /// The first thing that is not YAML, not part of a set-up, or cannot be resolved.
    pub fn parse(text: &str, sources: &dyn Sources) -> Result<Self, FileError> {
        let tree = with_root_account(Node::parse(text, 0)?)?;
        let setup = Setup::deserialize(Reader::new(&tree, sources))?;
        let doubts = Doubts::find(&tree, &setup);
        Ok(Self {
            setup,
            doubts,
            tree,
        })
    }

    /// The line that a remark is about; `None` if it is about nothing in the file.
    pub fn line_of(&self, remark: &Remark) -> Option<usize> {
        (!remark.path.is_empty()).then(|| self.tree.line_of(&remark.path))
    }
}

/// Moves the root account's keys from the top into `accounts`.
fn with_root_account(top: Node) -> Result<Node, FileError> {
    let known = || [&ACCOUNT_KEYS[..], &STORE_KEYS].concat();
    let Content::Map(members) = top.content else {
        let why = format!("expected a map with keys such as {}", known().join(", "));
        return Err(FileError::new(top.line, why));
    };
    let (of_root, mut members): (Vec<_>, Vec<_>) = members
        .into_iter()
        // As in Compose files, such keys hold anchors for use elsewhere.
        .filter(|(key, _)| !key.starts_with("x-"))
        .partition(|(key, _)| ACCOUNT_KEYS.contains(&key.as_str()));
    if let Some((key, node)) = members
        .iter()
        .find(|it| !STORE_KEYS.contains(&it.0.as_str()))
    {
        return Err(FileError::new(
            node.line,
            reader::unknown_key(key, &known()),
        ));
    }
    if let Some(line) = of_root.first().map(|(_, node)| node.line) {
        let map = |members| Node {
            line,
            content: Content::Map(members),
        };
        let given = members.extract_if(.., |(key, _)| key == "accounts").next();
        let mut accounts = match given.map(|(_, node)| node) {
            None => Vec::new(),
            Some(node) => node.members()?.to_vec(),
        };
        if let Some((_, root)) = accounts.iter().find(|(name, _)| name == ROOT_ACCOUNT) {
            let why =
                format!("line {line} is about the account root too: keep all of it in one place");
            return Err(FileError::new(root.line, why));
        }
        accounts.push((ROOT_ACCOUNT.to_owned(), map(of_root)));
        members.push(("accounts".to_owned(), map(accounts)));
    }
    Ok(Node {
        line: top.line,
        content: Content::Map(members),
    })
}
