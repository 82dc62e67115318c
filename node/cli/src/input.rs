//! What a command reads: shared flags, times, files and answers to prompts.

pub(crate) mod args;
pub(crate) mod files;
mod json;
pub(crate) mod manifest;
pub(crate) mod time_args;
pub(crate) mod yaml;
