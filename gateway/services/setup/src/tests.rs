//! Files against a cluster of one node in memory.

mod files;
mod marks;
mod people;
mod plans;
mod starts;
mod stores;

use crate::file::{FileError, SetupFile, Sources};
use crate::{Author, PlanOptions, Store};
use ringfort_admin_api::setup::{Remark, SetupReport};
use ringfort_catalog::testing::OneNode;
use ringfort_kms::SecretKey;
use ringfort_notify::Notifier;
use ringfort_objects::Objects;
use ringfort_replication::Replicator;
use ringfort_tiers::Tiers;

/// Uses every field of every kind of item.
const EVERYTHING: &str = include_str!("tests/everything.yaml");

struct Fixed(Vec<SecretKey>);

impl Sources for Fixed {
    fn variable(&self, name: &str) -> Result<String, String> {
        let value = (name == "SECRET").then(|| "from-the-variable".to_owned());
        value.ok_or_else(|| format!("{name} is not set"))
    }

    fn file(&self, _: &str) -> Result<String, String> {
        Ok(r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#.to_owned())
    }

    fn keys(&self) -> &[SecretKey] {
        &self.0
    }
}

fn key() -> SecretKey {
    SecretKey::new([7; 32])
}

fn try_parse(text: &str) -> Result<SetupFile, FileError> {
    SetupFile::parse(text, &Fixed(vec![key()]))
}

fn parse(text: &str) -> SetupFile {
    try_parse(text).unwrap()
}

fn store(node: &OneNode) -> Store {
    store_of(node.catalog())
}

fn store_of(catalog: ringfort_catalog::Catalog) -> Store {
    Store {
        notifier: Notifier::new(catalog.clone(), Default::default()),
        replicator: Replicator::new(catalog.clone(), Default::default()),
        tiers: Tiers::new(Objects::new(catalog.clone())),
        default_ownership: Default::default(),
        catalog,
    }
}

fn pruning() -> PlanOptions {
    PlanOptions {
        prunes: true,
        ..PlanOptions::default()
    }
}

/// Applies a file that has no mistakes. Returns the plan and the failures.
async fn try_apply(store: &Store, text: &str, options: PlanOptions) -> (SetupReport, Vec<Remark>) {
    let plan = store.plan(&parse(text).setup, options).await.unwrap();
    assert_eq!(plan.mistakes, []);
    let author = Author {
        name: "test",
        user: "",
        address: None,
    };
    (plan.report(), store.apply(&plan, &author).await)
}

/// Applies a file, and returns its changes in words.
async fn apply(store: &Store, text: &str, options: PlanOptions) -> Vec<String> {
    let (report, failures) = try_apply(store, text, options).await;
    assert_eq!(failures, []);
    in_words(&report)
}

fn in_words(report: &SetupReport) -> Vec<String> {
    let changes = report.changes.iter().map(|change| {
        let fields = change.fields.iter().map(|it| format!(" {}", it.name));
        format!(
            "{} {}:{}",
            change.action,
            change.item,
            String::from_iter(fields)
        )
    });
    changes.collect()
}
