//! Lists, creates and deletes freezes and silences.

use std::sync::Arc;

use campanile_api::maintenance::{Maintenance, MaintenanceRequest};
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{DeleteMaintenance, Operation, Precondition, PutMaintenance};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::state::recovery_window;

use super::Service;
use super::named_resource::WrittenResource;
use super::write::{Caller, WriteError};
use crate::history::NamespaceFilter;

impl Service {
    /// Returns a page of the windows of a kind that the user of these namespaces can see.
    pub(crate) fn windows(
        &self,
        machine: &Machine,
        kind: MaintenanceKind,
        namespaces: &NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Maintenance>, Problem> {
        let after = decode_name_token(page_token)?;
        let windows = machine.windows().iter().filter(|window| {
            window.kind == kind
                && Some(&*window.name) > after.as_deref()
                && namespaces.sees_window(machine, window)
        });
        let shown = windows.map(|window| Maintenance::of(window, self.now().max(machine.clock())));
        Ok(Page::by_name(limit, shown, |window| &window.name))
    }

    /// Creates or replaces a window.
    pub(crate) async fn put_window(
        self: &Arc<Self>,
        caller: &Caller,
        (kind, name): (MaintenanceKind, &str),
        condition: Precondition,
        request: &MaintenanceRequest,
    ) -> Result<WrittenResource<Maintenance>, WriteError> {
        if request.catch_up == Some(true) && kind == MaintenanceKind::Silence {
            let (pointer, detail) = ("/catch_up".into(), "a silence holds no job".into());
            let error =
                FieldError { pointer, detail, hint: "leave it out, or use a freeze".into(), column: None };
            return Err(Problem::validation(Code::InvalidSchedule, vec![error]).into());
        }
        if request.schedule.is_some() && kind == MaintenanceKind::Freeze {
            let error = FieldError {
                pointer: "/schedule".into(),
                detail: "a freeze cannot name one schedule".into(),
                hint: "pause it with `campanile schedule pause NAME --until TIME`".into(),
                column: None,
            };
            return Err(Problem::validation(Code::InvalidSchedule, vec![error]).into());
        }
        // An edit could let jobs start before anybody has decided about the work that is in doubt.
        let is_held = || self.cluster.state().held_gap_at(self.now()).is_some();
        if (kind, name) == (MaintenanceKind::Freeze, recovery_window::FREEZE) && is_held() {
            let why =
                "this freeze holds the cluster after a restore; end it with `campanile cluster release`";
            return Err(Problem::new(Code::Conflict, why).into());
        }
        let deferral = request.deferral().filter(|_| kind == MaintenanceKind::Freeze);
        let command = PutMaintenance {
            kind,
            name: name.into(),
            selector: request.selector(),
            note: request.note.as_str().into(),
            from: request.from.map(|from| from.0),
            until: request.until.0,
            catch_up: Since(deferral.is_some()),
            run_once: Since(deferral.is_some_and(|it| it.run_once)),
            condition,
            request: caller.request(),
            needs: Needs,
        };
        let show = |machine: &Machine| {
            let window = machine.windows().get(kind, name)?;
            Some((Maintenance::of(window, self.now().max(machine.clock())), window.updated_index))
        };
        let written =
            self.write_named(caller, (kind.as_str(), name), Operation::PutMaintenance(command), show);
        written.await.map_err(point_at_until)
    }

    pub(crate) async fn delete_window(
        self: &Arc<Self>,
        caller: &Caller,
        (kind, name): (MaintenanceKind, &str),
        condition: Precondition,
    ) -> Result<(), WriteError> {
        let command =
            DeleteMaintenance { kind, name: name.into(), condition, request: caller.request(), needs: Needs };
        self.propose_named(caller, (kind.as_str(), name), Operation::DeleteMaintenance(command))
            .await
            .map(drop)
    }
}

/// Points an invalid window at `/until`. All other fields were checked before, but the end needs the time of the log.
fn point_at_until(error: WriteError) -> WriteError {
    match error {
        WriteError::Problem(problem) if problem.code == Code::InvalidSchedule => {
            let (pointer, hint) = ("/until".into(), "choose another end".into());
            let error = FieldError { pointer, detail: problem.detail, hint, column: None };
            Problem::validation(problem.code, vec![error]).into()
        }
        other => other,
    }
}
