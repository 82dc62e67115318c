//! Masks credentials in the reports that were stored before format version 12, when only secrets were masked. A row never
//! changes, so this happens whenever one is shown.

use campanile_api::credential;
use campanile_api::mask::Mask;
use campanile_api::problem::Problem;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::primitives::format::FormatVersion;
use campanile_storage::ledger::Position;

use super::{HistoryReader, read_with_version};

/// The first format version whose reports are masked before they are stored.
const MASKED_SINCE: FormatVersion = FormatVersion(12);

impl HistoryReader<'_> {
    /// Decodes a row for a response or an alert.
    pub(super) fn masked_row(&self, position: Position, body: &[u8]) -> Result<EventRow, Problem> {
        let (version, mut row) = read_with_version(position, body)?;
        let (Event::AttemptEnded { firing, report: Some(report), .. }
        | Event::ReportedLate { firing, report, .. }) = &mut row.event
        else {
            return Ok(row);
        };
        if version >= MASKED_SINCE || report.error.is_empty() && report.output.is_empty() {
            return Ok(row);
        }
        let then = self.store.definition_at(firing.uid, position.index)?.map(|(_, row)| row.event);
        let then = match &then {
            Some(Event::Defined { definition, .. } | Event::ScheduleCheckpoint { definition, .. }) => {
                Some(definition)
            }
            _ => None,
        };
        let present = self.machine.schedule(firing.uid).map(|schedule| &schedule.definition);
        let targets = then.into_iter().chain(present).flat_map(|definition| definition.targets());
        let mask = Mask::new(targets.flat_map(credential::of_target));
        report.error = mask.error(&report.error).into();
        report.output = String::from_utf8_lossy(&mask.output(report.output.as_bytes())).into();
        Ok(row)
    }
}
