#![allow(clippy::unwrap_used, reason = "test code")]

use super::AllowedAccounts::{All, Only};
use super::store::RECORD_BYTES_MAX;
use super::*;
use crate::testing::OneNode;
use crate::{BackupEntry, Catalog, CatalogError};
use std::sync::Arc;
use std::time::Duration;

/// Its password.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Hook(String);

impl Definition for Hook {
    const KIND: &'static str = "hook";
}

/// A kind whose probe refuses the password `wrong`.
struct Hooks(Catalog);

impl DefinitionKind for Hooks {
    type Definition = Hook;

    fn definitions(&self) -> Definitions<'_, Hook> {
        self.0.definitions()
    }

    async fn probe(&self, hook: &Hook) -> Result<Option<String>, DefinitionError> {
        match hook.0.as_str() {
            "wrong" => Err(DefinitionError::ProbeFailed("refused".to_owned())),
            _ => Ok(None),
        }
    }

    async fn remove_unused(&self, head: DefinitionHead) -> Result<(), DefinitionError> {
        self.definitions().swap(&head, None).await
    }
}

impl Hooks {
    /// Adds or replaces the hook `a`, and returns who may use it then.
    async fn put(&self, password: &str, accounts: Option<AllowedAccounts>) -> AllowedAccounts {
        let added = self.add_definition("a", hook(password), accounts, true);
        added.await.unwrap();
        self.definitions().require("a").await.unwrap().accounts
    }

    async fn client(
        &self,
        cache: &ClientCache<Hook>,
        account: &str,
    ) -> Result<Arc<Hook>, DefinitionError> {
        let client = cache.current(self.definitions(), "a", Some(account), |_, hook| Ok(hook));
        client.await
    }
}

fn hook(password: &str) -> Hook {
    Hook(password.to_owned())
}

fn only(account: &str) -> AllowedAccounts {
    Only(vec![account.to_owned()])
}

async fn backup_of_a(catalog: &Catalog) -> DefinitionBackup {
    let (saved, _) = catalog.save_registers(None, 100).await.unwrap();
    let (name, _, value) = saved.iter().find(|it| it.0.ends_with("hook/a")).unwrap();
    let Ok(BackupEntry::Definition(saved)) = BackupEntry::read(name, value) else {
        panic!("the record is a definition");
    };
    *saved
}

#[tokio::test]
async fn a_definition_is_sealed_and_only_replaced_on_request() {
    let hooks = Hooks(OneNode::default().catalog());
    let definitions = hooks.definitions();
    hooks.put("swordfish", None).await;
    let exists = || DefinitionError::Exists("hook", "a".to_owned());
    let added = hooks.add_definition("a", hook("other"), None, false).await;
    assert_eq!(added, Err(exists()));
    let created = definitions.create("a", &All, &hook("other")).await;
    assert_eq!(created, Err(exists()));
    let (first, definition) = definitions.open("a").await.unwrap();
    assert_eq!(definition, hook("swordfish"));
    let stored = hooks.0.registers.read_raw("secret/destination/hook/a");
    let stored = stored.await.unwrap().unwrap().1;
    assert!(!stored.windows(9).any(|window| window == b"swordfish"));

    hooks.put("other", None).await;
    let listed = definitions.list().await.unwrap();
    assert_ne!(listed[0].revision, first.revision);
    hooks.remove_definition("a").await.unwrap();
    assert_eq!(definitions.list().await, Ok(Vec::new()));
    let again = hooks.remove_definition("a").await;
    assert!(matches!(again, Err(DefinitionError::NotFound(..))));
}

#[tokio::test]
async fn a_definition_that_fails_its_probe_replaces_nothing() {
    let hooks = Hooks(OneNode::default().catalog());
    hooks.put("swordfish", None).await;
    let added = hooks.add_definition("a", hook("wrong"), None, true).await;
    assert!(matches!(added, Err(DefinitionError::ProbeFailed(_))));
    assert_eq!(hooks.test_definition("a").await, Ok(None));
}

#[tokio::test]
async fn a_replacement_keeps_the_accounts_unless_it_names_others() {
    let hooks = Hooks(OneNode::default().catalog());
    assert_eq!(hooks.put("first", None).await, only("root"));
    for accounts in [All, Only(Vec::new()), only("root")] {
        assert_eq!(hooks.put("named", Some(accounts.clone())).await, accounts);
        assert_eq!(hooks.put("unnamed", None).await, accounts);
    }
}

#[tokio::test]
async fn a_slow_replacement_does_not_bring_back_withdrawn_accounts() {
    let hooks = Hooks(OneNode::default().catalog());
    hooks.put("first", Some(All)).await;
    let definitions = hooks.definitions();
    let slow = definitions.prepare("a", hook("slow"), None, true).await;
    hooks.put("first", Some(only("root"))).await;
    let stored = hooks.commit(slow.unwrap()).await;
    assert_eq!(stored, Err(CatalogError::Busy.into()));
    let head = definitions.require("a").await.unwrap();
    assert_eq!(head.accounts, only("root"));
}

#[tokio::test]
async fn bad_names_unknown_accounts_and_large_definitions_are_refused() {
    let hooks = Hooks(OneNode::default().catalog());
    for (name, accounts, length) in [
        ("a/b", All, 1),
        ("", All, 1),
        ("a", only("nobody"), 1),
        ("a", All, RECORD_BYTES_MAX),
    ] {
        let definition = hook(&"x".repeat(length));
        let added = hooks.add_definition(name, definition, Some(accounts), false);
        let error = added.await.unwrap_err();
        let is_invalid = matches!(error, DefinitionError::Catalog(CatalogError::Invalid(_)));
        assert!(is_invalid, "{error}");
    }
}

#[tokio::test]
async fn a_client_is_shared_until_its_definition_changes() {
    let hooks = Hooks(OneNode::default().catalog());
    let cache = ClientCache::default();
    hooks.put("first", None).await;
    let first = hooks.client(&cache, "root").await.unwrap();
    let again = hooks.client(&cache, "root").await.unwrap();
    assert!(Arc::ptr_eq(&first, &again));
    let refused = hooks.client(&cache, "tenant").await;
    assert!(matches!(refused, Err(DefinitionError::NotAllowed(_))));

    hooks.put("second", None).await;
    assert_eq!(*hooks.client(&cache, "root").await.unwrap(), hook("second"));
    hooks.remove_definition("a").await.unwrap();
    hooks.client(&cache, "root").await.unwrap_err();
    assert_eq!(cache.last_known("a"), None);
}

#[tokio::test(start_paused = true)]
async fn a_client_is_dropped_only_once_it_is_idle() {
    let hooks = Hooks(OneNode::default().catalog());
    let idle_max = Duration::from_secs(60);
    let cache = ClientCache::closing_after(idle_max);
    hooks.put("first", None).await;
    let in_use = hooks.client(&cache, "root").await.unwrap();
    tokio::time::sleep(3 * idle_max).await;
    assert_eq!(cache.last_known("a"), Some(in_use));
    tokio::time::sleep(3 * idle_max).await;
    assert_eq!(cache.last_known("a"), None);
}

#[tokio::test]
async fn a_backup_brings_a_definition_back_under_another_master_key() {
    let old = Hooks(OneNode::default().catalog());
    let new = OneNode::default().catalog();
    old.put("swordfish", None).await;
    let saved = backup_of_a(&old.0).await;
    assert_eq!(new.load_definition(&saved).await, Ok(true));
    let before = old.definitions().open("a").await;
    assert_eq!(new.definitions().open("a").await, before);
}

#[tokio::test(start_paused = true)]
async fn after_a_forced_rotation_the_old_key_or_a_backup_brings_a_definition_back() {
    let node = OneNode::default();
    let (old, new) = (node.catalog_with_keys(&[1]), node.catalog_with_keys(&[2]));
    let hooks = old.definitions();
    hooks.create("a", &All, &hook("swordfish")).await.unwrap();
    let (before, saved) = (hooks.open("a").await, backup_of_a(&old).await);
    let session_key = old.session_key().await.unwrap();
    new.load_definition(&saved).await.unwrap_err();

    let master = ringfort_kms::KeyName::master();
    new.kms().rotate(&master, None, true).await.unwrap();
    let unreadable = new.reseal_credentials().await.unwrap();
    new.discard_token_keys(&unreadable).await.unwrap();
    assert_ne!(new.session_key().await.unwrap(), session_key);
    let with_both = node.catalog_with_keys(&[1, 2]);
    assert_eq!(with_both.definitions().open("a").await, before);

    assert_eq!(with_both.load_definition(&saved).await, Ok(false));
    assert_eq!(new.load_definition(&saved).await, Ok(true));
    assert_eq!(new.definitions().open("a").await, before);
}
