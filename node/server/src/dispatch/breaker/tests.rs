//! Tests of the breakers as transcripts: the input is left of the arrow, the output right of it.
#![allow(clippy::unwrap_used)]
use super::*;

/// Plays transcripts. A line has a time in seconds, a verb and its arguments. Probes are numbered in the order of their
/// creation.
struct Player {
    base: Instant,
    breakers: Breakers,
    is_half_open: Vec<Probe>,
}

/// Plays the inputs and compares the whole transcript, so that a failure shows all of it.
#[track_caller]
fn transcript(script: &str) {
    let mut player = Player { base: Instant::now(), breakers: Breakers::new(), is_half_open: Vec::new() };
    let lines: Vec<&str> = script.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let played: Vec<String> = lines.iter().map(|line| player.line(line)).collect();
    assert_eq!(played.join("\n"), lines.join("\n"));
}

impl Player {
    fn line(&mut self, line: &str) -> String {
        let input = line.split(" -> ").next().unwrap();
        match self.play(input) {
            Some(output) => format!("{input} -> {output}"),
            None => input.to_owned(),
        }
    }

    fn play(&mut self, input: &str) -> Option<String> {
        let words: Vec<&str> = input.split(' ').collect();
        let now = self.base + Duration::from_secs_f64(words[0].parse().unwrap());
        match words[1..] {
            ["ask", host] => Some(self.may_send(host, now)),
            ["list"] => Some(self.list(now)),
            [how, host] => self.end(host, how, "x1", now),
            [how, host, which] => self.end(host, how, which, now),
            _ => panic!("unknown line {input:?}"),
        }
    }

    fn may_send(&mut self, host: &str, now: Instant) -> String {
        match self.breakers.may_send(host, now) {
            BreakerDecision::Allow => "pass".to_owned(),
            BreakerDecision::RetryAt(until) => format!("wait until {}", self.second(until)),
            BreakerDecision::Probe(probe) => {
                self.is_half_open.push(probe);
                format!("probe p{}", self.is_half_open.len())
            }
        }
    }

    /// `p2` is the second probe, `x3` are three requests that are not probes.
    fn end(&mut self, host: &str, how: &str, which: &str, now: Instant) -> Option<String> {
        let how = match how {
            "answered" => RequestResult::Responded,
            "unanswered" => RequestResult::NoResponse,
            "abandoned" => RequestResult::NotAttempted,
            _ => panic!("unknown result {how:?}"),
        };
        let (kind, number) = which.split_at(1);
        let number: usize = number.parse().unwrap();
        let ends = if kind == "p" { vec![Some(self.is_half_open[number - 1])] } else { vec![None; number] };
        for probe in ends {
            self.breakers.record(host, probe, how, now);
        }
        None
    }

    fn list(&self, now: Instant) -> String {
        let shown = |state: BreakerState| {
            let until = state.open_until.map(|until| format!(" until {}", self.second(until)));
            format!("{} {} {}{}", state.host, state.state.as_str(), state.failures, until.unwrap_or_default())
        };
        let list: Vec<String> = self.breakers.list(now).into_iter().map(shown).collect();
        if list.is_empty() { "nothing".to_owned() } else { list.join(", ") }
    }

    fn second(&self, at: Instant) -> f64 {
        at.duration_since(self.base).as_secs_f64()
    }
}

#[test]
fn ten_failures_in_a_row_open_the_circuit_and_a_successful_probe_closes_it() {
    transcript(
        "0 ask a -> pass
         0 list -> nothing
         0 unanswered a x9
         0 ask a -> pass
         0 list -> a closed 9
         0.5 unanswered a
         0.5 ask a -> wait until 1.5
         0.5 list -> a open 10 until 1.5
         1.499 ask a -> wait until 1.5
         1.5 list -> a half_open 10
         1.5 ask a -> probe p1
         1.75 answered a p1
         1.75 list -> a returning 0
         1.75 ask a -> pass
         11.749 list -> a returning 0
         11.75 list -> nothing",
    );
}

#[test]
fn a_response_resets_the_failure_count() {
    transcript(
        "0 unanswered a x9
         1 answered a
         1 list -> nothing
         2 unanswered a x9
         2 ask a -> pass
         2 list -> a closed 9",
    );
}

#[test]
fn each_host_has_its_own_circuit() {
    transcript(
        "0 unanswered b x10
         0 unanswered a x2
         0 ask a -> pass
         0 ask b -> wait until 1
         0 answered a
         0 ask b -> wait until 1
         0 unanswered a:8080 x1
         0 list -> a:8080 closed 1, b open 10 until 1",
    );
}

#[test]
fn each_failed_probe_doubles_the_pause_up_to_one_minute() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         1 unanswered a p1
         1 list -> a open 11 until 3
         3 ask a -> probe p2
         3 unanswered a p2
         3 ask a -> wait until 7
         7 ask a -> probe p3
         7 unanswered a p3
         7 ask a -> wait until 15
         15 ask a -> probe p4
         15 unanswered a p4
         15 ask a -> wait until 31
         31 ask a -> probe p5
         31 unanswered a p5
         31 ask a -> wait until 63
         63 ask a -> probe p6
         63 unanswered a p6
         63 ask a -> wait until 123
         123 ask a -> probe p7
         123 unanswered a p7
         123 list -> a open 17 until 183",
    );
}

#[test]
fn a_response_resets_the_pause() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         1 unanswered a p1
         3 ask a -> probe p2
         3 answered a p2
         4 unanswered a x10
         4 ask a -> wait until 5
         4 list -> a open 10 until 5",
    );
}

#[test]
fn only_one_probe_is_sent_at_a_time() {
    transcript(
        "0 unanswered a x10
         5 ask a -> probe p1
         5 ask a -> wait until 65
         10 ask a -> wait until 65
         10 list -> a half_open 10
         10 unanswered a p1
         10 ask a -> wait until 12",
    );
}

#[test]
fn a_lost_probe_is_replaced_after_one_minute() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         60.999 ask a -> wait until 61
         61 list -> a half_open 10
         61 ask a -> probe p2
         61 ask a -> wait until 121
         62 unanswered a p1
         62 ask a -> wait until 121
         63 unanswered a p2
         63 ask a -> wait until 65",
    );
}

#[test]
fn a_late_probe_result_still_counts() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         90 unanswered a p1
         90 ask a -> wait until 92
         92 ask a -> probe p2
         152 ask a -> probe p3
         153 answered a p2
         153 ask a -> pass
         154 unanswered a p3
         154 list -> a returning 1",
    );
}

#[test]
fn an_unsent_probe_is_released() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         2 abandoned a p1
         2 list -> a half_open 10
         2 ask a -> probe p2
         2 abandoned a p1
         2 ask a -> wait until 62
         3 unanswered a p2
         3 ask a -> wait until 5",
    );
}

#[test]
fn failures_of_older_requests_change_neither_the_pause_nor_the_probe() {
    transcript(
        "0 unanswered a x30
         0 ask a -> wait until 1
         0.5 unanswered a x5
         0.5 list -> a open 35 until 1
         1 ask a -> probe p1
         1.5 unanswered a x5
         1.5 ask a -> wait until 61
         2 unanswered a p1
         2 list -> a open 41 until 4",
    );
}

#[test]
fn a_response_to_an_older_request_closes_an_open_circuit() {
    transcript(
        "0 unanswered a x10
         0.5 answered a
         0.5 ask a -> pass
         1 unanswered a x10
         2 ask a -> probe p1
         3 answered a
         3 ask a -> pass
         4 unanswered a p1
         4 list -> a returning 1",
    );
}

#[test]
fn a_recovered_host_gets_requests_at_a_growing_rate() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         1 answered a p1
         1 ask a -> pass
         1 ask a -> wait until 1.1
         1.1 ask a -> pass
         1.1 ask a -> wait until 1.2
         2 ask a -> pass
         2 ask a -> pass
         2 ask a -> wait until 2.1
         10.9 answered a
         10.9 list -> a returning 0
         11 answered a
         11 ask a -> pass
         11 list -> nothing",
    );
}

#[test]
fn ten_failures_of_a_recovering_host_open_the_circuit_again() {
    transcript(
        "0 unanswered a x10
         1 ask a -> probe p1
         1 answered a p1
         3 unanswered a x9
         3 list -> a returning 9
         3 answered a
         4 unanswered a x10
         4 ask a -> wait until 5
         5 ask a -> probe p2
         5 unanswered a p2
         5 ask a -> wait until 7",
    );
}

#[test]
fn failing_since_is_the_time_of_the_first_failure_in_a_row() {
    let (start, mut breakers) = (Instant::now(), Breakers::new());
    let after = |secs| start + Duration::from_secs(secs);
    let since = |breakers: &Breakers| breakers.list(after(9)).pop().and_then(|host| host.failing_since);
    breakers.record("a", None, RequestResult::NoResponse, after(1));
    breakers.record("a", None, RequestResult::NoResponse, after(2));
    assert_eq!(since(&breakers), Some(after(1)));
    breakers.record("a", None, RequestResult::Responded, after(3));
    breakers.record("a", None, RequestResult::NoResponse, after(4));
    assert_eq!(since(&breakers), Some(after(4)));
}

#[test]
fn abandoned_requests_do_not_count() {
    transcript(
        "0 abandoned a x100
         0 list -> nothing
         0 unanswered a x9
         0 abandoned a x100
         0 list -> a closed 9
         0 unanswered a
         0 abandoned a x100
         0 list -> a open 10 until 1",
    );
}

/// Records one failure for each of the hosts `0..count`, in this order.
fn failing(count: usize, now: Instant) -> Breakers {
    let mut breakers = Breakers::new();
    for number in 0..count {
        breakers.record(&number.to_string(), None, RequestResult::NoResponse, now);
    }
    breakers
}

#[test]
fn the_host_with_the_oldest_failure_is_removed_if_there_are_too_many() {
    let now = Instant::now();
    let mut breakers = failing(MAX_HOSTS, now);
    breakers.record("0", None, RequestResult::NoResponse, now);
    for number in MAX_HOSTS..MAX_HOSTS + 3 {
        breakers.record(&number.to_string(), None, RequestResult::NoResponse, now);
    }
    let list = breakers.list(now);
    let known = |host: &str| list.iter().any(|state| state.host == host);
    assert_eq!(list.len(), MAX_HOSTS);
    assert_eq!(["0", "1", "2", "3", "4", "10002"].map(known), [true, false, false, false, true, true]);
}

#[test]
fn hosts_that_respond_are_removed() {
    let now = Instant::now();
    let mut breakers = failing(100, now);
    for number in 0..100 {
        breakers.record(&number.to_string(), None, RequestResult::Responded, now);
    }
    assert_eq!((breakers.list(now), breakers.by_last_failure.len()), (Vec::new(), 0));
}

/// Tries every 10 ms to send as many requests as possible, and counts them per second.
#[test]
fn the_rate_doubles_every_second_and_is_unlimited_after_ten_seconds() {
    let start = Instant::now();
    let mut ramp = RampUp::new(start);
    let mut seconds = [0; 10];
    for step in 0..1_000 {
        let now = start + Duration::from_millis(10) * step;
        while ramp.pass(now).is_ok() {
            seconds[step as usize / 100] += 1;
        }
        assert_eq!((ramp.capacity(now), ramp.is_over(now)), (0, false));
    }
    assert_eq!(seconds, [10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 5_120]);
    let end = start + Duration::from_secs(10);
    assert_eq!((ramp.capacity(end), ramp.is_over(end), ramp.pass(end)), (usize::MAX, true, Ok(())));
}

#[test]
fn unused_capacity_does_not_accumulate() {
    let start = Instant::now();
    let mut ramp = RampUp::new(start);
    let later = start + Duration::from_millis(2_950);
    assert_eq!(ramp.capacity(later), 4);
    assert_eq!([(); 5].map(|()| ramp.pass(later).is_ok()), [true, true, true, true, false]);
    assert_eq!(ramp.pass(later), Err(start + Duration::from_secs(3)));
}
