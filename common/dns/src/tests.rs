//! The resolver against a name server that answers when the test says so.

use super::*;
use std::sync::mpsc;

const HOST: &str = "store.test";
const DOWN: &str = "Temporary failure in name resolution";

struct Case {
    resolver: Resolver,
    answers: mpsc::Sender<io::Result<Vec<SocketAddr>>>,
}

impl Case {
    fn new() -> Self {
        let (answers, asked) = mpsc::channel();
        let asked = Mutex::new(asked);
        let lookup = move |_: &str| asked.lock().recv().unwrap_or(Ok(Vec::new()));
        let resolver = Resolver::new(Arc::new(lookup));
        Self { resolver, answers }
    }

    /// The first address, or the error.
    async fn resolve(&self, host: &str) -> String {
        let found = self.resolver.resolve(host, 80, LOOKUP_TIMEOUT).await;
        found.map_or_else(|error| error.to_string(), |all| all[0].to_string())
    }

    /// Ends the look-up in progress with an address or an error, and lets a second pass.
    async fn answer(&self, text: &str) {
        let mut changes = self.resolver.record(HOST).subscribe();
        let answer = text.parse().map(|ip| vec![SocketAddr::new(ip, 0)]);
        let answer = answer.map_err(|_| io::Error::other(text));
        self.answers.send(answer).unwrap();
        changes.changed().await.unwrap();
        tokio::time::advance(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_answer_is_kept_until_a_better_one_arrives() {
    let case = Case::new();
    assert!(case.resolve(HOST).await.contains("DNS look-up of store"));
    for (answer, used) in [
        ("192.0.2.1", "192.0.2.1:80"),
        (DOWN, "192.0.2.1:80"),
        ("192.0.2.2", "192.0.2.2:80"),
    ] {
        case.answer(answer).await;
        let began = Instant::now();
        assert_eq!(case.resolve(HOST).await, used);
        assert!(began.elapsed() < Duration::from_secs(1));
        assert!(!case.resolver.is_prompt(HOST));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_name_server_holds_one_thread_for_a_name() {
    let case = Case::new();
    for _ in 0..100 {
        case.resolve(HOST).await;
    }
    assert_eq!(case.resolve("[::1]").await, "[::1]:80");
    assert_eq!(Arc::strong_count(&case.resolver.lookup), 2);
}

#[tokio::test(start_paused = true)]
async fn only_a_peer_keeps_the_address_of_a_deleted_name() {
    let case = Case::new();
    case.resolve(HOST).await;
    case.answer("192.0.2.1").await;
    case.resolve(HOST).await;
    for failure in ["Name or service not known", DOWN] {
        case.answer(failure).await;
        assert!(case.resolve(HOST).await.ends_with(failure));
        let peer = case.resolver.resolve_peer(HOST, 80, LOOKUP_TIMEOUT).await;
        assert_eq!(peer.unwrap()[0].to_string(), "192.0.2.1:80");
    }
    case.answer("192.0.2.2").await;
    assert_eq!(case.resolve(HOST).await, "192.0.2.2:80");
}
