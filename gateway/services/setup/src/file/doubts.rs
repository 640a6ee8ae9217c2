//! Finds the places where a valid file may not mean what its author thinks. Their meaning stays, because stores rely on it.

use super::tree::{Content, Node};
use crate::error::remark;
use crate::item::{Fields, Item, Items, LIFECYCLE};
use crate::model::Setup;
use ringfort_admin_api::setup::{Remark, SetupChange};
use std::collections::{BTreeMap, BTreeSet};

/// How shells, Compose, Kubernetes, templates and this file enclose a reference.
const BRACKETS: [(&str, &str); 7] = [
    ("${", "}"),
    ("$(", ")"),
    ("{{", "}}"),
    ("{env:", "}"),
    ("{file:", "}"),
    ("{sealed:", "}"),
    ("<%", "%>"),
];

/// What is doubtful in a file. No remark quotes a value.
#[derive(Default)]
pub struct Doubts {
    /// All of it.
    pub warnings: Vec<Remark>,
    /// The warnings about fields that a template has not filled in: a secret that is nothing but a variable's name, and lifecycle
    /// rules with a blank filter.
    pub placeholders: Vec<Remark>,
}

impl Doubts {
    pub(super) fn find(tree: &Node, setup: &Setup) -> Self {
        let items: Items = setup.items();
        let by_path = items.iter().map(|it| (it.0.path(), it)).collect();
        let mut doubts = Self::default();
        doubts.visit(tree, &mut Vec::new(), &by_path);
        doubts
    }

    /// The placeholders that these changes would store. One that the store already has may be in use.
    pub fn new_placeholders(&self, changes: &[SetupChange]) -> Vec<Remark> {
        let fields = changes.iter().flat_map(|change| {
            change
                .fields
                .iter()
                .map(move |it| (&it.name, &change.path[..]))
        });
        let fields: BTreeSet<_> = fields.collect();
        let is_new = |it: &&Remark| {
            it.path
                .split_last()
                .is_some_and(|field| fields.contains(&field))
        };
        self.placeholders.iter().filter(is_new).cloned().collect()
    }

    fn visit(
        &mut self,
        node: &Node,
        path: &mut Vec<String>,
        items: &BTreeMap<Vec<String>, (&Item, &Fields)>,
    ) {
        let found = items.get(path.as_slice());
        if let Some((item, _)) = found.filter(|_| node.is_null()) {
            let why = "null declares it, and does not remove it: write {} if you mean that";
            self.warnings.push(item.locate(remark(&[], why)));
        }
        for (key, member) in node.members().unwrap_or_default() {
            if let Some((item, fields)) = found.filter(|_| key != "keys") {
                self.check_field(item, fields, key, member);
            } else {
                path.push(key.clone());
                self.visit(member, path, items);
                path.pop();
            }
        }
    }

    fn check_field(&mut self, item: &Item, fields: &Fields, name: &str, node: &Node) {
        let warning = |why: &str| item.locate(remark(&[name], format!("`{name}` {why}")));
        if node.is_null() {
            self.warnings.push(warning(
                "is null, which counts as left out: to remove a value, write [], {} or \"\"",
            ));
        } else if item.kind.secret_fields().contains(&name) {
            let secret = fields
                .get(name)
                .and_then(|it| it.as_str())
                .unwrap_or_default();
            if is_reference(secret) && matches!(node.content, Content::Text(..)) {
                let found = warning(
                    "names a variable, but is taken as plain text that every reader of the file knows: write {env: NAME} or {file: PATH}, without quotes",
                );
                self.placeholders.push(found.clone());
                self.warnings.push(found);
            } else if is_reference(secret)
                || has_reference(secret)
                || secret.strip_prefix('$').is_some_and(is_identifier)
            {
                self.warnings.push(warning(
                    "seems to name a variable, but is taken as plain text",
                ));
            }
        } else if !node.is_blank() {
            self.check_value(item, &[name], node);
        }
    }

    fn check_value(&mut self, item: &Item, path: &[&str], node: &Node) {
        let why = match &node.content {
            Content::Map(members) => {
                return members.iter().for_each(|(key, it)| {
                    self.check_value(item, &[path, &[key.as_str()]].concat(), it)
                });
            }
            Content::List(items) => {
                let steps = items
                    .iter()
                    .enumerate()
                    .map(|(index, it)| (index.to_string(), it));
                return steps.for_each(|(step, it)| {
                    self.check_value(item, &[path, &[step.as_str()]].concat(), it)
                });
            }
            _ if node.is_blank() && matches!(path.last(), Some(&("Prefix" | "Filter"))) => {
                let why = "a blank `Prefix` or `Filter` selects every object: write `Prefix: \"\"` or `Filter: {}` if you mean that";
                if path.first() == Some(&LIFECYCLE) {
                    self.placeholders
                        .push(item.locate(remark(&[LIFECYCLE], why)));
                }
                why
            }
            _ if node.is_blank() => {
                "a blank value counts as empty text: write \"\" if you mean that"
            }
            _ if node.is_null() => {
                "null removes nothing, and as text it is that word: leave it out, or put it in quotes"
            }
            // Policies have variables of their own, such as `${aws:username}`.
            Content::Text(text, _)
                if has_reference(text) || is_reference(text) && !text.starts_with("${") =>
            {
                "this seems to name a variable, but is taken as plain text"
            }
            Content::Text(..) => return,
        };
        self.warnings.push(item.locate(remark(path, why)));
    }
}

/// Whether the whole text is a reference. A password such as `$ecretW0rd` is none.
fn is_reference(text: &str) -> bool {
    let text = text.replace([' ', '"', '\''], "").replace("$$", "$");
    let inside = |(open, close): (&str, &str)| text.strip_prefix(open)?.strip_suffix(close);
    let is_variable = |name: &str| {
        is_identifier(name) && (name.contains('_') || !name.contains(char::is_lowercase))
    };
    let sigils = [
        ("$", ""),
        ("%", "%"),
        ("$env:", ""),
        ("env:", ""),
        ("{", "}"),
    ];
    BRACKETS.into_iter().any(|it| inside(it).is_some())
        || sigils.into_iter().filter_map(inside).any(is_variable)
}

/// Whether the text contains `${NAME}` or `${NAME:-default}`.
fn has_reference(text: &str) -> bool {
    let insides = text
        .split("${")
        .skip(1)
        .filter_map(|it| Some(it.split_once('}')?.0));
    insides
        .filter_map(|it| it.split(":-").next())
        .any(is_identifier)
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
