//! Removes lines and options from a failed script, as long as it fails in the same way.

use super::{Failure, caught, silent_runner};

/// Returns a script from which no line and no option can be removed.
pub(super) fn shrink(mut failure: Failure) -> Failure {
    loop {
        let before = failure.lines.concat().len();
        remove_lines(&mut failure);
        remove_words(&mut failure);
        if failure.lines.concat().len() == before {
            return failure;
        }
    }
}

fn remove_lines(failure: &mut Failure) {
    for length in [64, 16, 4, 2, 1] {
        for start in (0..failure.lines.len()).step_by(length).rev() {
            let mut lines = failure.lines.clone();
            lines.drain(start.min(lines.len())..(start + length).min(lines.len()));
            try_lines(failure, lines);
        }
    }
}

fn remove_words(failure: &mut Failure) {
    for index in 0..failure.lines.len() {
        for word in (1..failure.lines[index].split(' ').count()).rev() {
            let mut lines = failure.lines.clone();
            let mut words: Vec<&str> = failure.lines[index].split(' ').collect();
            words.remove(word);
            lines[index] = words.join(" ");
            try_lines(failure, lines);
        }
    }
}

/// Keeps the lines if they fail with the same kind of message. A line that lacks its schedule panics with another.
fn try_lines(failure: &mut Failure, lines: Vec<String>) {
    // Without it, the script would run in 1970, and any work would look stuck.
    if !lines.iter().any(|line| line == "clock 12:00:00") {
        return;
    }
    let mut runner = silent_runner();
    let result = caught(|| {
        lines.iter().for_each(|line| drop(runner.run(line)));
        runner.verify();
    });
    if let Err(message) = result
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
