package campanile.spring;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * Compares a node for which requests are waiting with the other nodes.
 *
 * <p>A timeout cannot tell a dead machine from a long poll or a slow cluster. So a client asks its node whether it is
 * ready, and leaves it only if another node passes the same check sooner. All SDKs follow this rule.
 */
final class SilenceCheck implements AutoCloseable {
    /** Milliseconds that the node can take before the others are asked. */
    private static final long HEAD_START = 500;
    /** Milliseconds that it can take after another is ready. Nodes that have stalled together resume in any order. */
    private static final long MARGIN = 250;
    /** Milliseconds for the whole check. */
    private static final long TIMEOUT = 3_500;

    private final Node node;
    private final CompletableFuture<Boolean> own;
    private final Map<Node, CompletableFuture<Boolean>> others = new HashMap<>();

    SilenceCheck(Node node) {
        this.node = node;
        this.own = node.probe();
    }

    /** Returns the node to use from now on, or null if none is ready. */
    Node choose(List<Node> alternatives) throws InterruptedException {
        long until = LeaseClock.now() + TIMEOUT;
        Background.await(own, HEAD_START);
        while (!own.getNow(false) && LeaseClock.now() < until) {
            // The others are asked again and again, because they may be electing the successor of this node.
            for (Node other : alternatives) {
                others.compute(other, (key, last) -> last == null || hasFailed(last) ? other.probe() : last);
            }
            Thread.sleep(MARGIN / 2);
            for (Node other : alternatives) {
                if (others.get(other).getNow(false)) {
                    Background.await(own, MARGIN);
                    return own.getNow(false) ? node : other;
                }
            }
        }
        return own.getNow(false) ? node : null;
    }

    /** Returns true if the node itself has passed, and not only a second connection to the same load balancer. */
    boolean hasPassed() {
        return own.getNow(false);
    }

    @Override
    public void close() {
        own.cancel(true);
        others.values().forEach(probe -> probe.cancel(true));
    }

    private static boolean hasFailed(CompletableFuture<Boolean> probe) {
        return !probe.getNow(true);
    }
}
