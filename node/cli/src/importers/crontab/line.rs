//! Splits a line of a crontab into its parts, without validating them.

/// Usual accounts in system crontabs. No usual program has one of these names.
const ACCOUNTS: [&str; 10] =
    ["root", "www-data", "nobody", "apache", "wwwrun", "ubuntu", "ec2-user", "postgres", "munin", "logcheck"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    Blank,
    Comment,
    /// `# name: x`
    Name(&'a str),
    /// `# campanile: x`
    Directive(&'a str),
    /// `NAME=value`
    Setting {
        name: &'a str,
        value: &'a str,
    },
    /// A command with its time fields.
    Entry(&'a str),
}

impl<'a> Line<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let trimmed = text.trim_matches(is_blank);
        if trimmed.is_empty() {
            return Self::Blank;
        }
        if let Some(comment) = trimmed.strip_prefix('#') {
            return Self::parse_comment(comment.trim_matches(is_blank));
        }
        setting(trimmed).unwrap_or(Self::Entry(text))
    }

    fn parse_comment(text: &'a str) -> Self {
        match text.split_once(':').map(|(key, value)| (key.trim(), value.trim())) {
            Some(("name", name)) if !name.is_empty() => Self::Name(name),
            Some(("campanile", directive)) => Self::Directive(directive),
            _ => Self::Comment,
        }
    }
}

/// Cron separates words only by spaces and tabs.
fn is_blank(letter: char) -> bool {
    matches!(letter, ' ' | '\t')
}

/// Parses `NAME=value` like cron: one word, then `=`, with or without spaces. `* * * * * A=b cmd` is not a
/// setting, because its first word is not followed by `=`.
fn setting(text: &str) -> Option<Line<'_>> {
    let (name, rest) = match text.strip_prefix(['"', '\'']) {
        Some(quoted) => quoted.split_once(['"', '\''])?,
        None => text.split_at(text.find(|letter| is_blank(letter) || letter == '=')?),
    };
    let value = rest.trim_start_matches(is_blank).strip_prefix('=')?.trim_matches(is_blank);
    if name.is_empty() {
        return None;
    }
    let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    Some(Line::Setting { name, value: unquoted.unwrap_or(value) })
}

/// Number of time fields before a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldCount {
    None,
    Five,
    Six,
}

/// A command line, split into its parts.
#[derive(Debug)]
pub(super) struct Entry<'a> {
    /// True if the line starts with `-`.
    pub(super) quiet: bool,
    pub(super) when: TimeFields,
    pub(super) user: Option<&'a str>,
    /// Everything up to the end of the line, including `%`.
    pub(super) command: &'a str,
}

/// The time fields, joined by single spaces, with their positions in the line.
#[derive(Debug, Default)]
pub(super) struct TimeFields {
    text: String,
    /// Start of each field: column in the line and column in `text`, both starting at 1.
    starts: Vec<(usize, usize)>,
}

/// Describes why a line is not a valid entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParseError {
    pub(super) detail: String,
    pub(super) hint: &'static str,
}

impl<'a> Entry<'a> {
    pub(super) fn read(text: &'a str, shape: FieldCount, system: bool) -> Result<Self, ParseError> {
        let mut words = Words { text, rest: text };
        if shape == FieldCount::Five && is_anacron_line(text, system) {
            return Err(ParseError {
                detail: "is a line of an anacrontab: a period, a delay, a name and a command".to_owned(),
                hint: "leave it to anacron, or write it as a crontab line such as `@daily COMMAND`",
            });
        }
        if text.split(is_blank).find(|word| !word.is_empty()) == Some("export") {
            return Err(ParseError {
                detail: "is an `export` of a shell, which cron does not know".to_owned(),
                hint: "write NAME=value without `export`",
            });
        }
        let quiet = words.skip_dash();
        let expected = match shape {
            FieldCount::None => 0,
            _ if words.rest.trim_start_matches(is_blank).starts_with('@') => 1,
            FieldCount::Five => 5,
            FieldCount::Six => 6,
        };
        let mut when = TimeFields::default();
        for found in 0..expected {
            let (column, word) = words.next().ok_or_else(|| too_few(found, expected))?;
            when.push(column, word);
        }
        let user =
            if system { Some(words.next().ok_or_else(|| without("user and command"))?.1) } else { None };
        let command = words.rest.trim_matches(is_blank);
        // A sixth field that looks like a weekday is neither a user nor a program, so the first field most likely means
        // seconds.
        let mut after = user.into_iter().chain(command.split(is_blank).filter(|word| !word.is_empty()));
        let (first, second) = (after.next().unwrap_or_default(), after.next());
        if expected == 5
            && second.is_some_and(|word| !is_numeric_field(word))
            && is_weekday_field(first)
            && (!system || first.parse::<u32>().is_err())
        {
            return Err(ParseError {
                detail: format!("has a `{first}` after its five time fields"),
                hint: "cron has no seconds; if the first field is seconds, add '# campanile: seconds' above",
            });
        }
        // The shell would expand a `*`, and run the first file of the directory. A user can be a number.
        let program = command.split(is_blank).next();
        let year = second.filter(|_| expected == 5 && is_weekday_field(first));
        let suspects = [user.filter(|user| user.parse::<u32>().is_err()), program, year];
        if let Some(field) = suspects.into_iter().flatten().find(|word| is_numeric_field(word)) {
            return Err(ParseError {
                detail: format!("has the extra time field `{field}` before its command"),
                hint: "a line has five time fields, or six below '# campanile: seconds'; remove a field for the year",
            });
        }
        // `root` followed by an option is the ROOT program of CERN, not the user.
        if !system && ACCOUNTS.contains(&first) && second.is_some_and(|word| !word.starts_with('-')) {
            return Err(ParseError {
                detail: format!("has the user '{first}' before its command"),
                hint: "this is a system crontab: read it with --system",
            });
        }
        if command.is_empty() {
            return Err(without("command"));
        }
        Ok(Self { quiet, when, user, command })
    }
}

/// Returns true for `7 10 cron.weekly COMMAND` or `@monthly 15 backup COMMAND`. The user in a system crontab can be a number.
fn is_anacron_line(text: &str, system: bool) -> bool {
    let words: Vec<&str> = text.split_whitespace().take(4).collect();
    let [period, delay, name, _] = words[..] else { return false };
    let is_number = |word: &str| word.parse::<u32>().is_ok();
    let is_name = name.len() > 2
        && name.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && !name.starts_with("L-");
    is_number(delay)
        && is_name
        && (is_number(period) || period.starts_with('@') && (!system || name.starts_with("cron.")))
}

/// Returns true for a word such as `*`, `?`, `1-5` or `MON-FRI`.
fn is_weekday_field(word: &str) -> bool {
    let is_part = |part: &str| {
        let part = part.strip_suffix('L').unwrap_or(part).to_ascii_lowercase();
        matches!(part.as_bytes(), [b'*' | b'?' | b'0'..=b'7']) || WEEKDAYS.contains(&part.as_str())
    };
    word.split([',', '-', '/', '#']).all(is_part)
}

/// Returns true for a word such as `*`, `*/2` or `2030-2035`.
fn is_numeric_field(word: &str) -> bool {
    word.split([',', '-', '/']).all(|part| matches!(part, "*" | "?") || part.parse::<u32>().is_ok())
}

/// Splits the flags `-n`, `-q` and `-s` from the command. No command starts with a dash.
pub(super) fn flags(command: &str) -> (String, &str) {
    let (mut flags, mut rest) = (String::new(), command);
    while let Some((word, after)) = rest.split_once(is_blank) {
        match word.strip_prefix('-') {
            Some(letters) if !letters.is_empty() && letters.chars().all(|letter| "nqs".contains(letter)) => {
                flags.push_str(letters);
                rest = after.trim_start_matches(is_blank);
            }
            _ => break,
        }
    }
    (flags, rest)
}

fn too_few(found: usize, expected: usize) -> ParseError {
    ParseError {
        detail: format!("has {found} of {expected} time fields and no command"),
        hint: "the format is: minute hour day-of-month month day-of-week command",
    }
}

fn without(what: &str) -> ParseError {
    ParseError {
        detail: format!("has no {what} after its time fields"),
        hint: "a system crontab has a user before the command, a user's crontab has none",
    }
}

impl TimeFields {
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    fn push(&mut self, column: usize, word: &str) {
        if !self.text.is_empty() {
            self.text.push(' ');
        }
        self.starts.push((column, self.text.chars().count() + 1));
        self.text.push_str(word);
    }

    /// Converts a column of [`TimeFields::text`] to a column of the line.
    pub(super) fn column_in_line(&self, column: usize) -> usize {
        let field = self.starts.iter().rev().find(|(_, start)| *start <= column);
        field.map_or(column, |(in_line, in_text)| in_line + column - in_text)
    }
}

/// Iterates over the words of a line with their columns.
struct Words<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Words<'a> {
    fn skip_dash(&mut self) -> bool {
        let dashed = self.rest.trim_start_matches(is_blank).strip_prefix('-');
        self.rest = dashed.unwrap_or(self.rest);
        dashed.is_some()
    }

    fn next(&mut self) -> Option<(usize, &'a str)> {
        let rest = self.rest.trim_start_matches(is_blank);
        let column = self.text[..self.text.len() - rest.len()].chars().count() + 1;
        let (word, after) = rest.split_at(rest.find(is_blank).unwrap_or(rest.len()));
        self.rest = after;
        (!word.is_empty()).then_some((column, word))
    }
}

/// Splits a command from its standard input like cron: the first `%` ends the command, and the others are line breaks.
/// `\%` is a literal `%`; other backslashes are kept. Adds a missing line
/// break at the end of the input. A `%` at the end means no input.
pub(super) fn split_stdin(text: &str) -> (String, Option<String>) {
    let mut parts = split_at_percent(text).into_iter();
    let command = parts.next().unwrap_or_default().trim_end().to_owned();
    let lines: Vec<String> = parts.collect();
    if lines.is_empty() || lines == [""] {
        return (command, None);
    }
    let mut input = lines.join("\n");
    if !input.ends_with('\n') {
        input.push('\n');
    }
    (command, Some(input))
}

/// Splits a text at each `%` that is not escaped.
fn split_at_percent(text: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut escaped = false;
    for letter in text.chars() {
        let part = parts.last_mut().expect("parts is never empty");
        match letter {
            '%' if escaped => {
                part.pop();
                part.push('%');
            }
            '%' => parts.push(String::new()),
            _ => part.push(letter),
        }
        escaped = letter == '\\' && !escaped;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_classified_like_in_cron() {
        for (text, line) in [
            ("", Line::Blank),
            (" \t ", Line::Blank),
            ("# m h dom mon dow command", Line::Comment),
            ("  # name: nightly", Line::Name("nightly")),
            ("# campanile: every 15m", Line::Directive("every 15m")),
            ("PATH=/bin:/usr/bin", Line::Setting { name: "PATH", value: "/bin:/usr/bin" }),
            ("  MAILTO = \"a b\" ", Line::Setting { name: "MAILTO", value: "a b" }),
            ("MAILTO=\"\"", Line::Setting { name: "MAILTO", value: "" }),
            ("* * * * * A=b run", Line::Entry("* * * * * A=b run")),
            ("@daily x=1 run", Line::Entry("@daily x=1 run")),
            ("=x", Line::Entry("=x")),
        ] {
            assert_eq!(Line::parse(text), line, "{text:?}");
        }
    }

    #[test]
    fn an_entry_keeps_its_command_unchanged_and_its_columns() {
        let entry = Entry::read(" -0\t5  * * mon   root  tar -czf /x  %y ", FieldCount::Five, true)
            .expect("an entry");
        assert_eq!(
            (entry.when.text(), entry.user, entry.command),
            ("0 5 * * mon", Some("root"), "tar -czf /x  %y")
        );
        assert!(entry.quiet);
        // The hour is in column 5 of the line and in column 3 of the text.
        assert_eq!(
            (entry.when.column_in_line(1), entry.when.column_in_line(3), entry.when.column_in_line(10)),
            (3, 5, 13)
        );
    }

    #[test]
    fn flags_are_only_recognized_before_the_command() {
        for (text, expected) in [
            ("-n -q run -s", ("nq", "run -s")),
            ("-ns  run", ("ns", "run")),
            ("run -n", ("", "run -n")),
            ("-x run", ("", "-x run")),
            ("-n", ("", "-n")),
        ] {
            let (flags, rest) = flags(text);
            assert_eq!((flags.as_str(), rest), expected, "{text}");
        }
    }

    #[test]
    fn errors_name_the_missing_part() {
        for (text, shape, system, expected) in [
            ("* * *", FieldCount::Five, false, "3 of 5 time fields"),
            ("* * * * * *", FieldCount::Six, false, "no command"),
            ("* * * * *  ", FieldCount::Five, false, "no command"),
            ("@daily", FieldCount::Five, false, "no command"),
            ("@daily root", FieldCount::Five, true, "no command"),
            ("* * * * * * run", FieldCount::Five, false, "five time fields"),
            ("*/5 * * * * * * run", FieldCount::Five, false, "extra time field `*`"),
            ("*/5 * * * * * * run", FieldCount::Six, false, "extra time field `*`"),
            ("*/5 * * * * * * root run", FieldCount::Six, true, "extra time field `*`"),
            ("0 0 0 * * MON 2030 run", FieldCount::Five, false, "extra time field `2030`"),
            ("0 0 * * * 2030-2035 run", FieldCount::Five, false, "extra time field `2030-2035`"),
            ("*/5 * * * * run", FieldCount::None, false, "extra time field `*/5`"),
            ("1 5 cron.daily run-parts --report /etc/cron.daily", FieldCount::Five, false, "anacrontab"),
            ("@monthly 15 cron.monthly run-parts /etc/cron.monthly", FieldCount::Five, true, "anacrontab"),
            ("0 0 * * *", FieldCount::Five, true, "no user and command"),
        ] {
            let error = Entry::read(text, shape, system).expect_err(text);
            assert!(error.detail.contains(expected), "{text:?}: {}", error.detail);
        }
    }

    #[test]
    fn percent_signs_separate_command_and_input_like_in_cron() {
        for (text, command, input) in [
            ("date", "date", None),
            (r"date +\%F", "date +%F", None),
            (r"grep a\\b", r"grep a\\b", None),
            ("cat%hello", "cat", Some("hello\n")),
            ("cat %one%two%", "cat", Some("one\ntwo\n")),
            (r"mail x%100\% done%", "mail x", Some("100% done\n")),
            (r"a\\%b", r"a\\", Some("b\n")),
            ("cat%", "cat", None),
            ("cat%%", "cat", Some("\n")),
        ] {
            assert_eq!(split_stdin(text), (command.to_owned(), input.map(str::to_owned)), "{text}");
        }
    }
}
