//! Tests the machine and the planner in cases that do not suit a transcript.

mod backfills;
mod plan;
mod queues;
