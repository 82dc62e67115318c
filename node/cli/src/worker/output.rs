//! Adds the output of a command to its job and to the archive, and prints it line by line.

use campanile_api::mask::Mask;
use campanile_client::worker::JobOutput;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

const CHUNK: usize = 16 * 1024;
/// Longer lines are printed in pieces.
const MAX_LINE: usize = 64 * 1024;

/// Reads `from` to its end, adds it to `output` and `archive`, and passes it to `print`. That gets whole lines, so that
/// lines of parallel commands do not mix. None of them gets what `mask` hides.
pub(super) async fn forward_output(
    mut from: impl AsyncRead + Unpin,
    mut print: Option<impl FnMut(&[u8])>,
    mut mask: Mask,
    output: JobOutput,
    mut archive: Option<mpsc::Sender<Vec<u8>>>,
) {
    let (mut chunk, mut line) = (Vec::new(), Vec::new());
    let mut has_ended = false;
    while !has_ended {
        // A read error ends the stream. The output until then is kept.
        chunk.reserve(CHUNK);
        has_ended = !from.read_buf(&mut chunk).await.is_ok_and(|read| read > 0);
        if !mask.is_empty() {
            chunk = if has_ended { mask.finish() } else { mask.push(&chunk) };
        }
        output.write(&chunk);
        if let Some(chunks) = archive.as_ref().filter(|_| !chunk.is_empty())
            && chunks.send(chunk.clone()).await.is_err()
        {
            // The archive accepts no more output: it is full, or has logged an error.
            archive = None;
        }
        if let Some(print) = &mut print {
            line.extend_from_slice(&chunk);
            let last_end = chunk.iter().rposition(|byte| *byte == b'\n');
            let whole = last_end.map(|end| line.len() - chunk.len() + end + 1);
            if let Some(length) = whole.or((line.len() > MAX_LINE).then_some(line.len())) {
                print(&line[..length]);
                line.drain(..length);
            }
        }
        chunk.clear();
        // A command that writes without a pause must not delay the timers.
        tokio::task::yield_now().await;
    }
    if let Some(mut print) = print.filter(|_| !line.is_empty()) {
        line.push(b'\n');
        print(&line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_is_printed_in_whole_lines() {
        let mut printed = Vec::new();
        let print = |lines: &[u8]| printed.push(String::from_utf8_lossy(lines).into_owned());
        let from = (&b"one\ntw"[..]).chain(&b"o\nthr"[..]);
        forward_output(from, Some(print), Mask::default(), JobOutput::default(), None).await;
        assert_eq!(printed, ["one\n", "two\n", "thr\n"]);
    }
}
