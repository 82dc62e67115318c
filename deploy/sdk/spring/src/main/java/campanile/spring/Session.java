package campanile.spring;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/**
 * Finds the leases that the cluster has granted to a worker, but that have not arrived, and requeues them.
 *
 * <p>A lease whose method has started, or may still start, is never requeued: under one lock, a lease either enters
 * {@code received} or is barred from the response that can still bring it.
 */
final class Session {
    /**
     * The leases that have no report yet.
     *
     * @param completeThrough the highest fencing token that the node is sure to know, because it can lag behind
     */
    record Listing(List<Listed> leases, long completeThrough) {
        Listing {
            Objects.requireNonNull(leases);
        }
    }

    record Listed(String lease) {}

    private static final Log log = LogFactory.getLog(Session.class);

    /** Milliseconds between two lists. */
    private static final long INTERVAL = 2_000;
    /** Milliseconds for which a missing lease may still be on its way, at first and at most. */
    private static final long MIN_GRACE = 1_000;

    private static final long MAX_GRACE = 60_000;
    /** Only a list removes leases from {@code received}, and a proxy can block the lists. */
    private static final int MAX_RECEIVED = 100_000;

    private final Client client;
    private final String queuePath;
    /** The fencing token of each lease. It outlasts the run, because the cluster lists it until it has the report. */
    private final Map<String, Long> received = new HashMap<>();
    /** When each listed lease was first not in {@code received}. */
    private final Map<String, Long> missingSince = new HashMap<>();
    /** The leases that were requeued since the open request began. A worker has one such request at a time. */
    private final Set<String> barred = new HashSet<>();

    private String id = newId();
    private long grace = MIN_GRACE;

    Session(Client client, String queuePath) {
        this.client = client;
        this.queuePath = queuePath;
    }

    /** Begins a request for leases, with all its repeats, and returns the id of the session. */
    synchronized String beginRequest() {
        barred.clear();
        if (received.size() > MAX_RECEIVED) {
            // Under a new id, the cluster lists none of the forgotten leases.
            id = newId();
            received.clear();
        }
        return id;
    }

    /** Records the arrival of a lease, and returns false if it must not start because it was requeued. */
    synchronized boolean accept(Lease lease) {
        if (barred.contains(lease.lease())) {
            // Otherwise no lease would ever start on a link that is slower than the grace period.
            grace = Math.min(2 * grace, MAX_GRACE);
            return false;
        }
        if (!missingSince.containsKey(lease.lease())) {
            grace = Math.max(grace / 2, MIN_GRACE);
        }
        received.put(lease.lease(), lease.fencingToken());
        return true;
    }

    /** Returns a lease whose method will never start. If the request fails, a later list leads to its repeat. */
    void giveBack(Lease lease) throws InterruptedException {
        synchronized (this) {
            received.remove(lease.lease());
        }
        requeue(lease.lease(), Request.USUAL_TIMEOUT);
    }

    /** Requeues missing leases until the thread is interrupted. */
    void keepReconciling() throws InterruptedException {
        while (true) {
            Thread.sleep(pause());
            reconcile(false, Request.USUAL_TIMEOUT);
        }
    }

    /** Requeues all missing leases immediately. The worker must have no open request. */
    void close() throws InterruptedException {
        reconcile(true, client.shutdownLimit());
    }

    /** Fails if the token may not work on the queue. */
    void checkAccess() throws RejectedException, UnavailableException, InterruptedException {
        client.tryEachNode(listRequest(), Listing.class);
    }

    private void reconcile(boolean isLast, Duration timeout) throws InterruptedException {
        try {
            for (String lease : overdue(client.read(listRequest().withTimeout(timeout), Listing.class), isLast)) {
                requeue(lease, timeout);
            }
        } catch (RejectedException | UnavailableException e) {
            // Even a rejection can be temporary, as while a token is replaced.
            log.debug("Cannot list the leases of the session", e);
        }
    }

    private synchronized Request listRequest() {
        return Request.of("GET", queuePath + "/sessions/" + id);
    }

    private synchronized long pause() {
        return missingSince.isEmpty() ? INTERVAL : MIN_GRACE;
    }

    /** Returns the leases to requeue, and bars them from the open request. */
    private synchronized List<String> overdue(Listing listing, boolean isLast) {
        long now = LeaseClock.now();
        var listed = new HashSet<>(listing.leases().stream().map(Listed::lease).toList());
        received.entrySet().removeIf(it -> it.getValue() <= listing.completeThrough() && !listed.contains(it.getKey()));
        listed.removeAll(received.keySet());
        missingSince.keySet().retainAll(listed);
        listed.forEach(lease -> missingSince.putIfAbsent(lease, now));
        List<String> overdue = listed.stream()
                .filter(lease -> isLast || now - missingSince.get(lease) >= grace)
                .toList();
        barred.addAll(overdue);
        return overdue;
    }

    private void requeue(String lease, Duration limit) throws InterruptedException {
        try {
            var request = Request.of("POST", "/v1/leases/" + Request.escape(lease) + "/requeue");
            client.send(request.withJson(Map.of()), Void.class, limit);
            log.warn("Gave back the lease " + lease + ", whose method has not started here");
        } catch (RejectedException | UnavailableException e) {
            log.debug("Cannot give back the lease " + lease, e);
        }
    }

    private static String newId() {
        return UUID.randomUUID().toString().replace("-", "");
    }
}
