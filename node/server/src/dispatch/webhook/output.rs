//! Reads the response body. Its last lines are reported, and this node stores the rest.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use campanile_api::lease_id::LeaseId;
use campanile_api::mask::Mask;
use campanile_api::output::OutputBuffer;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::timeout;

use crate::disk::output_store::OutputStore;

/// Maximum number of bytes that are read: 1 MiB.
const READ_LIMIT: u64 = 1 << 20;
/// Maximum time for storing a body. The result must be reported before the lease ends.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the response body without the credentials of the request, and the error if it could not be read completely.
pub(super) async fn read(
    body: &mut BoxStream<'static, Result<Bytes, String>>,
    mut mask: Mask,
) -> (OutputBuffer, String) {
    let mut kept = OutputBuffer::default();
    let error = loop {
        match body.next().await {
            Some(Ok(chunk)) => {
                if mask.is_empty() {
                    kept.push(&chunk)
                } else {
                    kept.push(&mask.push(&chunk))
                }
                if kept.total() > READ_LIMIT {
                    break format!("the response is longer than {READ_LIMIT} bytes; the rest was not read");
                }
            }
            None => break String::new(),
            Some(Err(why)) => break format!("the response is incomplete: {why}"),
        }
    };
    kept.push(&mask.finish());
    (kept, error)
}

/// Returns the part of a body that is reported. Stores the body if that is not all of it.
pub(super) async fn report(outputs: Option<&OutputStore>, lease: LeaseId, body: &OutputBuffer) -> String {
    let report = body.last_lines();
    if let Some(outputs) = outputs.filter(|_| !body.is_in(&report)) {
        let stored = timeout(STORE_TIMEOUT, store(outputs, lease, body)).await;
        if let Err(error) = stored.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            tracing::warn!(%error, firing = %lease.firing, "cannot store the response of a webhook");
        }
    }
    report
}

async fn store(outputs: &OutputStore, lease: LeaseId, body: &OutputBuffer) -> io::Result<()> {
    for part in body.read(0).parts {
        outputs.write(lease, part.offset, part.bytes, true).await?;
    }
    Ok(())
}
