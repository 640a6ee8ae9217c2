//! Cuts the messages for one broker into batches that its topic accepts.

use crate::Message;
use std::collections::BTreeMap;

/// The messages that a broker has yet to acknowledge, as their places in the round, by the id of their partition.
#[derive(Default)]
pub(super) struct Unsent(BTreeMap<i32, Vec<usize>>);

impl Unsent {
    pub(super) fn add(&mut self, partition: i32, place: usize) {
        self.0.entry(partition).or_default().push(place);
    }

    pub(super) fn places(&self) -> Vec<usize> {
        self.0.values().flatten().copied().collect()
    }

    /// One batch for each partition. A message above the limit goes alone, and the broker decides.
    pub(super) fn batches(&self, messages: &[Message], bytes_max: usize) -> Vec<(i32, Vec<usize>)> {
        let batch = |(partition, places): (&i32, &Vec<usize>)| {
            let mut total = 0;
            let fitting = places.iter().take_while(|it| {
                total += size(&messages[**it]);
                total <= bytes_max
            });
            let count = fitting.count().max(1);
            (*partition, places[..count].to_vec())
        };
        self.0.iter().map(batch).collect()
    }

    /// Forgets a partition's batch, which has had its answer.
    pub(super) fn settle(&mut self, partition: i32, batch: &[usize]) {
        if let Some(places) = self.0.get_mut(&partition) {
            places.drain(..batch.len());
        }
        self.0.retain(|_, places| !places.is_empty());
    }
}

/// Without the few bytes that frame it. A limit that is too high for that reason is halved like any other.
pub(super) fn size(message: &Message) -> usize {
    message.id.len() + message.key.len() + message.body.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_keeps_to_the_limit_unless_it_has_one_message() {
        let messages = [40, 40, 40, 500, 10].map(|bytes| Message {
            body: vec![0; bytes].into(),
            ..Message::default()
        });
        let mut unsent = Unsent::default();
        for (place, partition) in [0, 0, 0, 0, 7].into_iter().enumerate() {
            unsent.add(partition, place);
        }
        for expected in [
            vec![(0, vec![0, 1]), (7, vec![4])],
            vec![(0, vec![2])],
            vec![(0, vec![3])],
            vec![],
        ] {
            assert_eq!(unsent.batches(&messages, 100), expected);
            for (partition, batch) in expected {
                unsent.settle(partition, &batch);
            }
        }
    }
}
