package campanile.spring;

import campanile.spring.Output.Part;
import java.time.Duration;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Uploads the output of a run, so that users can follow it, and see more than the 2 KiB of a report. */
final class OutputUpload {
    private record Progress(long next) {}

    private static final Log log = LogFactory.getLog(OutputUpload.class);

    private static final long INTERVAL = 500;
    /** The time for one upload. The last one delays the report. */
    private static final Duration LIMIT = Duration.ofSeconds(5);
    /** Two requests are usual: one for the start of the output, and one for its end. */
    private static final int MAX_REQUESTS = 8;

    private final Client client;
    private final Lease lease;
    private final Output output;
    /** The offset at which the node expects the next part. */
    private long next;

    OutputUpload(Client client, Lease lease, Output output) {
        this.client = client;
        this.lease = lease;
        this.output = output;
    }

    void keepUploading() throws InterruptedException {
        while (true) {
            Thread.sleep(INTERVAL);
            upload();
        }
    }

    /** Uploads the rest after the method has ended, unless the report has the whole output. */
    synchronized void finish() throws InterruptedException {
        if (next > 0 || !output.fitsIntoReport()) {
            upload();
        }
    }

    private synchronized void upload() throws InterruptedException {
        long until = LeaseClock.now() + LIMIT.toMillis();
        try {
            for (int count = 0; count < MAX_REQUESTS; count++) {
                Part part = output.from(next);
                if (part.bytes().length == 0) {
                    return;
                }
                // This may be another node than before, which needs the start. So ask before bytes are left out.
                boolean mustAsk = part.offset() > next && count == 0;
                next = send(mustAsk ? new Part(next, new byte[0]) : part, until);
            }
        } catch (RejectedException | UnavailableException e) {
            log.debug(lease + ": cannot upload the output", e);
        }
    }

    private long send(Part part, long until) throws RejectedException, UnavailableException, InterruptedException {
        Request request = Request.of("PUT", lease.path() + "/output")
                .withParameter("offset", Long.toString(part.offset()))
                .withParameter("skip", Boolean.toString(part.offset() > next))
                .withBody("application/octet-stream", part.bytes());
        Duration limit = Duration.ofMillis(until - LeaseClock.now());
        return Math.max(0, client.send(request, Progress.class, limit).body().next());
    }
}
