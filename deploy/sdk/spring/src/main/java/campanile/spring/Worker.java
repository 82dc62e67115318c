package campanile.spring;

import static java.util.function.Function.identity;
import static java.util.stream.Collectors.toMap;

import campanile.spring.Node.Response;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.Semaphore;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/**
 * Takes the runs for one scheduler of the application.
 *
 * <p>It leases one run at a time, and only after the scheduler has run an empty task. That shows a free thread for any
 * kind of scheduler, also if local methods share it, so a busy replica leaves the run to the others.
 */
final class Worker {
    private record LeaseRequest(String worker, int max, Duration ttl, List<String> handlers) {}

    private static final Log log = LogFactory.getLog(Worker.class);

    /** Milliseconds for which a node waits for a run before it responds. */
    private static final long MAX_WAIT = 20_000;
    /** The least milliseconds between two requests without a result. A node responds immediately for a paused queue. */
    private static final long IDLE = 1_000;
    /** Milliseconds in which a leased method must start, or else its lease goes back. */
    private static final long START_TIMEOUT = 1_000;
    /** Limits a scheduler that has no limit of its own, such as one with virtual threads. */
    private static final int MAX_ATTEMPTS = 1_000;
    /** Offers to repeat a request that has waited, which shows that the worker is still alive and has a free thread. */
    private static final String ASK_AGAIN = "ask-again";
    /** Tells this process from another one that has the same name. */
    private static final String PROCESS = UUID.randomUUID().toString();

    private final Client client;
    private final Application application;
    private final String name;
    private final Executor scheduler;
    private final Map<String, Job> jobs;
    private final Session session;
    private final long createdAt = LeaseClock.now();
    private final Background poller = new Background("worker", this::keepLeasing);
    private final Background reconciler;
    /** The attempts that have not been reported, each with the thread that supervises it. */
    private final Map<Attempt, Thread> attempts = new ConcurrentHashMap<>();

    private final Semaphore permits = new Semaphore(MAX_ATTEMPTS);
    private volatile String rejection;
    /** Grows whenever it passes, or a local method that runs all the time would starve those of the cluster. */
    private long startTimeout = START_TIMEOUT;

    Worker(Client client, Application application, String name, Executor scheduler, List<Job> jobs) {
        this.client = client;
        this.application = application;
        this.name = name;
        this.scheduler = scheduler;
        this.jobs = jobs.stream().collect(toMap(Job::selector, identity()));
        this.session = new Session(client, application.queuePath());
        this.reconciler = new Background("session", session::keepReconciling);
    }

    void checkAccess() throws RejectedException, UnavailableException, InterruptedException {
        session.checkAccess();
    }

    void start() {
        poller.start();
        reconciler.start();
    }

    /** Returns when no further method can start, so that the scheduler may close. */
    void stopLeasing() throws InterruptedException {
        poller.interrupt();
        poller.join();
        for (Attempt attempt : attempts.keySet()) {
            attempt.awaitStart(attempt.isWaiting() ? 0 : START_TIMEOUT);
            attempt.withdraw();
        }
    }

    void interruptMethods() {
        attempts.keySet().forEach(attempt -> attempt.stop(Result.SHUTDOWN));
    }

    /** Waits until all attempts are reported, or until a time of {@link LeaseClock}. */
    void drain(long until) throws InterruptedException {
        for (Thread supervisor : attempts.values()) {
            supervisor.join(Math.max(1, until - LeaseClock.now()));
        }
    }

    /** Abandons the remaining attempts, whose leases then expire, and leaves the cluster's list of workers. */
    void close() throws InterruptedException {
        attempts.values().forEach(Thread::interrupt);
        reconciler.interrupt();
        if (poller.getState() == Thread.State.NEW) {
            return;
        }
        session.close();
        try {
            var request = Request.of("DELETE", application.queuePath() + "/workers/" + Request.escape(name));
            client.send(request, Void.class, client.shutdownLimit());
        } catch (RejectedException | UnavailableException e) {
            log.debug("Cannot sign off, so the worker leaves the list later", e);
        }
    }

    int running() {
        return attempts.size();
    }

    Optional<String> rejection() {
        return Optional.ofNullable(rejection);
    }

    private void keepLeasing() throws InterruptedException {
        while (true) {
            long next = LeaseClock.now() + IDLE;
            try {
                if (poll()) {
                    continue;
                }
            } catch (RejectedException e) {
                if (!e.getMessage().equals(rejection)) {
                    log.error("The cluster gives this replica no runs: " + e.getMessage());
                }
                rejection = e.getMessage();
            } catch (RejectedExecutionException e) {
                log.debug("The scheduler takes no tasks", e);
            }
            Thread.sleep(Math.max(0, next - LeaseClock.now()));
        }
    }

    /** Asks for one run and starts it. Returns true if the next request should follow immediately. */
    private boolean poll() throws RejectedException, InterruptedException {
        if (selectorsAt(LeaseClock.now()).isEmpty()) {
            return false;
        }
        awaitFreeThread();
        long sentAt = LeaseClock.now();
        Optional<Response<Lease[]>> response = send(leaseRequest(selectorsAt(sentAt), waitAt(sentAt)));
        rejection = null;
        for (Lease lease : response.map(Response::body).orElse(new Lease[0])) {
            if (session.accept(lease)) {
                launch(lease, sentAt);
            }
        }
        return response.filter(it -> it.body().length > 0 || it.hasHeader("Preference-Applied", ASK_AGAIN))
                .isPresent();
    }

    private void awaitFreeThread() throws InterruptedException {
        permits.acquire();
        permits.release();
        var hasRun = new CountDownLatch(1);
        scheduler.execute(hasRun::countDown);
        hasRun.await();
    }

    /** Returns the methods whose initial delay is over. */
    private List<String> selectorsAt(long now) {
        return jobs.values().stream()
                .filter(job -> delayLeft(job, now) <= 0)
                .map(Job::selector)
                .toList();
    }

    private long delayLeft(Job job, long now) {
        return job.initialDelay().toMillis() - (now - createdAt);
    }

    /** Ends the wait when the initial delay of a further method does, and shows the end of a rejection immediately. */
    private long waitAt(long now) {
        return jobs.values().stream()
                .map(job -> delayLeft(job, now))
                .filter(left -> left > 0)
                .reduce(rejection == null ? MAX_WAIT : 0, Math::min);
    }

    private Request leaseRequest(List<String> selectors, long wait) {
        var body = Json.object(new LeaseRequest(name, 1, application.lease(), selectors));
        body.addProperty("wait", wait + "ms");
        return Request.of("POST", application.queuePath() + "/lease")
                .withParameter("namespace", application.namespace())
                .withJson(body)
                .withHeader("Prefer", "include-owned, " + ASK_AGAIN + ", process=" + PROCESS)
                .withHeader("Campanile-Session", session.beginRequest())
                .withIdempotencyKey()
                .withTimeout(Request.USUAL_TIMEOUT.plusMillis(wait));
    }

    /** Only the same key recovers a lease whose response was lost, so the request is repeated until a node responds. */
    private Optional<Response<Lease[]>> send(Request request) throws RejectedException {
        try {
            return Optional.of(client.send(request, Lease[].class, Duration.ofDays(1)));
        } catch (UnavailableException e) {
            return Optional.empty();
        } catch (InterruptedException stop) {
            // A lease may be on its way into the connection that was just closed.
            try {
                Request last = request.withParameter("immediate", "true");
                return Optional.of(client.send(last, Lease[].class, client.shutdownLimit()));
            } catch (RejectedException | UnavailableException | InterruptedException e) {
                return Optional.empty();
            } finally {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void launch(Lease lease, long sentAt) throws InterruptedException {
        Job job = lease.isNotification() ? null : jobs.get(lease.selector());
        if (job == null) {
            new Background("refusal", () -> refuse(lease)).start();
            return;
        }
        var timer = new LeaseTimer(lease, application.lease(), sentAt, LeaseClock.now());
        var attempt = new Attempt(client, lease, timer, job);
        var supervisor = new Background("attempt", () -> supervise(attempt, lease));
        permits.acquireUninterruptibly();
        attempts.put(attempt, supervisor);
        supervisor.start();
        if (attempt.isWaiting()) {
            return;
        }
        // A local method can have taken the thread since the request, and another replica may be free.
        if (attempt.awaitStart(startTimeout)) {
            startTimeout = Math.max(startTimeout / 2, START_TIMEOUT);
        } else {
            attempt.withdraw();
            startTimeout *= 2;
        }
    }

    private void supervise(Attempt attempt, Lease lease) throws InterruptedException {
        try {
            boolean isReported = attempt.execute(scheduler);
            if (!isReported) {
                session.giveBack(lease);
            }
        } finally {
            attempts.remove(attempt);
            permits.release();
        }
    }

    /** Passes the firing on to a replica that has its method. If that fails, the lease expires. */
    private void refuse(Lease lease) throws InterruptedException {
        String error = application.name() + " has no method for " + lease.selector() + " (" + lease.kind() + ")";
        log.warn(lease + ": " + error);
        Request request = Request.of("POST", lease.path() + "/settle")
                .withJson(Map.of("outcome", "retry", "retry_after", "30s", "refused", true, "error", error))
                .withIdempotencyKey();
        try {
            client.send(request, Void.class, application.lease());
        } catch (RejectedException | UnavailableException e) {
            log.debug(lease + ": cannot report the refusal", e);
        }
    }
}
