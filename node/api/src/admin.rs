//! The cluster and its administration: nodes, namespaces, tokens, sign-in and restores.

pub mod cluster;
pub mod namespace;
pub mod restore;
pub mod sign_in;
pub mod token;
pub mod webhook_host;
