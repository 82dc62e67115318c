//! Removes lines and options from a failed script, as long as it fails in the same way.

use super::{Failure, Replay, caught};

/// Returns a script from which no line and no option can be removed.
pub(super) fn shrink(mut failure: Failure, replay: Replay) -> Failure {
    loop {
        let before = failure.lines.concat().len();
        remove_lines(&mut failure, replay);
        remove_words(&mut failure, replay);
        if failure.lines.concat().len() == before {
            return failure;
        }
    }
}

fn remove_lines(failure: &mut Failure, replay: Replay) {
    for length in [64, 16, 4, 2, 1] {
        for start in (0..failure.lines.len()).step_by(length).rev() {
            let mut lines = failure.lines.clone();
            lines.drain(start.min(lines.len())..(start + length).min(lines.len()));
            try_lines(failure, lines, replay);
        }
    }
}

fn remove_words(failure: &mut Failure, replay: Replay) {
    for index in 0..failure.lines.len() {
        for word in (1..failure.lines[index].split(' ').count()).rev() {
            let mut lines = failure.lines.clone();
            let mut words: Vec<&str> = failure.lines[index].split(' ').collect();
            words.remove(word);
            lines[index] = words.join(" ");
            try_lines(failure, lines, replay);
        }
    }
}

/// Keeps the lines if they fail with the same kind of message. A line that lacks its schedule panics with another.
fn try_lines(failure: &mut Failure, lines: Vec<String>, replay: Replay) {
    // Without it, the script would run in 1970, and any work would look stuck.
    if !lines.iter().any(|line| line == "clock 12:00:00") {
        return;
    }
    if let Err(message) = caught(|| replay(&lines))
        && kind(&message) == kind(&failure.message)
    {
        (failure.lines, failure.message) = (lines, message);
    }
}

/// Returns the first words of a message, without numbers and names.
pub(super) fn kind(message: &str) -> String {
    let is_word =
        |word: &&str| word.chars().all(|letter| letter.is_ascii_alphabetic() || ":,".contains(letter));
    message.split_whitespace().filter(is_word).take(9).collect::<Vec<_>>().join(" ")
}
