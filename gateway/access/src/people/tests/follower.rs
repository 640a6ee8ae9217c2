//! What a follower does while its leader's check is late.

use super::*;
use tokio::time::sleep;

const CHECK: &str = "directory/root";
const TEN_MINUTES: Duration = Duration::from_secs(600);

impl Company {
    fn follow(&self, is_following: bool) {
        self.site.is_following.store(is_following, Ordering::SeqCst);
    }

    /// What the sites compare.
    async fn mirrored(&self) -> Vec<Vec<u8>> {
        let mut records = Vec::new();
        for (name, _) in self.catalog().list_mirrored().await.unwrap() {
            let record = self.catalog().identity_record(&name).await.unwrap();
            records.push(record.unwrap().bytes);
        }
        records
    }
}

/// Only the leader could take a right away, so a leaver's keys worked for a day while it was down.
#[tokio::test(start_paused = true)]
async fn whoever_has_changed_stops_within_ten_minutes_and_no_record_differs() {
    let company = Company::new().await;
    let mut held = Vec::new();
    for login in ["ann", "locked", "moved", "restricted"] {
        if login != "ann" {
            company.directory.add(login, &[STAFF]);
        }
        let session = company.sign_in(login).await.unwrap();
        let key = company.create_key(&session).await.unwrap();
        held.extend([(login, session), (login, key)]);
    }
    company.check().await;
    company.follow(true);
    let before = company.mirrored().await;
    let job = tokio::spawn(company.service.people.clone().run_checks());
    let directory = &company.directory;
    directory.edit("locked", |it| it.is_disabled = true);
    directory.edit("moved", |it| it.groups.clear());
    directory.edit("restricted", |it| it.groups.push(INTERNS.to_owned()));

    let questions = directory.0.lock().questions;
    sleep(LdapPeople::CHECK_EVERY + Duration::from_secs(60)).await;
    assert_eq!(
        directory.0.lock().questions,
        questions,
        "the leader is not late yet"
    );
    sleep(Duration::from_secs(120)).await;
    for (login, reply) in &held {
        assert_eq!(company.works(reply).await, *login == "ann", "{login}");
    }

    // The checks go on, and a pause ends when the directory agrees with the leader again.
    directory.edit("ann", |it| it.is_disabled = true);
    directory.edit("locked", |it| it.is_disabled = false);
    sleep(TEN_MINUTES).await;
    for (login, reply) in &held {
        assert_eq!(company.works(reply).await, *login == "locked", "{login}");
    }
    assert_eq!(company.mirrored().await, before);
    job.abort();
}

#[tokio::test(start_paused = true)]
async fn a_followers_check_gives_no_time_and_lifts_no_suspension() {
    let company = Company::new().await;
    company.directory.add("bob", &[STAFF]);
    let (ann, bob) = (company.key_of("ann").await, company.key_of("bob").await);
    company.directory.edit("bob", |it| it.is_disabled = true);
    company.check().await;
    company.follow(true);
    company.directory.edit("bob", |it| it.is_disabled = false);
    sleep(HOUR - TEN_MINUTES).await;
    company.check().await;
    assert!(company.works(&ann).await && !company.works(&bob).await);
    sleep(TEN_MINUTES).await;
    company.check().await;
    assert!(!company.works(&ann).await);
}

#[tokio::test(start_paused = true)]
async fn only_a_later_answer_ends_a_pause() {
    let company = Company::new().await;
    let (key, catalog) = (company.key_of("ann").await, company.catalog());
    let mut late = catalog.identity_record(CHECK).await.unwrap().unwrap();
    company.follow(true);
    company
        .directory
        .edit("ann", |it| it.groups.push(INTERNS.to_owned()));
    company.check().await;
    assert!(!company.works(&key).await);

    company.directory.0.lock().truncated = vec!["ann".to_owned()];
    assert!(company.service.people.check().await.unwrap().is_some());
    company.directory.0.lock().truncated.clear();
    catalog.adopt_check(&mut late, &[]).await.unwrap();
    let write = catalog.prepare_identity(CHECK, Some(&late)).await.unwrap();
    catalog.commit_mirrored(write).await.unwrap();
    catalog.settle_keys().await.unwrap();
    assert!(!company.works(&key).await);

    // After a promotion, the site stores the new groups itself.
    company.follow(false);
    company.check().await;
    assert!(company.reads(&key, "plain").await && !company.reads(&key, "secret").await);
}
