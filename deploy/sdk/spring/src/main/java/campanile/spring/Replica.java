package campanile.spring;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.stream.Collectors.groupingBy;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.function.Function;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** The part of this process in the cluster, from its first claim until it signs off. It starts only once. */
final class Replica {
    enum State {
        /** The cluster has not responded yet. */
        STARTING,
        READY,
        UNREACHABLE,
        /** The cluster rejects the token or the schedules. */
        REJECTED,
        /** It waits for its last methods. */
        STOPPING,
        STOPPED
    }

    /** {@code error} is null unless the cluster is unreachable or rejects the replica. */
    record Status(State state, int running, String error) {}

    private static final Log log = LogFactory.getLog(Replica.class);

    /** Milliseconds for which the start waits for a silent cluster. */
    private static final long START_WAIT = 10_000;
    /** Milliseconds between two claims while the cluster is unreachable. */
    private static final long RETRY_DELAY = 1_000;
    /** Milliseconds in which interrupted methods can end and be reported. */
    private static final long INTERRUPT_GRACE = 2_000;

    private final Client client;
    private final Deployment deployment;
    private final List<Worker> workers;
    private final Background claimer = new Background("deployment", this::keepClaiming);
    /** Ends the wait of {@link #start}. */
    private final CompletableFuture<Void> firstTry = new CompletableFuture<>();

    private final CountDownLatch closed = new CountDownLatch(1);
    /** One of {@code STARTING}, {@code READY}, {@code STOPPING} and {@code STOPPED}, in this order. */
    private volatile State phase = State.STARTING;

    private volatile String rejection;

    /** {@code schedulers} returns the application's scheduler for a qualifier. The replica closes the client. */
    Replica(Client client, Application application, List<Job> jobs, Function<String, Executor> schedulers) {
        this.client = client;
        this.deployment = new Deployment(client, application, jobs);
        this.workers = jobs.stream().collect(groupingBy(Job::scheduler)).entrySet().stream()
                .map(group -> {
                    String qualifier = group.getKey();
                    return new Worker(
                            client, application, workerName(qualifier), schedulers.apply(qualifier), group.getValue());
                })
                .toList();
    }

    /**
     * Connects in the background, and waits for the first response. A rejection fails the start, so that a rollout with
     * a wrong token stops while the old replicas still work. A cluster that is down does not.
     */
    void start() throws InterruptedException {
        client.start();
        // Spring's scheduler keeps an application without a web server alive, but only once it has got a task.
        claimer.setDaemon(false);
        claimer.start();
        try {
            firstTry.completeOnTimeout(null, START_WAIT, MILLISECONDS).get();
        } catch (ExecutionException e) {
            String message = "the Campanile cluster rejects this application: "
                    + e.getCause().getMessage();
            throw new IllegalStateException(message, e.getCause());
        }
    }

    synchronized void stopLeasing() throws InterruptedException {
        if (phase.compareTo(State.STOPPING) >= 0) {
            return;
        }
        phase = State.STOPPING;
        for (Worker worker : workers) {
            worker.stopLeasing();
        }
    }

    /** Waits until the running methods have ended and are reported, and then leaves the cluster. */
    void drainAndClose() throws InterruptedException {
        stopLeasing();
        for (Worker worker : workers) {
            worker.drain(Long.MAX_VALUE / 2);
        }
        close();
    }

    /** Interrupts the running methods, and leaves the cluster. */
    synchronized void close() throws InterruptedException {
        if (phase == State.STOPPED) {
            return;
        }
        stopLeasing();
        workers.forEach(Worker::interruptMethods);
        closed.countDown();
        long until = LeaseClock.now() + INTERRUPT_GRACE;
        try (client) {
            for (Worker worker : workers) {
                worker.drain(until);
                worker.close();
            }
            // A claim that is cut off could arrive after the release.
            claimer.join(client.shutdownLimit().toMillis());
            claimer.interrupt();
            deployment.release();
        } finally {
            claimer.interrupt();
            phase = State.STOPPED;
        }
    }

    Status status() {
        int running = workers.stream().mapToInt(Worker::running).sum();
        State state = phase;
        if (state.compareTo(State.STOPPING) >= 0) {
            return new Status(state, running, null);
        }
        Optional<String> rejected = Optional.ofNullable(rejection)
                .or(() ->
                        workers.stream().flatMap(it -> it.rejection().stream()).findFirst());
        if (rejected.isPresent()) {
            return new Status(State.REJECTED, running, rejected.get());
        }
        String outage = client.unreachableBecause().orElse(null);
        return new Status(outage != null && state == State.READY ? State.UNREACHABLE : state, running, outage);
    }

    private void keepClaiming() throws InterruptedException {
        long pause = 0;
        while (!closed.await(pause, MILLISECONDS)) {
            try {
                deployment.reconcile();
                if (phase == State.STARTING) {
                    workers.get(0).checkAccess();
                }
                rejection = null;
            } catch (UnavailableException e) {
                firstTry.complete(null);
                pause = RETRY_DELAY;
                continue;
            } catch (RejectedException e) {
                boolean failsStart = firstTry.completeExceptionally(e);
                if (failsStart) {
                    return;
                }
                if (!e.getMessage().equals(rejection)) {
                    log.error("Cannot store the schedules, and will keep trying: " + e.getMessage());
                }
                rejection = e.getMessage();
            }
            // Even after a rejection, because the schedules of an earlier deployment still need a replica.
            startWorkers();
            firstTry.complete(null);
            pause = deployment.interval();
        }
    }

    private void startWorkers() {
        // The first check avoids the lock, which a shutdown holds while it waits for this thread.
        if (phase != State.STARTING) {
            return;
        }
        synchronized (this) {
            if (phase == State.STARTING) {
                workers.forEach(Worker::start);
                phase = State.READY;
            }
        }
    }

    /** The cluster takes all workers whose names begin with {@code HOST/} for one machine. */
    private static String workerName(String qualifier) {
        String host;
        try {
            host = InetAddress.getLocalHost().getHostName();
        } catch (UnknownHostException e) {
            host = System.getenv().getOrDefault("HOSTNAME", "localhost");
        }
        return host + "/" + ProcessHandle.current().pid() + (qualifier.isEmpty() ? "" : "/" + qualifier);
    }
}
