package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import com.google.gson.JsonObject;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.awaitility.core.ConditionFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.context.properties.bind.Binder;

/** An exclusive lease that arrives while the method of an earlier one still runs, with a fake node. */
class ExecutionTest {
    private static final String LOST = "{\"code\": \"lease_lost\"}";
    private static final ConditionFactory WAIT = await().atMost(Duration.ofSeconds(50));

    private final String schedule = "shop/" + UUID.randomUUID();
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final Queue<String> leases = new ConcurrentLinkedQueue<>();
    /** The responses to the requests that keep a lease, by its id. */
    private final Map<String, String> states = new ConcurrentHashMap<>();

    private final List<String> paths = new CopyOnWriteArrayList<>();
    private final List<String> reports = new CopyOnWriteArrayList<>();
    private final List<Run> runs = new CopyOnWriteArrayList<>();
    private final CompletableFuture<Void> mayReturn = new CompletableFuture<>();
    private final CompletableFuture<Void> mayReport = new CompletableFuture<>();
    private HttpServer node;
    private Client client;
    private Worker worker;

    @BeforeEach
    void start() throws IOException {
        node = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        node.createContext("/", this::serve);
        node.setExecutor(threads);
        node.start();
        var credentials = new Credentials(new Binder().bindOrCreate("campanile", CampanileProperties.class));
        client = new Client(List.of("http://127.0.0.1:" + node.getAddress().getPort()), credentials);
        var job = new Job(schedule, "Shop.work", new JsonObject(), "", Duration.ZERO, Job.plainCall(this::work));
        worker = new Worker(client, new Application("shop", "shop", Duration.ofSeconds(3)), "a", threads, List.of(job));
        worker.start();
    }

    @AfterEach
    void stop() throws InterruptedException {
        mayReturn.complete(null);
        mayReport.complete(null);
        worker.stopLeasing();
        worker.close();
        client.close();
        node.stop(0);
        threads.shutdownNow();
    }

    @Test
    void aLeaseIsKeptUntilTheEarlierMethodIsReportedAndIsThenRequeued() {
        overrunWithWaitingLease();
        mayReturn.complete(null);
        WAIT.until(() -> !reports.isEmpty());
        awaitHeartbeat();
        assertThat(count("requeue")).isZero();
        mayReport.complete(null);
        WAIT.until(() -> count("requeue") > 0);
        assertThat(runs).hasSize(1);
    }

    @Test
    void aLeaseStartsWhileTheReportOfAnEarlierOneIsUnderWay() {
        overrun();
        mayReturn.complete(null);
        WAIT.until(() -> !reports.isEmpty());
        leases.add(lease(2, true));
        WAIT.until(() -> runs.size() == 2);
    }

    @Test
    void aLeaseThatIsNotExclusiveStartsBesideTheMethod() {
        overrun();
        leases.add(lease(2, false));
        WAIT.until(() -> runs.size() == 2);
    }

    @Test
    void aLeaseIsRefusedIfTheMethodHangs() {
        overrunWithWaitingLease();
        Execution first =
                new Execution(Json.read(lease(3, true), Lease.class)).claim().orElseThrow();
        assertThat(first.refusal(LeaseClock.now() + Execution.STOP_TIMEOUT)).isPresent();
        first.markStopped(LeaseClock.now() - Execution.STOP_TIMEOUT);
        WAIT.until(() -> !reports.isEmpty());
        assertThat(reports.get(0)).contains("\"retry\"", "\"refused\":true", "frg_1", "restart the process");
        assertThat(runs).hasSize(1);
    }

    @ParameterizedTest
    @ValueSource(strings = {LOST, "{\"stop\": true}", "shutdown"})
    void aWaitingLeaseGoesBackWithoutAReport(String event) throws InterruptedException {
        overrunWithWaitingLease();
        if (event.equals("shutdown")) {
            worker.stopLeasing();
        } else {
            states.put("lse_2", event);
        }
        WAIT.until(() -> count("requeue") > 0);
        assertThat(reports).isEmpty();
        assertThat(runs).hasSize(1);
    }

    /** Returns when the first lease is lost, and its method still runs. */
    private void overrun() {
        leases.add(lease(1, true));
        WAIT.until(() -> !runs.isEmpty());
        states.put("lse_1", LOST);
        WAIT.until(runs.get(0)::isCancelled);
    }

    private void overrunWithWaitingLease() {
        overrun();
        leases.add(lease(2, true));
        // One heartbeat can also precede a start.
        awaitHeartbeat();
        awaitHeartbeat();
    }

    private void awaitHeartbeat() {
        long before = count("heartbeat");
        WAIT.until(() -> count("heartbeat") > before);
    }

    private long count(String action) {
        return paths.stream().filter(("/v1/leases/lse_2/" + action)::equals).count();
    }

    /** Ignores interrupts, as {@code join} does. */
    private void work() {
        runs.add(Run.current().orElseThrow());
        mayReturn.join();
    }

    private String lease(int number, boolean isExclusive) {
        return """
                {"lease": "lse_%d", "firing": "frg_%d", "schedule": "%s", "started_at": "2026-01-01T00:00:00Z",
                 "deadline": "9999-12-31T23:59:59Z", "may_outlive_lease": true, "exclusive": %b}""".formatted(number, number, schedule, isExclusive);
    }

    private void serve(HttpExchange exchange) throws IOException {
        try (exchange) {
            String path = exchange.getRequestURI().getPath();
            paths.add(path);
            String body = respond(path, new String(exchange.getRequestBody().readAllBytes(), UTF_8));
            exchange.getResponseHeaders().add("Content-Type", "application/json");
            exchange.sendResponseHeaders(body.equals(LOST) ? 409 : 200, body.length());
            exchange.getResponseBody().write(body.getBytes(UTF_8));
        }
    }

    private String respond(String path, String body) {
        if (path.endsWith("/lease")) {
            return "[" + Objects.toString(leases.poll(), "") + "]";
        }
        if (path.endsWith("/settle")) {
            reports.add(body);
            mayReport.join();
            return "{\"state\": \"ended\"}";
        }
        return states.getOrDefault(path.split("/", -1)[3], "{\"leases\": []}");
    }
}
