//! Opens the identity and the storage in the data directory of this node, if there are any.
//!
//! A directory that is damaged, or whose ledger differs from that of the others, is moved aside and never written
//! again. A node must not start with less than it has acknowledged.

use std::path::PathBuf;

use campanile_core::id::NodeId;
use campanile_core::machine::Machine;
use campanile_storage::StorageError;

use super::error::StartError;
use crate::identity::Identity;
use crate::identity::disk_ids::{DiskIds, random_id};
use crate::quarantine;
use crate::runtime;
use crate::settings::Options;
use crate::stores::{self, NodeStorage};

/// Opens the storage and then increments the incarnation. Because of that order, a node with an incarnation above 0 has
/// had all its directories, and a missing one means lost data.
pub(super) async fn open_and_count(
    mut identity: Identity,
    options: &Options,
) -> Result<(Identity, NodeStorage), StartError> {
    if identity.incarnation > 0 && !stores::has_all_stores(&options.data) {
        return Err(StorageError::corrupt(&options.data, "a part of the data is missing").into());
    }
    let stores = open(options).await?;
    identity.incarnation += 1;
    identity.write(&options.data)?;
    Ok((identity, stores))
}

/// Returns the identity and the storage in the data directory. Returns `None` if the directory is empty, or if it was
/// damaged and has been moved aside. Such a directory is never written again, because a node must not start with less
/// than it has acknowledged.
pub(super) async fn open_existing(options: &Options) -> Result<Option<(Identity, NodeStorage)>, StartError> {
    match load(options).await {
        Err(StartError::Storage(error @ StorageError::Corrupt { .. })) if options.peers.len() > 1 => {
            let aside = set_aside(options)?;
            tracing::error!(
                %error, moved_to = %aside.display(),
                "the data directory is damaged: this node starts empty and joins again under a new id"
            );
            stores::make_directory(&options.data)?;
            Ok(None)
        }
        loaded => loaded,
    }
}

/// Gives ids to a data directory without any: those in its log, or a new one for the disk.
pub(super) fn create_ids(node: u64, machine: &Machine, options: &Options) -> Result<DiskIds, StorageError> {
    let known = machine.identities();
    let disk = known.disks.get(&NodeId(node)).copied().unwrap_or_else(random_id);
    let ids = DiskIds { node, disk, cluster: known.cluster };
    ids.write(&options.data).map(|()| ids)
}

async fn load(options: &Options) -> Result<Option<(Identity, NodeStorage)>, StartError> {
    stores::make_directory(&options.data)?;
    let Some(identity) = Identity::read(&options.data)? else {
        return match stores::has_any_store(&options.data) {
            true => Err(StorageError::corrupt(&options.data, "there is data but no identity").into()),
            false => Ok(None),
        };
    };
    if identity.cluster != options.cluster {
        let (found, wanted) = (identity.cluster, options.cluster.clone());
        return Err(StartError::OtherCluster { found, wanted });
    }
    if options.data.join(quarantine::REMOVED).exists() {
        return Err(StartError::Removed);
    }
    quarantine::check(&options.data)?;
    open_and_count(identity, options).await.map(Some)
}

async fn open(options: &Options) -> Result<NodeStorage, StartError> {
    let options = options.clone();
    let opened = runtime::blocking(move || NodeStorage::open(&options)).await;
    Ok(opened.map_err(|error| StartError::Consensus(error.to_string()))??)
}

/// Moves the data directory aside, to the first free name.
fn set_aside(options: &Options) -> Result<PathBuf, StorageError> {
    let name = options.data.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let aside = stores::first_free(&options.data.with_file_name(format!("{name}.damaged")));
    std::fs::rename(&options.data, &aside)
        .map_err(|error| StorageError::io("moving the damaged data directory aside", error))?;
    Ok(aside)
}
