//! `campanile ledger export -o segments`: writes one node's ledger to standard output and checks it on the way.

use std::time::{Duration, Instant};

use crate::Io;
use crate::error::CliError;
use crate::progress::Progress;
use campanile_client::{ApiRequest, Client};
use campanile_server::archive::download_check::ArchiveChecker;

/// Redraw interval of the progress bar.
const DRAW_EVERY: Duration = Duration::from_millis(200);

/// Writes the export to standard output. Fails if the download is incomplete or the checksums do not match.
pub(super) async fn export(client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
    if io.terminal {
        return Err(CliError::usage(
            "an export in segments is binary data, which a terminal cannot show",
            "send it to a file: campanile ledger export -o segments > ledger.archive",
        ));
    }
    let mut download = client.download(&ApiRequest::get("/v1/ledger/export")).await?;
    let checker = ArchiveChecker::start()?;
    let (mut progress, mut drawn) = (Progress::default(), None::<Instant>);
    let ended = loop {
        let chunk = match download.chunk().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        };
        io.out.write_all(&chunk)?;
        if !checker.feed(chunk) {
            break Ok(());
        }
        if drawn.is_none_or(|drawn| drawn.elapsed() >= DRAW_EVERY) {
            let (share, rows) = checker.progress();
            progress.draw(io, share, &format!("{rows} events"));
            drawn = Some(Instant::now());
        }
    };
    progress.clear(io);
    io.out.flush()?;
    let checked = checker.end();
    ended?;
    let summary =
        checked.map_err(|error| CliError::failed(format!("the export is damaged: {error}"), HINT))?;
    let end = summary.end.map(|end| format!(" up to {end}")).unwrap_or_default();
    io.message(&format!("{} events{end}, complete", summary.rows));
    if let Some(head) = summary.head {
        io.message(&format!("store this hash apart from the file, and verify the file with --head {head}"));
    }
    Ok(())
}

const HINT: &str = "delete the written file and export again, or use another node";
