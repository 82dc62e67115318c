//! Whole schedules: their definition and status, the requests that change them, and their holds and alerts.

pub mod advice;
pub mod apply;
pub mod calendar;
pub mod definition;
pub mod deployment;
pub mod diff;
pub mod edit;
pub mod health;
pub mod hold;
pub mod incident;
pub mod maintenance;
pub mod notify;
pub mod parse_definition;
pub mod preview;
pub mod resource;
pub mod schedule;
pub mod schedule_commands;
pub mod shortest;
pub mod watermark;
