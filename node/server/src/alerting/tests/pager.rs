//! A model of PagerDuty, which knows only the requests that it gets.

use serde_json::Value;

/// The incidents of a service, in the order in which they were opened.
#[derive(Debug, Default)]
pub(super) struct Pager {
    pub(super) incidents: Vec<PagerIncident>,
}

#[derive(Debug, Clone)]
pub(super) struct PagerIncident {
    pub(super) key: String,
    pub(super) payload: Value,
    pub(super) opened: u64,
    pub(super) closed: Option<u64>,
    /// The payload of each trigger, with its second.
    pub(super) triggers: Vec<(u64, Value)>,
    /// PagerDuty stops escalating an acknowledged incident, and keeps it open until it is resolved.
    pub(super) is_acknowledged: bool,
}

impl PagerIncident {
    /// Returns true if a trigger has named a schedule.
    pub(super) fn names(&self, schedule: &str) -> bool {
        self.triggers.iter().any(|(_, payload)| schedules(payload).any(|name| name == schedule))
    }
}

pub(super) fn schedules(payload: &Value) -> impl Iterator<Item = &str> {
    payload["custom_details"]["schedules"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Pager {
    pub(super) fn receive(&mut self, second: u64, request: &Value) {
        assert_eq!(request["routing_key"], "key");
        let key = request["dedup_key"].as_str().unwrap().to_owned();
        let open = self.incidents.iter_mut().find(|it| it.key == key && it.closed.is_none());
        match (request["event_action"].as_str().unwrap(), open) {
            ("trigger", None) => self.incidents.push(PagerIncident {
                key,
                payload: request["payload"].clone(),
                opened: second,
                closed: None,
                triggers: vec![(second, request["payload"].clone())],
                is_acknowledged: false,
            }),
            ("trigger", Some(open)) => open.triggers.push((second, request["payload"].clone())),
            ("resolve", Some(open)) => open.closed = Some(second),
            (action, _) => assert_eq!(action, "resolve"),
        }
    }

    pub(super) fn open(&self) -> impl Iterator<Item = &PagerIncident> {
        self.incidents.iter().filter(|it| it.closed.is_none())
    }

    /// Returns the incidents whose summary has a text.
    pub(super) fn about(&self, text: &str) -> Vec<&PagerIncident> {
        self.incidents.iter().filter(|it| it.payload["summary"].as_str().unwrap().contains(text)).collect()
    }
}
