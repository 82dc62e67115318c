//! Tests which bytes of an output are kept, and how they are shown.

use super::*;

/// Returns bytes that differ from their neighbours.
fn bytes(length: usize) -> Vec<u8> {
    (0..length).map(|index| (index % 251) as u8).collect()
}

/// Returns the offsets and lengths of the parts.
fn ranges(output: &Output) -> Vec<(u64, usize)> {
    output.parts.iter().map(|part| (part.offset, part.bytes.len())).collect()
}

#[test]
fn the_first_and_the_last_64_kib_are_kept() {
    const K: usize = KEPT as usize;
    for length in [0, 1, K - 1, K, K + 1, 2 * K, 2 * K + 1, 3 * K, 5 * K + 7] {
        let whole = bytes(length);
        for chunk in [1 + length / 97, 4_096, K, 3 * K, length.max(1)] {
            let mut buffer = OutputBuffer::default();
            whole.chunks(chunk).for_each(|chunk| buffer.push(chunk));
            let output = buffer.read(0);
            assert_eq!(output.total, length as u64);
            for part in &output.parts {
                let expected = &whole[part.offset as usize..part.end() as usize];
                assert_eq!(part.bytes, expected, "{length} by {chunk}");
            }
            let expected = match length {
                0 => vec![],
                length if length <= 2 * K => vec![(0, length)],
                length => vec![(0, K), ((length - K) as u64, K)],
            };
            assert_eq!(ranges(&output), expected, "{length} by {chunk}");
        }
    }
}

#[test]
fn repeated_bytes_are_ignored_and_missing_ones_are_left_out_only_on_request() {
    let (whole, mut buffer) = (bytes(100), OutputBuffer::default());
    assert_eq!(buffer.write(0, &whole[..40], false), 40);
    assert_eq!(buffer.write(20, &whole[20..60], false), 60, "the first half of it is known");
    assert_eq!(buffer.write(0, &whole[..40], false), 60);
    assert_eq!(buffer.write(80, &whole[80..], false), 60, "bytes are missing");
    assert_eq!(ranges(&buffer.read(0)), [(0, 60)]);
    assert_eq!(buffer.write(80, &whole[80..], true), 100);
    assert_eq!(ranges(&buffer.read(0)), [(0, 60), (80, 20)]);
    assert_eq!(ranges(&buffer.read(50)), [(50, 10), (80, 20)]);
    assert_eq!(ranges(&buffer.read(70)), [(80, 20)]);
    assert!(buffer.read(100).parts.is_empty());
    assert_eq!(buffer.read(85).parts[0].bytes, whole[85..]);
}

#[test]
fn a_line_says_how_much_was_left_out() {
    let mut buffer = OutputBuffer::default();
    buffer.push(b"first");
    buffer.write(4_932_117, b"last\n", true);
    assert_eq!(buffer.read(0).text(), b"first\n[4,932,112 bytes left out]\nlast\n");
    assert_eq!([0, 999, 1_234_567].map(grouped), ["0", "999", "1,234,567"]);
    assert_eq!(gap_line(999), "[999 bytes left out]");
    assert_eq!(gap_line(1_000), "[1,000 bytes left out]");
}

#[test]
fn the_report_has_all_of_a_short_output_and_the_last_whole_lines_of_a_long_one() {
    let report = |bytes: &[u8]| {
        let mut buffer = OutputBuffer::default();
        buffer.push(bytes);
        buffer.last_lines()
    };
    assert_eq!(report(b""), "");
    assert_eq!(report(b"one\ntwo"), "one\ntwo");
    let lines: String = (0..100_000).map(|line| format!("line {line}\n")).collect();
    let text = report(lines.as_bytes());
    let (gap, rest) = text.split_once('\n').unwrap_or_default();
    assert_eq!(gap, gap_line((lines.len() - rest.len()) as u64));
    assert!(text.len() <= MAX_OUTPUT && rest.len() > MAX_OUTPUT - 100, "{}", text.len());
    assert!(rest.starts_with("line ") && lines.ends_with(rest), "{rest}");

    let text = report("ä".repeat(5_000).as_bytes());
    assert!(text.len() <= MAX_OUTPUT && !text.contains('\u{fffd}'), "{text}");
    assert!(report(&[0xff; MAX_OUTPUT]).len() <= MAX_OUTPUT);
}

#[test]
fn the_report_completes_a_copy_that_lacks_the_end() {
    let lines: String = (0..1_000).map(|line| format!("line {line}\n")).collect();
    let mut buffer = OutputBuffer::default();
    buffer.push(lines.as_bytes());
    let last = Output::from_last_lines(&buffer.last_lines());
    assert_eq!(last.total, buffer.total());
    for known in [0, 100, 8_000] {
        let mut copy = OutputBuffer::default();
        copy.push(&lines.as_bytes()[..known]);
        let mut output = copy.read(0);
        output.extend(last.clone());
        assert_eq!(output.total, buffer.total());
        let text = String::from_utf8(output.text()).expect("text");
        assert!(text.starts_with(&lines[..known]) && text.ends_with("line 999\n"), "{text}");
        assert_eq!(text.contains("left out"), known < 8_000, "{known}");
    }
    let mut whole = Output::from_last_lines("one\ntwo\n");
    assert_eq!((whole.total, whole.text()), (8, b"one\ntwo\n".to_vec()));
    whole.skip_to(4);
    assert_eq!(ranges(&whole), [(4, 4)]);
    whole.skip_to(8);
    assert!(whole.parts.is_empty());
}
