//! A script file: blocks of commands, `---`, and their output.
//!
//! `UPDATE=1` rewrites all outputs, `UPDATE=overlap` those of files with that in their name. Read the diff before you
//! commit it.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use super::Runner;

/// Plays a file. Returns the first difference, with the file and the line.
pub fn difference(script: &Path) -> Option<String> {
    let name = script.file_name()?.to_string_lossy().into_owned();
    let written = match fs::read_to_string(script) {
        Ok(written) => written,
        Err(error) => return Some(format!("{name}: {error}")),
    };
    // If one script panics, the others still run.
    let Ok(played) = catch_unwind(AssertUnwindSafe(|| play(&written))) else {
        return Some(format!("{name}: panicked, see above"));
    };
    let update = std::env::var("UPDATE").unwrap_or_default();
    if update == "1" || (!update.is_empty() && name.contains(&update)) {
        fs::write(script, &played).expect("the outputs can be written");
    }
    (played != written).then(|| first_difference(&name, &written, &played))
}

/// Plays a script. Returns it with the outputs of this run.
fn play(script: &str) -> String {
    let mut runner = Runner::default();
    let mut played = String::new();
    let mut commands: Vec<&str> = Vec::new();
    let mut in_output = false;
    for line in script.lines() {
        if line == "---" {
            in_output = true;
            played.push_str("---\n");
            for command in commands.drain(..) {
                runner.run(command).iter().for_each(|output| played.push_str(&format!("{output}\n")));
            }
        } else if in_output {
            if line.is_empty() {
                in_output = false;
                played.push('\n');
            }
        } else {
            played.push_str(line);
            played.push('\n');
            if !line.is_empty() && !line.starts_with('#') {
                commands.push(line);
            }
        }
    }
    runner.verify();
    assert!(commands.is_empty(), "the script ends with commands and no `---`: {commands:?}");
    played
}

fn first_difference(name: &str, written: &str, played: &str) -> String {
    let index = written.lines().zip(played.lines()).position(|(a, b)| a != b);
    let index = index.unwrap_or(written.lines().count().min(played.lines().count()));
    let line = |text: &str| text.lines().nth(index).unwrap_or("(the end)").to_owned();
    format!("{name}:{}\n  written: {}\n  played:  {}", index + 1, line(written), line(played))
}
