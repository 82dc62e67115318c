//! JSON types of the HTTP API: request bodies and responses.
//!
//! [`object_reader::read`] reads requests and collects every error with its JSON pointer. serde writes the responses.
//! The client uses the same types, and they are the schemas of the OpenAPI document. Conversion to and from
//! `campanile_core` happens only here. This crate does not depend on axum, the cluster or the clock: the current time
//! is a parameter.

#![warn(missing_docs)]

// Each folder uses only those above it. The folders are private, so that a module keeps its public path if it moves.

// What all requests and responses share: times, sizes, payloads, pages, errors, and the reader of JSON objects.
mod wire;
pub use wire::{
    merge_patch, object_reader, page, payload, problem, released_texts, size, suggest, text_file, time,
};

// Where a firing goes: webhooks, commands, queues, pings and backups, with the secrets and workers that they use.
mod targets;
pub use targets::{action, backup, command, credential, ping, queue, secret, sign, target, webhook, worker};

// When a schedule runs, and what happens if its runs overlap, are late or fail.
mod rules;
pub use rules::{after, defaults, exclusion, interval, policy, spec};

// Firings, the timers and backfills that create them, and the leases and outputs of their attempts.
mod firings;
pub use firings::{backfill, firing, lease, lease_batch, lease_id, mask, output, timer};

// Whole schedules: their definition and status, the requests that change them, and their holds and alerts.
mod schedules;
pub use schedules::{
    advice, apply, calendar, definition, deployment, diff, edit, health, hold, incident, maintenance, notify,
    parse_definition, preview, resource, schedule, schedule_commands, shortest, watermark,
};

// The checks and warnings that need the time or a state, for a node and for files without a cluster.
mod validation;
pub use validation::{lint, offline, queue_access, times};

// The cluster and its administration: nodes, namespaces, tokens, sign-in and restores.
mod admin;
pub use admin::{cluster, namespace, restore, sign_in, token, webhook_host};

// The ledger, and the reports and forecasts about schedules and their firings.
mod history;
pub use history::{
    as_of, audit, dead_letter, explain, lane, ledger, missed, outage, overview, redact, revision, stats,
    timeline, upcoming, verify,
};
