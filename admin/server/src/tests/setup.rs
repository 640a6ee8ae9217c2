//! The rights that the set-up's routes need beyond their rule.

use super::*;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;

#[tokio::test(start_paused = true)]
async fn a_file_needs_the_rights_of_its_changes_and_secrets() {
    let process = Process::new(&OneNode::default());
    let operator = async |actions: &[&str]| {
        let statement = json!({ "Action": actions });
        process.user(OPERATORS_ACCOUNT, statement).await
    };
    let reader = operator(&["admin:Read*"]).await;
    let manager = operator(&["admin:Read*", "admin:ManageAccounts"]).await;
    let user = json!({"users": {"ann": {}}});
    let key = json!({"keys": {"key": {"role": "admin", "secret": "a-guessed-secret"}}});
    let quota = json!({"quota": {"objects": 1}});
    for (caller, account, declared, dry_run, status) in [
        (&reader, "root", &user, true, 200),
        (&reader, "root", &user, false, 403),
        (&reader, "root", &key, true, 403),
        (&manager, "root", &quota, false, 403),
        (&manager, OPERATORS_ACCOUNT, &user, false, 403),
        (&manager, "root", &key, false, 200),
    ] {
        let body = json!({"setup": {"accounts": {account: declared}}, "dry_run": dry_run});
        let reply = process.send_as(caller, "POST setup", &body).await;
        assert_eq!(reply.status, status, "{body}");
    }
    let export = async |caller, route| process.send_as(caller, route, &Value::Null).await;
    let plain = export(&reader, "GET setup").await.body.to_string();
    assert!(plain.contains("\"key\"") && !plain.contains("a-guessed") && !plain.contains("ann"));
    assert_eq!(export(&manager, "GET setup?secrets=true").await.status, 403);
    let keeper = operator(&["admin:Read*", "admin:Backup"]).await;
    let whole = process.send_as(&keeper, "GET setup?secrets=true", &Value::Null);
    assert!(whole.await.body.to_string().contains("a-guessed-secret"));
}
