//! Certificates in files: what stops a start, and what happens when they change.

use super::*;
use crate::listen::AdminListener;
use axum::{Json, Router};
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::message::{ClusterStatus, GetStatus};
use ringfort_tls::{SelfSigned, Trust};
use tempfile::TempDir;

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        file::write_durably(&path, text.as_bytes(), Secrecy::Plain).unwrap();
        path
    }

    fn open(&self, certificates: &[PathBuf], keys: &[PathBuf]) -> Result<Tls, Failure> {
        let settings = TlsSettings::new(certificates, keys, None)?;
        settings.check()?;
        let opened = settings.open(self.0.path(), &[], &Environment::os());
        opened.map(Option::unwrap)
    }
}

fn now_s() -> u64 {
    Environment::os().now_ms() / 1_000
}

fn certificate(name: &str) -> SelfSigned {
    self_signed(&[name.to_owned()], now_s()).unwrap()
}

fn shown(tls: &Tls) -> String {
    tls.served.pairs()[0].names()[0].clone()
}

#[test]
fn a_start_names_the_file_that_cannot_be_used() {
    let folder = Folder::new();
    let a = certificate("a.test");
    let b = certificate("b.test");
    let crt = folder.write("a.crt", &a.certificate);
    let key = folder.write("a.key", &a.key);
    let other = folder.write("b.key", &b.key);
    let why = |certificates: &[&PathBuf], keys: &[&PathBuf]| {
        let own = |paths: &[&PathBuf]| -> Vec<PathBuf> {
            paths.iter().map(|path| (*path).clone()).collect()
        };
        folder
            .open(&own(certificates), &own(keys))
            .err()
            .unwrap()
            .message
    };
    assert!(why(&[&crt], &[&other]).contains("b.key is not the private key of the certificate in"));
    assert!(why(&[&crt], &[]).contains("--tls-key"));
    assert!(why(&[&crt], &[&key, &other]).contains("2 times"));
    assert!(why(&[], &[&key]).contains("0 times"));
    assert!(why(&[&key], &[&key]).contains("a.key contains no certificate"));
    assert!(why(&[&folder.path("none.crt")], &[&key]).contains("none.crt"));
    assert!(TlsSettings::new(&[crt], &[], Some(true)).is_err());
}

#[test]
fn a_renewed_certificate_is_used_once_its_key_is_there_too() {
    let folder = Folder::new();
    let old = certificate("old.test");
    let new = certificate("new.test");
    let crt = folder.write("crt", &old.certificate);
    let key = folder.write("key", &old.key);
    let mut tls = folder.open(&[crt], &[key]).unwrap();
    tls.look(now_s());
    assert_eq!(shown(&tls), "old.test");
    folder.write("crt", &new.certificate);
    tls.look(now_s());
    // It may only not be complete yet.
    assert!(tls.watched[0].problem.is_some());
    assert_eq!(shown(&tls), "old.test");
    tls.look(now_s());
    assert!(tls.watched[0].problem.is_none(), "reported once");
    folder.write("key", &new.key);
    tls.look(now_s());
    assert_eq!(shown(&tls), "new.test");
}

#[test]
fn the_certificate_for_trying_it_out_is_kept_as_long_as_it_serves() {
    let folder = Folder::new();
    let settings = TlsSettings::new(&[], &[], Some(true)).unwrap();
    let authority = |domains: &[&str]| {
        let domains: Vec<String> = domains.iter().map(|domain| (*domain).to_owned()).collect();
        let names = names(&domains, &["10.1.2.3:9000".parse().unwrap()]);
        let tls = settings
            .open(folder.0.path(), &names, &Environment::os())
            .unwrap()
            .unwrap();
        for local in ["127.0.0.1", "::1", "10.1.2.3"] {
            assert_eq!(tls.host(local.parse().unwrap()), None);
        }
        assert_eq!(
            tls.authority(),
            Some(authority_path(folder.0.path()).as_path())
        );
        file::read(tls.authority().unwrap()).unwrap().unwrap()
    };
    let first = authority(&[]);
    assert_eq!(authority(&[]), first);
    made(folder.0.path(), &[], 5).unwrap();
    assert_eq!(authority(&[]), first, "after a start in 1970");
    let second = authority(&["S3.test"]);
    assert_ne!(second, first);
    assert_eq!(authority(&["s3.test"]), second);
    assert!(!file::is_readable_by_others(&folder.path("tls/server.key")).unwrap());
}

#[tokio::test]
async fn the_admin_listener_speaks_tls_and_tells_those_who_do_not() {
    let folder = Folder::new();
    let made = certificate("127.0.0.1");
    let both = folder.write("both.pem", &format!("{}{}", made.certificate, made.key));
    let tls = folder.open(&[both], &[]).unwrap();
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let listener = crate::listen::bind("--admin-listen", any).await.unwrap();
    let address = listener.local_addr().unwrap();
    let (_stop, stops) = watch::channel(false);
    let admin = AdminListener::open(listener, Some(tls.acceptor()), "begins", stops);
    admin.show(Router::new().fallback(async || Json(ClusterStatus::default())));
    let client = |scheme| AdminClient::new(&format!("{scheme}://{address}"), "any").unwrap();
    let plain = client("http")
        .call(GetStatus {})
        .await
        .unwrap_err()
        .to_string();
    assert!(plain.contains("https://"), "{plain}");
    let trust = |pem: &str| Trust::only(pem.as_bytes()).unwrap();
    let trusting = client("https").trusting(trust(&made.authority));
    assert_eq!(
        trusting.call(GetStatus {}).await.unwrap(),
        ClusterStatus::default()
    );
    let stranger = client("https").trusting(trust(&certificate("127.0.0.1").authority));
    let refusal = stranger.call(GetStatus {}).await.unwrap_err().to_string();
    assert!(refusal.contains("--ca-file"), "{refusal}");
}
