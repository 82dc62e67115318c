package campanile.spring;

import campanile.spring.Result.Outcome;
import java.lang.reflect.UndeclaredThrowableException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/**
 * One attempt of a firing, from its lease to its report.
 *
 * <p>The method runs on the application's scheduler. Heartbeats, the wait for a cancellation and the upload of the
 * output each have a thread, so that none delays another.
 */
final class Attempt {
    private record Report(Outcome outcome, String error, String output, Boolean refused) {}

    record Settled(String state) {
        Settled {
            Objects.requireNonNull(state);
        }
    }

    private record LeaseState(boolean stop) {}

    private static final Log log = LogFactory.getLog(Attempt.class);

    /** Milliseconds between two looks at the timer of the lease. */
    private static final long TICK = 50;
    /** Milliseconds before each request that waits for a cancellation. A shorter run sends none. */
    private static final long WATCH_DELAY = 500;

    private static final Duration WATCH_WAIT = Duration.ofSeconds(20);
    /** Milliseconds before a request is repeated that has failed on all nodes. */
    private static final long RETRY_DELAY = 250;
    /** The first timeout of a report, which leaves time to try other nodes within a short lease. */
    private static final Duration REPORT_TIMEOUT = Duration.ofSeconds(2);

    private final Client client;
    private final Lease lease;
    private final LeaseTimer timer;
    private final Job job;
    private final Run run;
    private final Execution execution;
    /** The method that occupied the schedule when the lease arrived. If there is one, this attempt never starts. */
    private final Optional<Execution> earlier;
    /** True once the method starts, or false once it never will. Whoever completes it first decides. */
    private final CompletableFuture<Boolean> start = new CompletableFuture<>();

    private final CompletableFuture<Result> result = new CompletableFuture<>();

    Attempt(Client client, Lease lease, LeaseTimer timer, Job job) {
        this.client = client;
        this.lease = lease;
        this.timer = timer;
        this.job = job;
        this.run = new Run(lease);
        this.execution = new Execution(lease);
        this.earlier = execution.claim();
    }

    /** Runs the method and reports its result. Returns false if there is no report, so that the lease must go back. */
    boolean execute(Executor scheduler) throws InterruptedException {
        var upload = new OutputUpload(client, lease, run.output());
        var uploader = new Background("output", upload::keepUploading);
        var helpers = List.of(new Background("heartbeat", this::keepLease), new Background("watch", this::watch));
        try {
            helpers.forEach(Thread::start);
            if (earlier.isPresent()) {
                return waitFor(earlier.get());
            }
            if (!startOn(scheduler)) {
                return false;
            }
            uploader.start();
            while (!Background.await(result, TICK)) {
                stopIfTimeIsUp();
            }
            uploader.interrupt();
            upload.finish();
            report(result.join());
            return true;
        } finally {
            uploader.interrupt();
            helpers.forEach(Thread::interrupt);
            withdraw();
            execution.markReported();
        }
    }

    /** Returns true if it only keeps its lease until an earlier method has ended. */
    boolean isWaiting() {
        return earlier.isPresent();
    }

    /** Returns true as soon as the method has started or never will, and false after {@code millis}. */
    boolean awaitStart(long millis) throws InterruptedException {
        return Background.await(start, millis);
    }

    /** Keeps the method from starting, unless it already has. */
    void withdraw() {
        start.complete(false);
        if (!start.join()) {
            execution.release();
        }
    }

    /** Withdraws the attempt, or interrupts its method. */
    void stop(Result reason) {
        withdraw();
        if (!start.join() || result.isDone()) {
            return;
        }
        boolean isFirst = run.stop(reason);
        if (isFirst) {
            execution.markStopped(LeaseClock.now());
            log.warn(lease + ": interrupting the method, because " + reason.error());
        }
    }

    /** Waits until a method has ended, or this attempt is withdrawn. Returns true if it has refused the lease instead. */
    private boolean waitFor(Execution other) throws InterruptedException {
        while (!other.hasEnded() && !awaitStart(TICK)) {
            stopIfTimeIsUp();
            Optional<String> error = other.refusal(LeaseClock.now());
            if (error.isPresent()) {
                return refuse(error.get());
            }
        }
        return false;
    }

    /** Returns false if the cluster rejects the refusal. */
    private boolean refuse(String error) throws InterruptedException {
        log.warn(lease + ": " + error);
        try {
            settle(new Report(Outcome.RETRY, error, null, true));
            return true;
        } catch (RejectedException e) {
            return false;
        }
    }

    private boolean startOn(Executor scheduler) throws InterruptedException {
        // A lease that has arrived late needs a heartbeat first.
        while (!timer.allowsStart(LeaseClock.now()) && !awaitStart(TICK)) {
            stopIfTimeIsUp();
        }
        try {
            scheduler.execute(this::call);
        } catch (RejectedExecutionException e) {
            withdraw();
        }
        awaitStart(Long.MAX_VALUE);
        return start.join();
    }

    /** Runs on the application's scheduler, whose error handler gets what the method throws. */
    private void call() {
        start.complete(timer.allowsStart(LeaseClock.now()));
        if (!start.join()) {
            return;
        }
        try {
            result.complete(callMethod());
        } catch (Throwable thrown) {
            // Spring wraps checked exceptions.
            Throwable error = thrown instanceof UndeclaredThrowableException ? thrown.getCause() : thrown;
            run.output().writeStackTrace(error);
            result.complete(run.stopOr(Result.of(error)));
            throw thrown;
        } finally {
            result.complete(Result.UNPRINTABLE);
        }
    }

    /** Frees the schedule before the report, in response to which the next lease can arrive. */
    private Result callMethod() {
        try {
            LogCapture.install();
            return run.call(job.method());
        } finally {
            execution.release();
        }
    }

    private void stopIfTimeIsUp() {
        long now = LeaseClock.now();
        if (timer.isNearDeadline(now)) {
            stop(Result.DEADLINE);
        } else if (start.isDone() && timer.hasExpired(now)) {
            stop(Result.EXPIRED);
        }
    }

    /** Continues after the method was asked to stop, so that the next run waits until it really has. */
    private void keepLease() throws InterruptedException {
        // A slow cluster needs a longer timeout, and a short one leaves time to try other nodes.
        long slowness = 0;
        while (true) {
            long now = LeaseClock.now();
            if (now < timer.nextHeartbeat()) {
                Thread.sleep(Math.min(timer.nextHeartbeat() - now, WATCH_DELAY));
                continue;
            }
            long ttl = timer.ttlAt(now);
            long timeout = Math.min(Math.max(ttl / 5, 2 * slowness), Client.MAX_TIMEOUT);
            try {
                heartbeat(ttl, timeout);
                slowness = LeaseClock.now() - now;
            } catch (RejectedException | UnavailableException e) {
                if (e instanceof RejectedException rejection && rejection.isLeaseLost()) {
                    stop(Result.LEASE_LOST);
                    return;
                }
                slowness = Math.min(timeout, LeaseClock.now() - now);
                Thread.sleep(RETRY_DELAY);
            }
        }
    }

    private void heartbeat(long ttl, long timeout)
            throws RejectedException, UnavailableException, InterruptedException {
        Request request = Request.of("POST", lease.path() + "/heartbeat")
                .withJson(Map.of("ttl", Duration.ofMillis(ttl)))
                .withTimeout(Duration.ofMillis(timeout));
        if (!start.isDone()) {
            // With this preference, the node rejects a lease that has ended, even if its method may outlive it.
            request = request.withHeader("Prefer", "starting");
        }
        var response = client.tryEachNode(request, LeaseState.class);
        if (response.body().stop()) {
            stop(Result.REPLACED);
        }
        timer.renew(response.sentAt(), ttl);
    }

    /** Learns of a cancellation without waiting for the next heartbeat. */
    private void watch() throws InterruptedException {
        Request request = Request.of("GET", lease.path())
                .withParameter("wait", WATCH_WAIT.toSeconds() + "s")
                .withTimeout(WATCH_WAIT.plus(Request.USUAL_TIMEOUT));
        while (!run.isCancelled()) {
            Thread.sleep(WATCH_DELAY);
            try {
                if (client.read(request, LeaseState.class).stop()) {
                    stop(Result.REPLACED);
                }
            } catch (RejectedException | UnavailableException e) {
                if (e instanceof RejectedException rejection && rejection.isLeaseLost()) {
                    stop(Result.LEASE_LOST);
                    return;
                }
            }
        }
    }

    private void report(Result ended) throws InterruptedException {
        try {
            try {
                settle(new Report(ended.outcome(), ended.error(), run.output().forReport(), null));
            } catch (RejectedException e) {
                if (e.isLeaseLost()) {
                    throw e;
                }
                // A firewall may dislike the text of the output.
                settle(new Report(ended.outcome(), null, null, null));
            }
        } catch (RejectedException e) {
            log.warn(lease + ": the result does not count: " + e.getMessage());
        }
    }

    /** Repeats a report through an outage and the rotation of a token, because the cluster accepts a late result. */
    private void settle(Report report) throws RejectedException, InterruptedException {
        Request request = Request.of("POST", lease.path() + "/settle")
                .withJson(report)
                .withIdempotencyKey()
                .withTimeout(REPORT_TIMEOUT);
        while (true) {
            try {
                client.send(request, Settled.class, Duration.ofHours(1));
                return;
            } catch (UnavailableException e) {
                log.warn(lease + ": the result is still not reported: " + e.getMessage());
            } catch (RejectedException e) {
                if (!e.isUnauthenticated()) {
                    throw e;
                }
                Thread.sleep(REPORT_TIMEOUT.toMillis());
            }
        }
    }
}
