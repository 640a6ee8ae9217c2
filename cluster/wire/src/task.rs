//! Futures that hide their types, for the sake of build time.
//!
//! The body of an `async fn` is part of its future's type. So each crate that awaits it compiles it again, and each proof that a
//! future is `Send` walks through everything that it awaits. A boxed future ends both, and costs one allocation per call.

use crate::transport::BoxFuture;
use tokio::task::JoinHandle;

pub use ringfort_boxed::boxed;

/// Like [`tokio::spawn`], which is compiled once per type of future. This is compiled once per type of result.
pub fn spawn_boxed<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as BoxFuture<T>)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[boxed]
    async fn move_words<'text>(from: &[&'text str], to: &mut Vec<&'text str>) -> usize {
        let [first, rest @ ..] = from else { return 0 };
        to.push(first);
        1 + move_words(rest, to).await
    }

    #[boxed]
    async fn retain(words: &mut Vec<&str>, keeps: Box<dyn Fn(&str) -> bool + Send + '_>) {
        words.retain(|word| keeps(&word.to_uppercase()));
    }

    #[tokio::test]
    async fn a_boxed_function_is_lazy_and_borrows_only_until_its_future_ends() {
        let work = spawn_boxed(async {
            let mut words = Vec::new();
            drop(move_words(&["never"], &mut words));
            assert_eq!(move_words(&["a", "b"], &mut words).await, 2);

            let unwanted = String::from("A");
            retain(&mut words, Box::new(|word| word != unwanted)).await;
            words
        });
        assert_eq!(work.await.unwrap(), ["b"]);
    }
}
