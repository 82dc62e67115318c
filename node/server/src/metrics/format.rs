//! The text formats of Prometheus and their media types.

use std::fmt;

use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::registry::Registry;

/// The format of a metrics response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The text format 0.0.4, which every scraper supports.
    Classic,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Format {
    /// Returns the value of `Content-Type`.
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Classic => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    pub(super) fn write(self, page: &mut String, registries: [&Registry; 2]) -> fmt::Result {
        for registry in registries {
            match self {
                Self::Classic => prometheus_text::encode(page, registry)?,
                Self::OpenMetrics => text::encode_registry(page, registry)?,
            }
        }
        if self == Self::OpenMetrics { text::encode_eof(page) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::metrics::{Format, Metrics, registry};

    #[test]
    fn each_format_has_its_own_counter_names() {
        let metrics = Metrics::new();
        let head = |format| {
            let page = metrics.text(&registry(), format);
            let of_counter = page.lines().filter(|line| line.contains("campanile_leader_changes"));
            of_counter.map(str::to_owned).collect::<Vec<_>>()
        };
        let help = "How often this node became leader";
        let classic = "campanile_leader_changes_total";
        assert_eq!(
            head(Format::Classic),
            [
                format!("# HELP {classic} {help}."),
                format!("# TYPE {classic} counter"),
                format!("{classic} 0")
            ]
        );
        let open = "campanile_leader_changes";
        assert_eq!(
            head(Format::OpenMetrics),
            [format!("# HELP {open} {help}."), format!("# TYPE {open} counter"), format!("{open}_total 0")]
        );
    }
}
