//! Generates sets of units with templates, drop-ins and resets, and their calendar events.

use campanile_testkit::seed::Rng;

/// The directories of the units, in the order of their precedence.
pub(super) const DIRECTORIES: [&str; 3] =
    ["etc/systemd/system", "run/systemd/system", "usr/lib/systemd/system"];

const WORDS: &str = r#"a|--keep=3|*.gz|>|&&|"a b"|'a "b"'|""|x"y z"|\;|";"|;x|it\'s|\x41\101\u00e9|\q|a\ b|\s|\\|"\t"|é|$A|${A}|$$A|%i|%I|%n|%N|%p|%P|%j|%J|%f|%u:%U|%t|%S|%C|%L|%E|%%i|50%|%-|#a"#;
const VARIABLES: &str =
    r#"A=1|A=2|"B=a b"|B='a b'|C=|C=%i|D=$A|D=a=b|'E=\x41"'|E=%%|stray|1F=x|F=\q|G=\s|"G=open"#;
const CONDITIONS: &str = "ConditionPathExists=/a/%i,ConditionPathExists=!/b c,ConditionPathIsDirectory=|/d,\
    ConditionACPower=true,ConditionVirtualization=| ! container,AssertPathExists=/e,AssertFileNotEmpty=|!/%p,\
    ConditionHost=,ConditionPathExists=,AssertUser=";
const SETTINGS: &str = "User=man|User=%p|User=|Group=adm|Group=|WorkingDirectory=/srv/%i|WorkingDirectory=-/a b|\
    WorkingDirectory=|EnvironmentFile=/etc/%p|EnvironmentFile=-/etc/%i/*.env|EnvironmentFile=|Environment=|UMask=077|\
    UMask=|TimeoutStartSec=1h 5min|TimeoutSec=90|TimeoutStartSec=0|TimeoutStartSec=|Type=|Nice=5|PrivateTmp=yes|\
    KillMode=process|KillMode=|ExecStartPre=|ExecStartPost=|ExecCondition=|ExecStopPost=|; User=comment|X-Note=1";

/// Generates random units.
pub(super) struct Generator(pub(super) Rng);

impl Generator {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0.below(end as u64) as usize
    }

    /// Returns an item of a list with `|` between its items.
    pub(super) fn pick<'a>(&mut self, list: &'a str) -> &'a str {
        self.pick_at(list, '|')
    }

    fn pick_at<'a>(&mut self, list: &'a str, separator: char) -> &'a str {
        list.split(separator).nth(self.below(list.split(separator).count())).unwrap()
    }

    fn several(&mut self, max: usize, separator: &str, mut one: impl FnMut(&mut Self) -> String) -> String {
        (0..=self.below(max)).map(|_| one(self)).collect::<Vec<_>>().join(separator)
    }

    /// Returns the files of one timer and its service. All their names start with `name`.
    pub(super) fn set(&mut self, name: &str) -> Vec<(String, String)> {
        let instance = self.pick(r"||@db|@15-main|@a\x2db\x20c");
        let (own, template) = (format!("{name}-db-job{instance}"), format!("{name}-db-job@"));
        let base = |generator: &mut Self| {
            if instance.is_empty() || generator.below(4) == 0 { &own } else { &template }
        };
        let (timer, service) = (base(self), base(self));
        let head = self
            .pick("||# /etc/systemd/system/other.timer\n|\n# /lib/systemd/system/other.service\n|\u{feff}");
        let unit = self.pick("|||Unit=%N.service\nUnit=other.service\n");
        let main = |generator: &mut Self| {
            format!("{head}{}Type=oneshot\n{}\n", generator.service(), generator.line("ExecStart"))
        };
        let mut files = vec![
            (format!("{}/{timer}.timer", DIRECTORIES[0]), format!("{head}{}{unit}", self.timer())),
            (format!("{}/{service}.service", self.directory()), main(self)),
            (format!("{}/{}.service", self.directory(), base(self)), main(self)),
        ];
        if *timer != own {
            files.push((
                format!("{}/timers.target.wants/{own}.timer", DIRECTORIES[0]),
                format!("->../{timer}.timer"),
            ));
        }
        let folders =
            format!("{own}|{own}|{template}|{name}-|{name}-db-|{name}-db-{instance}|{name}-db-@|{name}");
        for _ in 0..self.below(7) {
            let folder = self.pick(&folders);
            files.push(self.drop_in(&format!("{folder}.")));
        }
        files
    }

    /// Returns a drop-in for timers or services. The name of its folder starts with `start`.
    pub(super) fn drop_in(&mut self, start: &str) -> (String, String) {
        let (kind, text) =
            if self.below(3) == 0 { ("timer", self.timer()) } else { ("service", self.service()) };
        let name =
            self.pick("10-a.conf|10-a.conf|9-b.conf|Z.conf|override.conf|override.conf|a.conf.bak|.a.conf");
        let text = if self.below(12) == 0 { "->/dev/null".to_owned() } else { text };
        (format!("{}/{start}{kind}.d/{name}", self.directory()), text)
    }

    fn directory(&mut self) -> &'static str {
        DIRECTORIES[self.below(DIRECTORIES.len())]
    }

    fn timer(&mut self) -> String {
        let first = self.pick(
            "||||OnCalendar=\n|OnBootSec=\n|OnUnitActiveSec=1h 30\n|OnUnitInactiveSec=2d\nOnBootSec=1\n",
        );
        format!("[Timer]\n{first}OnCalendar={}\n", self.event())
    }

    fn service(&mut self) -> String {
        let conditions = self.several(2, "\n", |generator| generator.pick_at(CONDITIONS, ',').to_owned());
        let settings = self.several(5, "\n", |generator| match generator.below(8) {
            0 => format!("ExecStart=\n{}", generator.line("ExecStart")),
            1 => {
                let key = generator
                    .pick("ExecCondition|ExecStartPre|ExecStart|ExecStartPost|ExecStop|ExecStopPost");
                generator.line(key)
            }
            2 | 3 => format!(
                "Environment = {}",
                generator.several(3, " ", |generator| generator.pick(VARIABLES).to_owned())
            ),
            _ => generator.pick(SETTINGS).to_owned(),
        });
        format!("[Unit]\n{conditions}\n\n  [Service]\n{settings}\n")
    }

    fn line(&mut self, key: &str) -> String {
        let commands = self.several(2, " ; ", |generator| {
            let program = generator
                .pick(r#"/bin/true|true|-/bin/true|+:/bin/true|@/bin/true name|"/opt/my job"|!!/opt/%p"#);
            let words = generator.several(4, "", |generator| {
                format!("{}{}", generator.pick(" | | |\t| \\\n  |\\\n# note\n "), generator.pick(WORDS))
            });
            format!("{program}{words} end")
        });
        format!("{key}={commands}")
    }

    fn event(&mut self) -> String {
        let zone = self.pick("|| UTC| Europe/Berlin| America/New_York| Asia/Kolkata");
        if self.below(6) == 0 {
            let name = self
                .pick("minutely|hourly|Daily|weekly|monthly|quarterly|bi-annually|anually|02:30|@1993456789");
            return format!("{name}{}", if name.starts_with('@') { "" } else { zone });
        }
        let weekdays = self.pick("|||||Mon |sat,Sunday |Mon..Fri |Thu-Sun, |Tue,Thu..Sat ");
        let date = match self.below(6) {
            0 | 1 => String::new(),
            2 => format!("{}-{} ", self.field(1, 12), self.field(1, 28)),
            3 => format!("*-{}~{} ", self.field(1, 12), self.pick("1|03|7/1|07/2|2..9/3|1,15|28|*")),
            4 => format!("*-*-{} ", self.field(1, 31)),
            _ => format!(
                "{}-{}-{} ",
                self.pick("2028|27..29|2026/2|2027,2031..2033"),
                self.field(1, 12),
                self.field(1, 28)
            ),
        };
        // With `~`, systemd 252 can take the second pass of a repeated hour. Berlin has that at the end of a month.
        let zone = if date.contains('~') && zone.ends_with("Berlin") { "" } else { zone };
        let seconds = self.pick("||||:00|:30|:10/20|:5..7");
        format!("{weekdays}{date}{}:{}{seconds}{zone}", self.field(0, 23), self.field(0, 59))
    }

    fn field(&mut self, first: usize, last: usize) -> String {
        // A repetition without an end divides a day or an hour. With others, systemd 252 can miss a time, or fail.
        let (size, step) = (last + 1 - first, 2 + self.below(14));
        match self.below(8) {
            0 | 1 => return "*".to_owned(),
            2 if first == 0 && size.is_multiple_of(step) && step < size => {
                return format!("{}/{step}", self.below(step));
            }
            _ => {}
        }
        self.several(2, ",", |generator| {
            let from = first + generator.below(last - first);
            let to = from + 1 + generator.below(last - from);
            match generator.below(6) {
                0 => format!("{from}..{to}"),
                1 => format!("{from}..{to}/{}", 1 + generator.below(5)),
                _ => format!("{from:02}"),
            }
        })
    }
}
