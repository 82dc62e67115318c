//! Writes the lines of a random script.
//!
//! The lines are templates:
//!
//! | in a template | becomes |
//! |---|---|
//! | `(a|b|c)` | one of them |
//! | `[text]` | the text, or nothing |
//! | `<name>` | a template of [`PARTS`], or a value from the state: see [`Generator::value`] |
//!
//! Each sequence draws its own weight for each line, choice and option, and many are zero. So a few features meet very often,
//! which finds more than an even mix does (Groce and others, "Swarm Testing", 2012).

use std::collections::BTreeMap;
use std::ops::Bound;

use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::Span;
use campanile_testkit::seed::Rng;

use crate::transcripts::transcript::verbs::firing_words;
use crate::transcripts::transcript::{Runner, shown};

/// Lines that every sequence has, with their weights.
const BASIS: &[(u64, &str)] = &[
    (24, "clock <soon>\ntick"),
    (6, "clock <soon>"),
    (6, "tick"),
    (10, "put <name> <definition><condition><request>"),
    (5, "begin[ lease=(1s|5s)]"),
    (5, "<take>"),
    (10, "<settle>"),
];

/// The other lines. A template continues after an empty line, when the lines before it have run.
const LINES: &[(u64, &str)] = &[
    // Time, leaders and nodes
    (2, "clock <later>[\ntick]"),
    (1, "clock <earlier>"),
    (1, "clock <later>\ntick stalled=(1s|20s)"),
    (1, "put c/x at=<now> queue=r in-queue window=8s\ntick\nclock <later>\ntick stalled=20s"),
    (1, "idle-tick"),
    (1, "leader node=(1|2|3)[ since=<earlier>]"),
    (1, "restart"),
    (2, "back-up"),
    (1, "clock <later>\nrestore[ hold]"),
    (1, "back-up\nwork-until <later>\nrestore[ hold[\ntick]\nrelease[ skip] by=operator]"),
    (
        1,
        "put a/z queue=p\ntrigger a/z\ntake p\n\nsettle <last-attempt> retry not-before=<later>\n\
        back-up\nclock <soon>\nrestore hold\nrelease[ skip] by=operator",
    ),
    (1, "release[ skip] by=operator<request>"),
    (3, "(extend <lost-attempt> ttl=(5s|30s)<progress>|settle <lost-attempt> <result>)"),
    (1, "format-level <next-version>"),
    (1, "(admit peer<request>|identities (1|2) (1|2)|compare-ledger|record backup<request>)"),
    (1, "(restate most=(1|2|9)|drop-before <checkpoint>)"),
    // Schedules
    (2, "delete <known><condition><request>"),
    (3, "pause <known>[ until=<later>][ replace][ waiting=(run|hold|cancel)][ note=why]<request>"),
    (3, "resume <known>[ catch-up]<request>"),
    (
        4,
        "put <name> fixed-delay=(1s|5s|20s)[ start=<soon>][ end=<later>][ max-firings=3][ jitter=2s] (url=http://one|queue=<queue>)\
        [ overlap=<overlap>][ lane=k][ at-most-once| no-retry-jitter][ deadline=10s][ label=app][ paused]<actions>[\nclock <soon>\ntick]",
    ),
    (1, "stage put <name> at=(<now>|<earlier>) every=20s queue=p\nclock <soon>\napply-staged set=<staged>"),
    (1, "(park <schedule>|smuggle <name> every=5s exclude=nowhere)"),
    (1, "mark <known> to=(<later>|<earlier>)<request>"),
    (
        1,
        "set put <name> <definition> ; (put <name> <definition>|delete <known>)[ prune=<resources>]<request>",
    ),
    (1, "declare (app|other)[ add=<resources>][ remove=<resources>]"),
    (1, "last-success <known>[ to=(<earlier>|<earlier>|<later>)]<request>"),
    (
        2,
        "put a/z queue=p\ntrigger a/z\ntake p\n\n[settle <last-attempt> ok\n]delete a/z\n\n[settle <last-attempt> ok\n]\
        clock <soon>\nput a/z queue=p\ntrigger a/z\ntake p",
    ),
    (1, "stage[ set=<staged>] put <name> <definition>[ label=app][ ; delete <schedule>]"),
    (1, "apply-staged set=<staged>[ label=app][ prune=<resources>]<request>"),
    (1, "calendar (c|d|e|<owned>) (spans=<now>..<later>|dates=2026-01-01)<condition><request>"),
    (1, "(delete-calendar (c|d|e|<owned>)<condition><request>|zones (2025a|2025b))"),
    (2, "refresh"),
    // Firings
    (
        1,
        "put a/x <in-queue> lane=k<policy>\nput a/y <times> <in-queue> lane=k overlap=(skip|queue_all)\nclock <soon>\ntrigger a/x",
    ),
    (5, "trigger <known><overrides><trace><request>"),
    (1, "put a/z queue=p\ntrigger a/z payload=<large>\ntimer a/z <changes> limit=4400 namespace-limit=4300"),
    (1, "put b/x every=2s ping=2s\nclock <later>\ntick\ntrigger b/x overlap=queue_all"),
    (2, "trigger-at <known> scheduled_at=(<earlier>|<now>|<second>)<overrides><trace><request>"),
    (3, "rerun <fired><overrides><request>"),
    (1, "[hold 0 tick\n]rerun <dead-letter> by-cluster"),
    (1, "rerun <dead-letter>[ by-cluster]\n\ncancel <live>"),
    (
        2,
        "put a/z fixed-delay=(1s|5s) queue=p[ overlap=<overlap>]\nclock <soon>\ntick\ntake p\nclock <soon>\n\n\
        settle <last-attempt> ok ended=<earlier>",
    ),
    (
        1,
        "put a/z fixed-delay=(1s|5s) queue=p[ overlap=<overlap>]\nclock <soon>\ntick\ntake p\nclock <soon>\n\n\
        settle <last-attempt> refused\nclock <soon>\n\nrerun <dead-letter> by-cluster",
    ),
    (
        2,
        "backfill <known> after=<earlier> until=<now>[ again][ overlap=<overlap>][ pace=1s][ max-live=(1|2)]<request>",
    ),
    (
        1,
        "put a/x queue=p\nput a/y queue=p\nput b/x after=a/x,a/y period=1m <target>\n\
        trigger a/x\ntake p\n\nsettle <last-attempt> ok\nclock <soon>\ntick\n\
        trigger a/x\ntake p\n\nsettle <last-attempt> <result>\nclock <soon>\ntick\n\
        trigger a/y\ntake p\n\nsettle <last-attempt> ok\ntick",
    ),
    (1, "put a/y after=a/x <target> at-most-once<actions>\nput a/z <target> at-most-once"),
    (3, "(step|step|steps|cancel-backfill <backfill><request>)"),
    (2, "cancel (<live>|<fired>)<request>"),
    (2, "repair <dead-letter>"),
    (1, "discard <dead-letter><request>"),
    (2, "dismiss <known><request>"),
    (6, "ping <schedule> (start|ok|fail)[ rid=(1|2|3)]<request>"),
    (
        2,
        "put <name> (every=2s|every=5s|at=<soon>) (url=http://one|backup|queue=q|queue=q command at-most-once)[ lane=k] \
        overlap=auto catch-up=latest window=unlimited in-queue attempts=20 until-next auto-retry<actions>",
    ),
    (
        1,
        "put a/z every=2s queue=p command at-most-once[ auto-retry]\ntrigger a/z\ntake p\n\n\
        settle <last-attempt> retry[ not-before=<later>]",
    ),
    // Runs that start late
    (
        2,
        "put a/z every=(2s|5s|20s) exclude=c (queue=r|url=http://one)[ jitter=2s][ lane=k][ overlap=<overlap>][ catch-up=latest window=unlimited in-queue]\n\
        clock <later>\ntick\n\ncalendar c spans=(<now>|<later>)..<minute>\nrefresh\nclock <later>[\ntick]\n(take r|begin)",
    ),
    (
        2,
        "put a/z every=5s queue=p window=8s in-queue overlap=<overlap>[ jitter=2s]\nclock <later>\ntick\ntake p\n\n\
        clock <later>[\npause a/z\nresume a/z][\ntick]\nsettle <last-attempt> ok\ntake p",
    ),
    (
        2,
        "put a/z queue=q command\ntrigger a/z[ payload=1]\nput a/z (queue=q command restricted|<target>)<policy>\n<take>",
    ),
    (
        2,
        "put a/z queue=p[ overlap=<overlap>]\ntrigger a/z\ntake p\n(pause a/z|put a/z <target><policy>)\n\n\
        [extend <last-attempt> ttl=5s checkpoint=1\n]settle <last-attempt> retry\nclock <later>\ntake p",
    ),
    (1, "put a/z at=<soon> queue=r catch-up=latest window=unlimited\nclock <later>\ntick\npause a/z"),
    (
        2,
        "workers p added=w,v\nroster p present=w\nput a/z every=(2s|5s) queue=p every-worker overlap=<overlap>[ catch-up=latest window=unlimited in-queue]\n\
        [roster p away=w\n]clock <later>\ntick\n\nclock <later>\ntick\ntake p worker=(w|v) max=9",
    ),
    // Attempts
    (1, "contact (<attempt>|<attempt>|<old-attempt>) (lost|lost|regained)"),
    (2, "settle <attempt> retry status=504"),
    (
        2,
        "put a/z queue=p overlap=auto[ lane=k][ attempts=2]<actions>\ntrigger a/z\ntake p ttl=1s worker=w\nclock <later>\ntick\n\
        clock <later>\ntake p worker=v\n\n[settle <last-attempt> <result>\n]settle <old-attempt> ok",
    ),
    (
        2,
        "put a/x every=(2s|5s) queue=r lane=k overlap=auto[ catch-up=latest window=unlimited in-queue]\n\
        put a/y every=(2s|5s) (queue=q|url=http://one) lane=k overlap=auto\nclock <later>\ntick\nclock <later>\ntick",
    ),
    (
        2,
        "put a/z queue=q overlap=auto catch-up=latest window=unlimited in-queue\nput a/y every=2s queue=p on-success=a/z\n\
        trigger a/y[ payload=1]\ntake p\n\nsettle <last-attempt> ok\nclock <later>\ntick",
    ),
    (
        1,
        "put a/z every=2s queue=r overlap=skip catch-up=latest window=unlimited in-queue\nclock <later>\ntick\ntimer a/z set=k1 delay=1s",
    ),
    (2, "begin (<next-attempt>|<old-attempt>)[ lease=1s]"),
    (2, "settle <old-attempt> <result>[ output=text]"),
    (2, "extend (<attempt>|<old-attempt>) ttl=(5s|30s)<progress>"),
    (2, "together <settle> ; <take> ; (<take>|<timer>|begin)"),
    // Timers and deployments
    (5, "<timer>"),
    (1, "(stage-timers <changes>|timer <known> staged=<staged> cancel=k9<request>)"),
    (1, "claim <name> (v1|v2|v3)[ force][ process=(1|2)[ stopped][ ttl=10s]]<request>"),
    (2, "put (a/x queue=<queue> handler=x|a/z queue=<queue> handler=z)<policy><actions>\n<timer>"),
    (2, "rename (a/x|a/z|<known>) (a/x|a/z|<name>)<request>"),
    (
        1,
        "put a/z queue=q handler=z\nput a/y <times> <in-queue> on-success=a/z\nclock <soon>\ntrigger a/y\nrename a/z <name>",
    ),
    (2, "[clock <soon>\n]rename <schedule> a/(x|y|z|w)<request>"),
    (
        2,
        "set put a/(x|y|z|w) <definition> formerly=(a/x|a/y|<known>)[ ; (put <name> <definition>|delete <known>)]<request>",
    ),
    (1, "stage put a/(x|y|z|w) <definition> formerly=(a/x|a/y|<known>)\napply-staged set=<staged>"),
    (
        2,
        "put a/x queue=p\nput a/y queue=p\nput b/x after=a/x,a/y period=1m <target><actions>[\npause b/x]\n\
        trigger a/x\ntake p\n\nsettle <last-attempt> <result>[\nclock <soon>\ntick]\n\
        set put a/w queue=p formerly=a/x\ntrigger a/y\ntake p\n\nsettle <last-attempt> ok\nclock <soon>\ntick",
    ),
    (1, "update-callers"),
    (1, "(take <queue> worker=w max=9 ttl=1s\nclock <later>\ntick\nclock <later>)"),
    // Queues and workers
    (
        1,
        "put-queue (<queue>|<queue>|<owned>)[ max=(1|2)][ per-key=2][ rate=(1|3)/2s[ (burst=(1|5)|strict|strict)]][ order=(fair|fair|fifo)][ namespace=a]<condition><request>",
    ),
    (
        2,
        "put-queue q( max=(1|2)| rate=(1|3)/2s[ strict])\nput <name> <times> url=http://one via=q<policy><actions>\n\
        clock <later>\ntick\nbegin\n<take>",
    ),
    (3, "send <queue>[ max=(2|9)][ down=one][ lease=5s]"),
    (
        1,
        "put a/z url=http://one via=q\ntrigger a/z\nbegin\n\nsettle <last-attempt> retry not-before=<later>\n\
        [put a/z url=http://ONE via=q\n]trigger a/z\nbegin",
    ),
    (1, "put (a|b)/z queue=<queue> command restricted\ntrigger (a|b)/z\n<take>"),
    (1, "(delete-queue <queue><condition>|pause-queue <queue>|resume-queue <queue>)<request>"),
    (3, "workers <queue>[ needs=gpu][ added=(w|w,v|w,v,u)[ namespace=(a|b)]][ removed=(w|v)]"),
    (
        2,
        "roster (<queue>|<queue>|<owned>) (present=(w|v,u)[ has=gpu][ namespace=a]|away=(w|v|u,v,w)|forgotten=(w|v,w)|(waiting|served)=<schedule>)",
    ),
    (2, "roster <queue> outlier=(w|w|v|host) of=(a|b)"),
    (1, "forget-worker <queue> (w|v)<request>"),
    (2, "(pause-worker|resume-worker|resume-worker) (<queue>|<queue>|<owned>) (w|v)<request>"),
    (1, "(pause-worker|resume-worker) <queue> host/*\ntake <queue> worker=host/(1|2) ttl=5s"),
    (
        1,
        "(pause-worker|resume-worker) <queue> (w|host/*@a) namespace=a\ntake <queue> worker=(w|host/1)[ namespace=(a|b)] ttl=5s",
    ),
    (
        4,
        "<take>\n\nsettle <last-attempt> (not-sent|not-sent|retry|broken) present=(w,v|w,v,u)\nclock <soon>\n<take>",
    ),
    (1, "clock <later>\ntick present=(w|w,v|w,v,u)"),
    // Secrets, tokens and namespaces
    (1, "put-secret (s|t|u|<owned>) text=(one|two)[ keep=5s]<condition><request>"),
    (
        1,
        "(delete-secret (s|t|u|<owned>)<condition><request>|reencrypt s seen=<secret> text=three[ previous=four])",
    ),
    (1, "create-token (t|u|v) hash=1 id=(1|2)[ scope=read][ expires=<later>]"),
    (1, "(rotate-token (t|u) hash=2 id=(2|3)[ keep=5s]|delete-token (t|u)<request>)"),
    (
        2,
        "(freeze (f|g|h)[ catch-up]|freeze (f|g|h)[ (catch-up|run-once)]|silence (f|g|h|<owned>))[ namespace=a][ label=app][ from=<soon>] until=<later><condition><request>",
    ),
    (1, "delete-(freeze|freeze|silence) (f|g|h|<owned>)<condition><request>"),
    (1, "limit (a|b|c)[ schedules=2][ timers=(1|3)][ firings=(1|3)][ seen=1]<request>"),
    (1, "recipients (a|b|c)[ notify=failed[ notify-secret=s]]<condition><request>"),
    (2, "reported"),
    (4, "problems[ cluster=(|lost|lost,full)][ outage=<earlier>]"),
    (
        1,
        "(silence|silence|freeze) (f|<owned>)( namespace=a| namespace=b|) schedule=(x|y) until=<later><request>",
    ),
    // Incidents
    (1, "member <subject> (pending|alerting|alerting|recovering|resolved|none)"),
    (1, "dismiss-incident (<subject>[,<subject>]|cluster:(lost|full)|channel:(a|b))<request>"),
    (2, "page (trigger|repeat|triggered|triggered|resolve|resolved)[ channel=2]"),
    (
        1,
        "put a/z queue=p expect=3s\nclock <later>\ntick\nput a/z queue=(p|q) expect=(3s|3s|1s|30s)[ label=app]",
    ),
    (1, "(delivered|receipts|receipts forgotten)[ channel=2]"),
    (1, "refusal (a|b)[ count=(2|21)][ ended]"),
];

/// Templates that several lines use.
const PARTS: &[(&str, &str)] = &[
    ("name", "(a/x|a/x|a/y|a/y|a/z|b/x|b/y|c/x)"),
    ("known", "(<schedule>|<schedule>|<schedule>|<schedule>|<schedule>|<name>)"),
    ("subject", "(<known>|<known>|late:<known>|worker:(w|v))"),
    ("owned", "(a|a|b|c).(x|y|z)"),
    ("resources", "(calendar:(c|d)|queue:<queue>|quota:a|notify:a)[,(calendar:c|queue:q)]"),
    ("queue", "(q|q|q|p|r)"),
    ("overlap", "(auto|auto|allow|skip|queue_one|queue_all|replace|terminate)"),
    ("overrides", "[ overlap=<overlap>][ payload=1]"),
    ("condition", "[ (if-absent|if-match=<tag>)]"),
    ("request", "[ key=<key>[ keep=30s][ by=bob]][ origin=host/1]"),
    (
        "take",
        "take <queue> worker=(w|w|v|u)[ has=gpu][ namespace=a](||| owner=(a|b))[ handlers=(h|a/x)](||||||| alone| exempt=<known>)(| session=1| session=2|| final)[ max=(2|9)][ ttl=5s]<request>",
    ),
    ("settle", "settle <attempt> <result>[ output=text][ ended=<earlier>][ present=(w|w,v|w,v,u)]"),
    (
        "result",
        "(ok|ok|ok|ok|retry[ not-before=<later>]|timeout|refused|refused|gone|not-sent|requeue|requeue|stopped|broken)",
    ),
    ("timer", "timer <known> <changes>[ limit=(2200|4400 namespace-limit=4300)]<request>"),
    (
        "changes",
        "(set=(k1|k2|k1,k2,k3) (at=(<soon>|<second>|<earlier>)|delay=(1s|9s))[ payload=(1|<large>)][ if-absent]<trace>|cancel=(k1|k2))",
    ),
    ("trace", "(||| trace=(1|2|3))"),
    (
        "progress",
        "(| starting|[ checkpoint=(1|2|<large>)(| sequence=(1|2|3))]|[ checkpoint=(1|2|<large>)(| sequence=(1|2|3))])",
    ),
    ("definition", "(<times>|<times>|<times>|<after>|) <target><policy><actions>"),
    ("after", "after=(a/x|a/y|a/x,a/y|a/y,b/x)[ period=(2s|10s|1m)][ wait-for-last]"),
    (
        "times",
        "(every=(2s|5s|20s)|every=(2s|5s|20s)|at=(<soon>|<later>|<earlier>))[ exclude=(c|c|c|d)[ next-day]]\
        [ start=<soon>][ end=<later>][ max-firings=(1|3)][ jitter=(2s|auto)]",
    ),
    (
        "target",
        "(url=http://(one|ONE|two)[ secret=s][ via=<queue>[ priority=1]]|ping=(2s|10s)|[backup]|<in-queue>|<in-queue>)",
    ),
    (
        "in-queue",
        "queue=<queue>[ priority=1][ needs=gpu][ handler=(h|i|x|z)[ follows][ owner=(a|b)]][ every-worker][ command[ secret=t][ restricted]]",
    ),
    (
        "policy",
        "[ overlap=<overlap>][ lane=(k|l)][ queue-limit=(1|2)][ catch-up=(all|latest|none)][ window=(unlimited|8s)]\
        [ in-queue][ at-most-once][ attempts=(1|2)][ until-next][ auto-retry][ pause-after=(1|2)][ deadline=(2s|10s|unlimited)]\
        [ expect=(3s|30s)][ takes=1s][ delete-when-done][ paused=yes][ label=app][ notify=(failed|late,skipped|failed,output)[ notify-secret=s][ inherit]]",
    ),
    (
        "actions",
        "[ on-success=(<name>|a/y,b/x)][ on-failure=<name>][ tell-success=queue:q][ tell-failure=http://one[ tell-secret=s][ tell-via=<queue>]]",
    ),
];

/// Writes one sequence.
pub(super) struct Generator {
    rng: Rng,
    /// The lines of this sequence, each as often as its weight.
    lines: Vec<&'static str>,
    /// In how many of 16 cases each option occurs, by its text.
    options: BTreeMap<&'static str, u64>,
    /// The weight of each choice, by its text.
    weights: BTreeMap<&'static str, usize>,
    /// Earlier lines with an idempotency key.
    keyed: Vec<String>,
    /// The rest of a template that continues.
    rest: Option<&'static str>,
    keys: u64,
    has_begun: bool,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let others =
            LINES.iter().map(|(weight, line)| (weight * [0, 0, 1, 1, 1, 4][rng.below(6) as usize], *line));
        let all = BASIS.iter().copied().chain(others);
        let lines = all.flat_map(|(weight, line)| std::iter::repeat_n(line, weight as usize)).collect();
        Self {
            rng,
            lines,
            options: BTreeMap::new(),
            weights: BTreeMap::new(),
            keyed: Vec::new(),
            rest: None,
            keys: 0,
            has_begun: false,
        }
    }

    /// Returns the next lines, or none if the chosen template does not fit the state.
    pub(super) fn next(&mut self, runner: &Runner) -> Vec<String> {
        let text =
            if std::mem::replace(&mut self.has_begun, true) { self.line(runner) } else { self.start(runner) };
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn start(&mut self, runner: &Runner) -> Option<String> {
        let version = if self.rng.one_in(5) { FormatVersion::PREVIOUS } else { FormatVersion::NEWEST };
        let start = "tables (1|2|2|3|3|8)[ replies=6]\nsettings grace=(3s|10s) max-catch-up=(2|5) instants-per-tick=(3|30)\n\
            clock 12:00:00\nleader\nrefresh\nput-secret s text=one\ncalendar c dates=2026-01-02\n\n\
            put a/x <definition>\nput a/y <definition>\nput <name> <definition>";
        Some(format!("start-at-version {version}\n{}", self.step(start, runner)?))
    }

    fn line(&mut self, runner: &Runner) -> Option<String> {
        if let Some(rest) = self.rest.take() {
            return self.step(rest, runner);
        }
        match self.rng.below(2_000) {
            0 => {
                return Some(
                    self.rng
                        .pick(&["recreate\nleader", "recreate record", "recreate record hold"])
                        .to_owned(),
                );
            }
            1 => return Some(format!("clock {}\nidle-tick", shown(runner.now() + Span::from_secs(7_300)))),
            // A proposal waits, and other commands come first.
            2..100 => {
                let name = self.pick(runner.held.keys())?;
                return Some(format!("apply {name}{}", if self.rng.one_in(4) { "" } else { " restamped" }));
            }
            // The response was lost.
            100..160 => return self.repeat(runner),
            _ => {}
        }
        let template = self.lines[self.rng.below(self.lines.len() as u64) as usize];
        let line = self.step(template, runner)?;
        let is_one_command = !line.contains('\n')
            && !["clock", "leader", "restart", "steps", "back-up", "repair"]
                .iter()
                .any(|it| line.starts_with(it));
        if is_one_command && line.contains(" key=") {
            self.keyed.push(line.clone());
        }
        Some(if is_one_command && self.rng.one_in(20) {
            format!("hold {} {line}", self.rng.below(2))
        } else {
            line
        })
    }

    /// Expands a template up to its first empty line, and keeps the rest.
    fn step(&mut self, template: &'static str, runner: &Runner) -> Option<String> {
        let (first, rest) =
            template.split_once("\n\n").map_or((template, None), |(first, rest)| (first, Some(rest)));
        let line = self.expand(first, runner)?;
        self.rest = rest;
        Some(line)
    }

    /// Returns a recent request again, now and then with another body.
    fn repeat(&mut self, runner: &Runner) -> Option<String> {
        let recent = self.keyed[self.keyed.len().saturating_sub(8)..].to_vec();
        let line = self.pick(recent.into_iter())?;
        // These verbs find an id through the name of a schedule.
        let needs_schedule =
            ["ping", "rerun", "cancel ", "discard", "together"].iter().any(|it| line.starts_with(it));
        let exists = |name: &str| runner.machine.by_name(Bound::Unbounded).any(|it| it.name.as_str() == name);
        let mut names = line.split(' ').filter(|word| word.contains('/') && !word.contains('='));
        let body = if self.rng.one_in(10) { " body=1" } else { "" };
        (!needs_schedule || names.all(exists)).then(|| format!("{line}{body}"))
    }

    /// Returns `None` if the state has no value for a name in the template.
    pub(super) fn expand(&mut self, template: &'static str, runner: &Runner) -> Option<String> {
        let (mut text, mut rest) = (String::new(), template);
        while let Some(start) = rest.find(['(', '[', '<']) {
            text.push_str(&rest[..start]);
            let (choices, after) = split_group(&rest[start..]);
            text += &match rest.as_bytes()[start] {
                b'(' => {
                    let choice = self.choose(&choices);
                    self.expand(choice, runner)?
                }
                b'[' if self.has_option(choices[0]) => self.expand(choices[0], runner).unwrap_or_default(),
                b'[' => String::new(),
                _ => match PARTS.iter().find(|(name, _)| *name == choices[0]) {
                    Some((_, part)) => self.expand(part, runner)?,
                    None => self.value(choices[0], runner)?,
                },
            };
            rest = after;
        }
        Some(text + rest)
    }

    fn choose(&mut self, choices: &[&'static str]) -> &'static str {
        let mut weight =
            |choice| *self.weights.entry(choice).or_insert_with(|| [1, 1, 2, 8][self.rng.below(4) as usize]);
        let all: Vec<_> =
            choices.iter().flat_map(|choice| std::iter::repeat_n(*choice, weight(*choice))).collect();
        all[self.rng.below(all.len() as u64) as usize]
    }

    fn has_option(&mut self, option: &'static str) -> bool {
        let often = *self
            .options
            .entry(option)
            .or_insert_with(|| [0, 0, 0, 1, 2, 4, 8, 12][self.rng.below(8) as usize]);
        self.rng.below(16) < often
    }

    /// Returns a time, or something that exists in the state or the ledger.
    fn value(&mut self, name: &str, runner: &Runner) -> Option<String> {
        let (machine, now) = (&runner.machine, runner.now());
        let words = |id| firing_words(machine, id);
        let attempt =
            |firing: &Firing, next| format!("{} attempt={}", words(firing.id), firing.attempt.0 + next);
        let recent = || runner.rows.iter().rev().take(60).map(|(_, row)| &row.event);
        let schedules = || machine.by_name(Bound::Unbounded).map(|it| -> &Schedule { it });
        let mut millis =
            |choices: &[u64]| Span::from_millis(choices[self.rng.below(choices.len() as u64) as usize]);
        Some(match name {
            "now" => shown(now),
            "soon" => shown(now + millis(&[0, 1, 1, 2, 500, 1_000, 1_000, 1_000, 2_000, 3_000])),
            "later" => shown(now + millis(&[1_000, 4_000, 10_000, 10_000, 25_000, 70_000])),
            "earlier" => shown(now - millis(&[1, 1_000, 4_000, 15_000, 40_000])),
            // Often a scheduled time.
            "second" => {
                shown(now + millis(&[0, 2_000]) - Span::from_millis(now.as_millis().unsigned_abs() % 2_000))
            }
            "minute" => shown(
                now + millis(&[60_000, 120_000]) - Span::from_millis(now.as_millis().unsigned_abs() % 60_000),
            ),
            "large" => "1".repeat([100, 3_000][self.rng.below(2) as usize]),
            "key" => {
                self.keys += 1;
                format!("r{}", self.keys)
            }
            "next-version" => (machine.format_level().0 + 1 + self.rng.below(2) as u16)
                .min(FormatVersion::NEWEST.0)
                .to_string(),
            "schedule" => self.pick(schedules())?.name.to_string(),
            "tag" => self.pick(schedules())?.updated_index.to_string(),
            "secret" => machine.secret("s")?.updated_index.to_string(),
            "checkpoint" => self.pick(machine.keeping().restated.iter())?.from.to_string(),
            "backfill" => self.pick(machine.backfills())?.id.0.to_string(),
            "staged" => self.pick(runner.audit.staged.iter().rev().take(2))?.to_string(),
            "dead-letter" => words(self.pick(machine.dead_letters().iter())?.firing),
            "live" => words(self.pick(machine.live_firings())?.id),
            "fired" => words(self.pick(recent().filter_map(fired))?),
            "attempt" => attempt(self.pick(machine.live_firings().filter(|it| it.lease().is_some()))?, 0),
            "next-attempt" => attempt(self.pick(machine.live_firings())?, 1),
            "last-attempt" => {
                let (firing, attempt) = recent().find_map(started)?;
                format!("{} attempt={attempt}", words(firing))
            }
            "old-attempt" => {
                let (firing, attempt) = self.pick(recent().filter_map(started))?;
                format!("{} attempt={attempt}", words(firing))
            }
            "lost-attempt" => {
                let (firing, attempt) =
                    self.pick(runner.audit.recovery.lost.attempts.iter().rev().take(4))?;
                format!("{} attempt={attempt}", words(*firing))
            }
            _ => panic!("a template has the unknown name {name}"),
        })
    }

    fn pick<T>(&mut self, items: impl Iterator<Item = T>) -> Option<T> {
        let mut items: Vec<T> = items.collect();
        (!items.is_empty()).then(|| items.swap_remove(self.rng.below(items.len() as u64) as usize))
    }
}

fn fired(event: &Event) -> Option<FiringId> {
    if let Event::Fired { firing, .. } = event { Some(*firing) } else { None }
}

fn started(event: &Event) -> Option<(FiringId, u32)> {
    if let Event::AttemptStarted { firing, lease } = event { Some((*firing, lease.attempt.0)) } else { None }
}

/// Splits a text that begins with a bracket. Returns the choices inside, and the text after the closing bracket.
fn split_group(text: &'static str) -> (Vec<&'static str>, &'static str) {
    let (mut choices, mut start, mut depth) = (Vec::new(), 1, 0);
    for (index, byte) in text.bytes().enumerate() {
        depth += i32::from(b"([<".contains(&byte)) - i32::from(b")]>".contains(&byte));
        if depth == 0 || depth == 1 && byte == b'|' {
            choices.push(&text[start..index]);
            start = index + 1;
        }
        if depth == 0 {
            return (choices, &text[start..]);
        }
    }
    panic!("a bracket is not closed: {text}")
}
