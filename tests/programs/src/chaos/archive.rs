//! What each round has left: nobody writes to its keys any more, so it has to be there, as it was, when all is over. A
//! replica that was lost and not made up for, or one that rots where nobody reads, shows here.

use http::{Method, StatusCode};
use ringfort_tests::clients::body;
use ringfort_tests::clients::client::{Client, Request};
use ringfort_tests::clients::cluster::Cluster;
use ringfort_tests::clients::register;
use ringfort_tests::recorded::line::{Kind, Line, Outcome};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What a key may hold: the id of a write, or nothing.
type Left = BTreeSet<Option<String>>;

/// Keys, and what each may hold since the end of its round: what was read of it last, or what a write makes of it that was
/// left open and may happen yet.
#[derive(Debug, Default)]
pub struct Archive {
    left: BTreeMap<String, Left>,
}

impl Archive {
    /// Takes in a history that ends with a read of every key.
    pub fn take_in(&mut self, lines: &[Line]) {
        let mut reads: Vec<_> = (lines.iter())
            .filter(|line| line.kind == Kind::Get && line.outcome == Outcome::Ok)
            .collect();
        reads.sort_by_key(|line| line.called);
        for line in reads {
            if let Some(key) = line.key.clone() {
                self.left.insert(key, Left::from([line.value.clone()]));
            }
        }
        let is_open = |line: &&Line| {
            line.outcome == Outcome::Unknown && matches!(line.kind, Kind::Put | Kind::Delete)
        };
        for line in lines.iter().filter(is_open) {
            if let Some(left) = line.key.as_ref().and_then(|key| self.left.get_mut(key)) {
                left.insert(line.value.clone());
            }
        }
    }

    /// How many keys there are.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.left.len()
    }

    /// Reads all of it through these gateways; what is not as it was. Stops at the first key that cannot be read, because each
    /// such key takes half a minute.
    pub async fn compare(
        &self,
        cluster: &Cluster,
        gateways: &[usize],
        bucket: &str,
    ) -> Vec<String> {
        let mut client = Client::new(cluster, Duration::from_secs(30));
        let mut wrong = Vec::new();
        for (number, (key, was)) in self.left.iter().enumerate() {
            let path = format!("/{bucket}/{key}");
            let now = read(&mut client, gateways[number % gateways.len()], &path).await;
            if !now.as_ref().is_ok_and(|now| was.contains(now)) {
                wrong.push(format!("{key} was {was:?}, and is {now:?}"));
            }
            if now.is_err() {
                break;
            }
        }
        wrong
    }
}

/// The id of what is there, whole. Asks again for half a minute where there is no answer.
async fn read(client: &mut Client, gateway: usize, path: &str) -> Result<Option<String>, String> {
    let mut last = String::new();
    for _ in 0..60 {
        match client
            .ask(gateway, Request::new(Method::GET, path))
            .await
            .answer
        {
            Ok(answer) if answer.status() == StatusCode::OK => {
                let torn = body::torn(&body::id_of(&answer.body), &answer.body);
                return torn.map_or_else(|| Ok(Some(register::id_of(&answer))), Err);
            }
            Ok(answer) if answer.status() == StatusCode::NOT_FOUND => return Ok(None),
            Ok(answer) => last = format!("{} {}", answer.status(), answer.code()),
            Err(failure) => last = failure.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_read_counts_and_what_may_happen_yet() {
        let line = |at: u64, kind, key: &str, value: Option<&str>, outcome| {
            let mut line = Line::new(0, at, kind, at);
            line.key = Some(key.to_owned());
            line.value = value.map(str::to_owned);
            line.answered(Some(at + 1), outcome)
        };
        let lines = [
            line(9, Kind::Get, "a", Some("a2"), Outcome::Ok),
            line(1, Kind::Get, "a", Some("a1"), Outcome::Ok),
            line(2, Kind::Put, "b", Some("b1"), Outcome::Unknown),
            line(3, Kind::Get, "b", None, Outcome::Ok),
            line(4, Kind::Get, "c", None, Outcome::Ok),
            line(5, Kind::Get, "c", Some("c1"), Outcome::Unknown),
        ];
        let mut archive = Archive::default();
        archive.take_in(&lines);
        let left: [(&str, &[Option<&str>]); 3] = [
            ("a", &[Some("a2")]),
            ("b", &[None, Some("b1")]),
            ("c", &[None]),
        ];
        let left = left.map(|(key, values)| {
            let values = values.iter().map(|value| value.map(str::to_owned));
            (key.to_owned(), values.collect())
        });
        assert_eq!(archive.left, BTreeMap::from(left));
    }
}
