//! Keeps the open questions about the audit log, and their answers, in bounded memory. No IO.

use crate::message::{AuditAnswer, AuditQuestion};
use tokio::time::{Duration, Instant};

/// How long a question stays open. Its asker gives up sooner.
const OPEN_FOR: Duration = Duration::from_secs(10);
/// A further question closes the oldest, whose asker then reports the processes that have not answered.
const OPEN_MAX: usize = 8;

/// Where gateways, which nobody can call, find questions and leave their answers.
#[derive(Default)]
pub struct AuditBoard {
    /// Newest first.
    open: Vec<(AuditQuestion, Vec<AuditAnswer>, Instant)>,
}

impl AuditBoard {
    /// Opens a question, or takes the answers that it has got since the last call.
    pub fn ask(&mut self, question: AuditQuestion, now: Instant) -> Vec<AuditAnswer> {
        if let Some((_, answers, _)) = self.open.iter_mut().find(|it| it.0 == question) {
            return std::mem::take(answers);
        }
        self.open.truncate(OPEN_MAX - 1);
        self.open.insert(0, (question, Vec::new(), now));
        Vec::new()
    }

    /// Takes an answer, and returns the open questions.
    pub fn answer(&mut self, answer: Option<AuditAnswer>, now: Instant) -> Vec<AuditQuestion> {
        self.open.retain(|it| now - it.2 < OPEN_FOR);
        if let Some(answer) = answer
            && let Some(open) = self.open.iter_mut().find(|it| it.0.id == answer.question)
        {
            open.1.push(answer);
        }
        self.open.iter().map(|it| it.0.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_taken_once_and_questions_end() {
        let (mut board, now) = (AuditBoard::default(), Instant::now());
        let question = |number| AuditQuestion {
            id: [number; 16],
            ..AuditQuestion::default()
        };
        assert!(board.ask(question(0), now).is_empty());
        let open = board.answer(Some(AuditAnswer::default()), now);
        assert_eq!(open, [question(0)]);
        assert_eq!([0, 0].map(|it| board.ask(question(it), now).len()), [1, 0]);

        (1..20).for_each(|number| drop(board.ask(question(number), now)));
        assert_eq!(board.answer(None, now).len(), OPEN_MAX);
        assert!(board.answer(None, now + OPEN_FOR).is_empty());
    }
}
