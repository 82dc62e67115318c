//! The names of units, and the specifiers that follow from them and from their owner (systemd.unit(5)).

/// The user whose `systemctl --user` has the units. What is unknown is `None`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Owner {
    pub(crate) name: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) home: Option<String>,
}

/// The parts of a name such as `dump@shop.timer`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Name<'a> {
    /// `dump@shop`
    pub(super) stem: &'a str,
    /// `dump`
    pub(super) prefix: &'a str,
    /// `shop`. That of a template is empty.
    pub(super) instance: Option<&'a str>,
    /// `timer`
    pub(super) kind: &'a str,
}

impl<'a> Name<'a> {
    pub(super) fn parse(name: &'a str) -> Self {
        let (stem, kind) = name.rsplit_once('.').unwrap_or((name, ""));
        let (prefix, instance) =
            stem.split_once('@').map_or((stem, None), |(prefix, rest)| (prefix, Some(rest)));
        Self { stem, prefix, instance, kind }
    }

    /// Returns true if systemd loads a timer or a service with this name.
    pub(super) fn is_valid(self) -> bool {
        let is_plain =
            self.stem.chars().all(|letter| letter.is_ascii_alphanumeric() || ":-_.\\@".contains(letter));
        is_plain
            && !self.prefix.is_empty()
            && !self.stem.starts_with('.')
            && matches!(self.kind, "timer" | "service")
    }

    pub(super) fn is_template(self) -> bool {
        self.instance == Some("")
    }

    pub(super) fn with_instance(self, instance: &str) -> String {
        format!("{}@{instance}.{}", self.prefix, self.kind)
    }

    /// Returns the template of an instance.
    pub(super) fn template(self) -> Option<String> {
        self.instance.filter(|instance| !instance.is_empty()).map(|_| self.with_instance(""))
    }

    /// Returns the names whose drop-ins apply to the unit, the most specific first: its own, that of its template, and
    /// its starts up to a dash.
    pub(super) fn drop_in_names(self) -> Vec<String> {
        let mut all = vec![format!("{}.{}", self.stem, self.kind)];
        all.extend(self.template().iter().flat_map(|template| Name::parse(template).drop_in_names()));
        if let Some(dash @ 1..) = self.prefix.strip_suffix('-').unwrap_or(self.prefix).rfind('-') {
            let instance =
                self.instance.filter(|instance| !instance.is_empty()).map(|instance| format!("@{instance}"));
            let shorter = format!("{}{}.{}", &self.prefix[..=dash], instance.unwrap_or_default(), self.kind);
            all.extend(Name::parse(&shorter).drop_in_names());
        }
        all
    }

    /// Returns the value of a specifier. `%h` and `%u` are those of the owner or of root, whatever `User=` says.
    pub(super) fn specifier(self, letter: char, owner: Option<&Owner>) -> Result<String, String> {
        let instance = self.instance.unwrap_or_default();
        let last = self.prefix.rsplit('-').next().unwrap_or_default();
        let text = |text: &str| Some(text.to_owned());
        let directory = |system: &str, below_home: &str| match owner {
            None => text(system),
            Some(owner) => owner.home.as_ref().map(|home| format!("{home}{below_home}")),
        };
        let value = match (letter, owner) {
            ('n', _) => Some(format!("{}.{}", self.stem, self.kind)),
            ('N', _) => text(self.stem),
            ('p', _) => text(self.prefix),
            ('P', _) => unescape(self.prefix),
            ('i', _) => text(instance),
            ('I', _) => unescape(instance),
            ('j', _) => text(last),
            ('J', _) => unescape(last),
            ('f', _) => match self.instance.unwrap_or(self.prefix) {
                "-" => text("/"),
                path => unescape(path).map(|path| format!("/{path}")),
            },
            ('h', _) => directory("/root", ""),
            ('C', _) => directory("/var/cache", "/.cache"),
            ('E', _) => directory("/etc", "/.config"),
            ('T', _) => text("/tmp"),
            ('V', _) => text("/var/tmp"),
            // For a user, these two depend on the version of systemd.
            ('S', None) => text("/var/lib"),
            ('L', None) => text("/var/log"),
            ('t', None) => text("/run"),
            ('u' | 'g', None) => text("root"),
            ('U' | 'G', None) => text("0"),
            ('t', Some(owner)) => owner.uid.as_ref().map(|uid| format!("/run/user/{uid}")),
            ('u', Some(owner)) => owner.name.clone(),
            ('U', Some(owner)) => owner.uid.clone(),
            _ => None,
        };
        value.ok_or_else(|| format!("`%{letter}` is not known here; write its value, or `%%` for `%`"))
    }
}

/// Reverses `systemd-escape`.
fn unescape(text: &str) -> Option<String> {
    let text = text.replace('-', "/");
    let mut parts = text.split('\\');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|byte| *byte != 0)?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
