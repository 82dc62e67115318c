package campanile.spring;

import campanile.spring.Node.Response;
import java.net.http.HttpClient;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Sends requests to a cluster. If a node fails or goes silent, the request is repeated on the next one. */
final class Client implements AutoCloseable {
    /** A time in which no node has processed a request. */
    private record Outage(long since, String detail, boolean isLogged) {}

    private static final Log log = LogFactory.getLog(Client.class);

    /** The longest time for one node, to which the timeout of a request grows while the cluster is slow. */
    static final long MAX_TIMEOUT = 30_000;
    /** Milliseconds between two rounds over all nodes, at first and at most. */
    private static final long FIRST_BACKOFF = 100;

    private static final long MAX_BACKOFF = 2_000;
    /** Milliseconds for which a request can wait before its node is checked, and between two checks. */
    private static final long CHECK_INTERVAL = 1_000;
    /** Milliseconds of failures after which the cluster counts as unreachable. An election takes less. */
    private static final long TOLERANCE = 3_000;

    private final Credentials credentials;
    private final List<Node> nodes;
    /** The node with which requests start. */
    private final AtomicReference<Node> preferred;

    private final AtomicReference<Outage> outage = new AtomicReference<>();
    private final Background watchdog = new Background("watchdog", this::leaveSilentNodes);

    Client(List<String> endpoints, Credentials credentials) {
        // The client follows no redirects, so the token goes only to the endpoints.
        HttpClient http = HttpClient.newBuilder()
                .version(HttpClient.Version.HTTP_1_1)
                .sslContext(credentials.tls())
                .build();
        this.credentials = credentials;
        this.nodes = endpoints.stream().map(url -> new Node(url, http)).toList();
        this.preferred = new AtomicReference<>(nodes.get(0));
    }

    /** Begins to look for silent nodes, until {@link #close}. */
    void start() {
        watchdog.start();
    }

    /** Repeats a request with exponential backoff until a node responds, or until {@code limit} has passed. */
    <T> Response<T> send(Request request, Class<T> type, Duration limit)
            throws RejectedException, UnavailableException, InterruptedException {
        long until = LeaseClock.now() + limit.toMillis();
        long timeout = request.timeout().toMillis();
        for (long backoff = FIRST_BACKOFF; ; backoff = Math.min(2 * backoff, MAX_BACKOFF)) {
            try {
                return tryEachNode(request.withTimeout(Duration.ofMillis(timeout)), type, until);
            } catch (UnavailableException e) {
                // The random part keeps many replicas from retrying at the same moment.
                long pause = ThreadLocalRandom.current().nextLong(backoff / 2, backoff);
                if (LeaseClock.now() + pause >= until) {
                    throw e;
                }
                Thread.sleep(pause);
                timeout = Math.max(timeout, Math.min(2 * timeout, MAX_TIMEOUT));
            }
        }
    }

    /** Tries each node at most once, for a caller that has its own loop. */
    <T> Response<T> tryEachNode(Request request, Class<T> type)
            throws RejectedException, UnavailableException, InterruptedException {
        return tryEachNode(request, type, Long.MAX_VALUE);
    }

    private <T> Response<T> tryEachNode(Request request, Class<T> type, long until)
            throws RejectedException, UnavailableException, InterruptedException {
        var failures = new ArrayList<String>();
        while (failures.size() < nodes.size() && LeaseClock.now() < until) {
            Node node = preferred.get();
            long timeout = Math.min(request.timeout().toMillis(), until - LeaseClock.now());
            try {
                var response = sendWithToken(node, request.withTimeout(Duration.ofMillis(timeout)), type);
                endOutage();
                return response;
            } catch (UnavailableException e) {
                failures.add(e.getMessage());
                // Another request or the watchdog may already have chosen the next node.
                preferred.compareAndSet(node, nodes.get((nodes.indexOf(node) + 1) % nodes.size()));
            }
        }
        String detail = failures.isEmpty() ? "no time was left for the request" : String.join("; ", failures);
        if (failures.size() == nodes.size()) {
            noteOutage(detail);
        }
        throw new UnavailableException(detail);
    }

    /**
     * Sends a read, which says nothing about the health of the cluster, because a node can respond to it without a
     * quorum. If it fails, the next call goes wherever other requests have moved.
     */
    <T> T read(Request request, Class<T> type) throws RejectedException, UnavailableException, InterruptedException {
        return sendWithToken(preferred.get(), request, type).body();
    }

    /** Returns the last failure of each node, if no node has processed a request for a few seconds. */
    Optional<String> unreachableBecause() {
        return Optional.ofNullable(outage.get()).filter(Client::isLong).map(Outage::detail);
    }

    /** Returns the time for a request during a shutdown, which must not wait for a cluster that is down. */
    Duration shutdownLimit() {
        return Duration.ofMillis(outage.get() == null ? 2_000 : 200);
    }

    @Override
    public void close() {
        watchdog.interrupt();
    }

    private <T> Response<T> sendWithToken(Node node, Request request, Class<T> type)
            throws RejectedException, UnavailableException, InterruptedException {
        String token = credentials.token();
        try {
            return node.send(token.isEmpty() ? request : request.withHeader("Authorization", "Bearer " + token), type);
        } catch (RejectedException e) {
            if (!e.isUnauthenticated() || credentials.reloadToken().equals(token)) {
                throw e;
            }
            return sendWithToken(node, request, type);
        }
    }

    private void leaveSilentNodes() throws InterruptedException {
        while (true) {
            Thread.sleep(CHECK_INTERVAL / 4);
            long checkedAt = LeaseClock.now();
            var waitedFor = nodes.stream()
                    .filter(node -> node.hasRequestSince(checkedAt - CHECK_INTERVAL))
                    .toList();
            for (Node node : waitedFor) {
                check(node);
            }
            Thread.sleep(waitedFor.isEmpty() ? 0 : CHECK_INTERVAL * 3 / 4);
        }
    }

    private void check(Node node) throws InterruptedException {
        // A single endpoint can be a load balancer, so a new connection to it is its alternative.
        List<Node> others = nodes.size() == 1
                ? nodes
                : nodes.stream().filter(other -> other != node).toList();
        try (var check = new SilenceCheck(node)) {
            Node chosen = check.choose(others);
            if (check.hasPassed()) {
                // A long poll would show the end of an outage only much later.
                endOutage();
            } else if (chosen != null) {
                preferred.set(chosen);
                node.abandonRequests();
            }
        }
    }

    private synchronized void noteOutage(String detail) {
        Outage last = outage.get() == null ? new Outage(LeaseClock.now(), detail, false) : outage.get();
        boolean isLong = isLong(last);
        outage.set(new Outage(last.since(), detail, isLong));
        if (isLong && !last.isLogged()) {
            log.warn("The cluster is unreachable, so no method starts here until it is back: " + detail);
        }
    }

    private synchronized void endOutage() {
        Outage last = outage.getAndSet(null);
        if (last != null && last.isLogged()) {
            log.info("The cluster is reachable again");
        }
    }

    private static boolean isLong(Outage outage) {
        return LeaseClock.now() - outage.since() >= TOLERANCE;
    }
}
