package campanile.spring;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.google.gson.JsonObject;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationHandler;
import io.micrometer.observation.ObservationRegistry;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.apache.commons.logging.LogFactory;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.SimpleTransactionStatus;

/** Applications with annotations, against a real node. The conformance suite has the faults of the protocol. */
@Timeout(180)
class ApplicationIT {
    /** Only a trigger starts a method with this expression. */
    private static final String RARELY = "0 0 0 29 2 MON";

    private static final AtomicInteger applications = new AtomicInteger();
    private static DevNode node;

    /** The name of the application, its queue and its namespace. */
    private final String name = "shop-" + applications.incrementAndGet();

    private final List<ConfigurableApplicationContext> replicas = new ArrayList<>();

    @Configuration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableScheduling
    static class Boot {}

    @BeforeAll
    static void startNode(@TempDir Path folder) throws IOException {
        node = new DevNode(folder).start();
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    @AfterEach
    void stopReplicas() {
        replicas.forEach(ConfigurableApplicationContext::close);
    }

    static class Ticks {
        final List<Instant> times = new CopyOnWriteArrayList<>();

        @Scheduled(cron = "* * * * * *")
        @OncePerCluster(name = "tick")
        void tick() {
            times.add(Run.current().orElseThrow().scheduledAt());
        }
    }

    @Test
    void eachTimeRunsOnceWhileTheReplicasAreReplaced() {
        var old = start(Ticks.class);
        List<Instant> before = old.getBean(Ticks.class).times;
        await().until(() -> before.size() >= 2);
        List<Instant> after = start(Ticks.class).getBean(Ticks.class).times;
        await().until(() -> before.size() + after.size() >= 6);
        old.close();
        int count = after.size();
        await().until(() -> after.size() >= count + 2);

        List<Instant> all =
                Stream.concat(before.stream(), after.stream()).sorted().toList();
        assertThat(all)
                .isEqualTo(Stream.iterate(all.get(0), time -> time.plusSeconds(1))
                        .limit(all.size())
                        .toList());
    }

    @Test
    void anApplicationStartsBeforeItsClusterAndIsNeverDown(@TempDir Path folder) throws Exception {
        try (var late = new DevNode(folder)) {
            var replica = start(Ticks.class, "campanile.endpoint=" + late.url());
            assertThat(health(replica)).startsWith("UNKNOWN {state=starting");
            late.start();
            await().until(() -> !replica.getBean(Ticks.class).times.isEmpty());
            await().until(() -> health(replica).startsWith("UP {state=ready"));
            late.kill();
            await().until(() -> health(replica).matches("UNKNOWN .state=unreachable.*cannot connect.*"));
        }
    }

    @Test
    void aRotatedTokenIsReadFromItsFile(@TempDir Path folder) throws Exception {
        Path admin = Files.writeString(folder.resolve("admin.token"), "the-first-token-of-the-tests");
        Path own = Files.copy(admin, folder.resolve("shop.token"));
        try (var secured = new DevNode(folder).start("CAMPANILE_API__TOKEN_FILE", admin.toString())) {
            var replica = start(Ticks.class, "campanile.endpoint=" + secured.url(), "campanile.token-file=" + own);
            secured.kill();
            Files.writeString(admin, "the-second-token-of-the-tests");
            secured.start("CAMPANILE_API__TOKEN_FILE", admin.toString());
            await().until(() -> health(replica).contains("state=rejected"));

            List<Instant> times = replica.getBean(Ticks.class).times;
            times.clear();
            Files.writeString(own, "the-second-token-of-the-tests\n");
            await().until(() -> !times.isEmpty() && health(replica).startsWith("UP"));
        }
    }

    @Test
    void aPolicyThatTheClusterRejectsFailsTheStartAndNamesItsSchedule() {
        assertThatThrownBy(() -> start(Ticks.class, "campanile.schedules.tick.deadline=soon"))
                .hasMessageContaining(name + "/tick/deadline");
    }

    @Test
    void theClusterAcceptsEveryPolicy() {
        String policies = """
                formerly=tock display-name=Tick description=Ticks labels.team=a overlap=queue_all queue-limit=3
                concurrency-key=k delivery=at_least_once retry.max-attempts=3 retry.initial=2s retry.factor=3
                retry.max=1m retry.jitter=false retry.until-next=false
                catch-up.mode=all catch-up.window=1h catch-up.in-queue=true
                deadline=1h jitter=1s priority=5 paused=true pause-after-failures=4 start-at=2020-01-01T00:00:00Z
                end-at=2090-01-01T00:00:00Z max-firings=99 exclude[0].dates=2030-12-25 exclude[0].time-zone=UTC
                if-excluded=drop expect-duration=1m expect-success-within=1d notify.on=failed,slow
                notify.after-failures=2 notify.inherit=true on-success.queue.name=next on-failure.queue.name=alerts""";
        start(
                Ticks.class,
                Stream.of(policies.split("\\s+"))
                        .map(it -> "campanile.schedules.tick." + it)
                        .toArray(String[]::new));
        JsonObject stored = node.get("/v1/schedules/" + name + "/tick");
        assertThat(stored.toString())
                .contains("\"max_firings\":99", "\"after_failures\":2", "\"priority\":5", "2030-12-25", "alerts");
    }

    @EnableTransactionManagement
    static class Failing {
        final List<String> events = new CopyOnWriteArrayList<>();

        @Bean
        PlatformTransactionManager transactions() {
            return new PlatformTransactionManager() {
                @Override
                public TransactionStatus getTransaction(TransactionDefinition definition) {
                    return new SimpleTransactionStatus();
                }

                @Override
                public void commit(TransactionStatus status) {
                    events.add("commit");
                }

                @Override
                public void rollback(TransactionStatus status) {
                    events.add("rollback");
                }
            };
        }

        @Bean
        SchedulingConfigurer observations() {
            var registry = ObservationRegistry.create();
            registry.observationConfig().observationHandler(new ObservationHandler<>() {
                @Override
                public boolean supportsContext(Observation.Context context) {
                    return true;
                }

                @Override
                public void onError(Observation.Context context) {
                    events.add(context.getName());
                }
            });
            return registrar -> registrar.setObservationRegistry(registry);
        }

        @Bean
        ThreadPoolTaskScheduler taskScheduler() {
            var scheduler = new ThreadPoolTaskScheduler();
            scheduler.setErrorHandler(error -> events.add(error.getMessage()));
            return scheduler;
        }

        @Bean
        Invoices invoices() {
            return new Invoices();
        }
    }

    static class Invoices {
        @Scheduled(cron = RARELY)
        @OncePerCluster(name = "invoices")
        @Transactional
        public void send() {
            LogFactory.getLog(Invoices.class)
                    .info("sending " + Run.current().orElseThrow().payload().orElseThrow());
            throw new IllegalStateException("no stamps");
        }
    }

    @Test
    void aFailureReachesTheTransactionTheObservationTheErrorHandlerAndTheOutput() {
        List<String> events = start(Failing.class).getBean(Failing.class).events;
        JsonObject firing = awaitState(trigger("invoices"), "failed");

        assertThat(firing.getAsJsonArray("attempts"))
                .singleElement()
                .asString()
                .contains("IllegalStateException: no stamps");
        assertThat(node.text("GET", "/v1/firings/" + firing.get("id").getAsString() + "/output", ""))
                .containsSubsequence("INFO ApplicationIT$Invoices: sending {\"n\":1}", "no stamps", "Invoices.send(");
        await().untilAsserted(
                        () -> assertThat(events).containsExactly("rollback", "tasks.scheduled.execution", "no stamps"));
    }

    @EnableSchedulerLock(defaultLockAtMostFor = "24h")
    static class Locking {
        final AtomicBoolean isHeld = new AtomicBoolean(true);

        @Bean
        LockProvider locks() {
            return lock -> isHeld.getAndSet(true) ? Optional.empty() : Optional.of(() -> isHeld.set(false));
        }

        @Bean
        Locked locked() {
            return new Locked();
        }
    }

    static class Locked {
        private final AtomicInteger calls = new AtomicInteger();

        @Scheduled(cron = RARELY)
        @SchedulerLock(name = "locked")
        public void run() {
            LockAssert.assertLocked();
            calls.incrementAndGet();
        }

        public int calls() {
            return calls.get();
        }
    }

    @Test
    void aHeldLockHidesNoRunButStillGuardsDirectCalls() {
        Locked bean = start(Locking.class).getBean(Locked.class);
        awaitState(trigger("locked"), "succeeded");
        bean.run();
        assertThat(bean.calls()).isEqualTo(1);
    }

    @Test
    void duringARolloutARunNeedsTheRealLockAndSaysIfItIsHeld() {
        var replica = start(Locking.class, "campanile.keep-shedlock=true");
        AtomicBoolean isHeld = replica.getBean(Locking.class).isHeld;
        assertThat(awaitState(trigger("locked"), "cancelled").toString()).contains("the ShedLock lock locked is held");
        isHeld.set(false);
        awaitState(trigger("locked"), "succeeded");
        assertThat(replica.getBean(Locked.class).calls()).isEqualTo(1);
        assertThat(isHeld).isFalse();
    }

    static class Holding {
        final BlockingQueue<String> events = new LinkedBlockingQueue<>();
        final CountDownLatch released = new CountDownLatch(1);

        @Scheduled(cron = RARELY)
        @OncePerCluster(name = "hold")
        void hold() {
            events.add(Thread.currentThread().getName());
            try {
                released.await();
            } catch (InterruptedException e) {
                events.add(
                        "interrupted, cancelled: " + Run.current().orElseThrow().isCancelled());
                Thread.currentThread().interrupt();
            }
        }

        String next() throws InterruptedException {
            return events.poll(DevNode.LIMIT.toSeconds(), SECONDS);
        }
    }

    @Test
    void aCancellationInterruptsTheMethodButNotTheNextOneOnItsThread() throws InterruptedException {
        Holding bean = start(Holding.class).getBean(Holding.class);
        String firing = trigger("hold");
        assertThat(bean.next()).isEqualTo("scheduling-1");
        node.post("/v1/firings/" + firing + "/cancel", Map.of());
        assertThat(bean.next()).isEqualTo("interrupted, cancelled: true");
        bean.released.countDown();
        awaitState(trigger("hold"), "succeeded");
    }

    @Test
    void aMethodKeepsItsLeaseForAsLongAsItsSchedulerWaitsAtTheShutdown() throws InterruptedException {
        var replica = start(
                Holding.class,
                "spring.lifecycle.timeout-per-shutdown-phase=100ms",
                "spring.task.scheduling.shutdown.await-termination=true",
                "spring.task.scheduling.shutdown.await-termination-period=90s");
        Holding bean = replica.getBean(Holding.class);
        String firing = trigger("hold");
        assertThat(bean.next()).isNotNull();
        var closed = CompletableFuture.runAsync(replica::close);
        await().during(Duration.ofSeconds(7)).until(() -> state(firing).equals("running"));
        bean.released.countDown();
        closed.join();
        assertThat(state(firing)).isEqualTo("succeeded");
    }

    @Test
    void aMethodThatOutlastsTheShutdownIsNoSuccessAlthoughItReturns() throws InterruptedException {
        var replica = start(Holding.class, "spring.lifecycle.timeout-per-shutdown-phase=100ms");
        String firing = trigger("hold");
        assertThat(replica.getBean(Holding.class).next()).isNotNull();
        replica.close();
        awaitState(firing, "failed");
    }

    @Test
    void aStoppedContextTakesNoRunUntilItStartsAgain() {
        var replica = start(Holding.class);
        replica.getBean(Holding.class).released.countDown();
        replica.stop();
        String firing = trigger("hold");
        await().during(Duration.ofSeconds(2)).until(() -> state(firing).equals("queued"));
        replica.start();
        awaitState(firing, "succeeded");
    }

    static class Busy {
        final CountDownLatch isBusy = new CountDownLatch(1);
        final CountDownLatch released = new CountDownLatch(1);
        volatile String thread;

        @Bean
        TaskScheduler taskScheduler() {
            return new ThreadPoolTaskScheduler();
        }

        @Bean
        TaskScheduler reports() {
            var scheduler = new SimpleAsyncTaskScheduler();
            scheduler.setThreadNamePrefix("reports-");
            return scheduler;
        }

        /** Takes the only thread whenever it is free. */
        @Scheduled(fixedDelay = 1)
        void local() throws InterruptedException {
            isBusy.countDown();
            released.await();
            Thread.sleep(200);
        }

        @Scheduled(cron = RARELY)
        @OncePerCluster(name = "shared")
        void shared() {}

        @Scheduled(cron = RARELY, scheduler = "reports")
        @OncePerCluster(name = "own")
        void own() {
            thread = Thread.currentThread().getName();
        }
    }

    @Test
    void aReplicaLeasesOnlyForASchedulerWithAFreeThread() throws InterruptedException {
        Busy bean = start(Busy.class).getBean(Busy.class);
        bean.isBusy.await();
        awaitState(trigger("own"), "succeeded");
        assertThat(bean.thread).startsWith("reports-");

        String waiting = trigger("shared");
        // A request from before the local method began can still get the lease, which then goes back.
        await().during(Duration.ofSeconds(2)).until(() -> state(waiting).matches("queued|waiting"));
        bean.released.countDown();
        awaitState(waiting, "succeeded");
    }

    static class Delayed {
        final long createdAt = System.nanoTime();
        final List<Duration> starts = new CopyOnWriteArrayList<>();

        @Scheduled(fixedDelay = 1_500, initialDelay = 4_000)
        @OncePerCluster
        void poll() {
            starts.add(Duration.ofNanos(System.nanoTime() - createdAt));
        }

        @Scheduled(cron = RARELY)
        @OncePerCluster
        void other() {}
    }

    @Test
    void aFixedDelayBeginsAfterTheInitialDelayOfTheReplica() {
        List<Duration> starts = start(Delayed.class).getBean(Delayed.class).starts;
        await().until(() -> starts.size() >= 2);
        assertThat(starts.get(0)).isGreaterThan(Duration.ofSeconds(4));
        assertThat(starts.get(1).minus(starts.get(0))).isGreaterThan(Duration.ofMillis(1_400));
    }

    private ConfigurableApplicationContext start(Class<?> beans, String... properties) {
        var replica = new SpringApplicationBuilder(Boot.class, beans)
                .properties("spring.application.name=" + name, "campanile.namespace=" + name)
                .properties("campanile.endpoint=" + node.url(), "spring.main.banner-mode=off")
                .run(Stream.of(properties).map(property -> "--" + property).toArray(String[]::new));
        replicas.add(replica);
        return replica;
    }

    /** Uses reflection, because the type of the indicator differs between Boot 3 and 4. */
    private static String health(ConfigurableApplicationContext replica) throws ReflectiveOperationException {
        Object indicator = replica.getBean("campanileHealthIndicator");
        return indicator
                .getClass()
                .getInterfaces()[0]
                .getMethod("health")
                .invoke(indicator)
                .toString();
    }

    private String trigger(String schedule) {
        String path = "/v1/schedules/" + name + "/" + schedule + "/trigger";
        return node.post(path, Map.of("payload", Map.of("n", 1))).get("id").getAsString();
    }

    private static String state(String firing) {
        return node.get("/v1/firings/" + firing).get("state").getAsString();
    }

    private static JsonObject awaitState(String firing, String state) {
        await().untilAsserted(() -> assertThat(state(firing)).isEqualTo(state));
        return node.get("/v1/firings/" + firing);
    }

    private static ConditionFactory await() {
        return Awaitility.await().atMost(DevNode.LIMIT);
    }
}
