package campanile.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.context.PropertyPlaceholderAutoConfiguration;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.logging.LoggingInitializationContext;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Scope;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

/** Which methods the starter takes and what they become, in applications whose cluster is down. */
@ExtendWith(OutputCaptureExtension.class)
class ScheduledMethodsTest {
    @Configuration(proxyBeanMethods = false)
    @EnableScheduling
    static class Scheduling {}

    private final ApplicationContextRunner runner = new ApplicationContextRunner()
            .withUserConfiguration(Scheduling.class)
            .withConfiguration(AutoConfigurations.of(
                    PropertyPlaceholderAutoConfiguration.class,
                    TaskSchedulingAutoConfiguration.class,
                    CampanileAutoConfiguration.class))
            .withPropertyValues("spring.application.name=shop", "campanile.endpoint=127.0.0.1:" + DevNode.freePort());

    /** Without Boot's configuration, Log4j prints only errors. */
    @BeforeAll
    static void configureLogging() {
        LoggingSystem logging = LoggingSystem.get(ScheduledMethodsTest.class.getClassLoader());
        logging.initialize(new LoggingInitializationContext(new StandardEnvironment()), null, null);
    }

    static class Mixed {
        final AtomicInteger marked = new AtomicInteger();
        final AtomicInteger local = new AtomicInteger();

        @Scheduled(fixedRate = 1_000)
        @OncePerCluster
        void once() {
            marked.incrementAndGet();
        }

        @Scheduled(fixedDelay = 1_000)
        @SchedulerLock(name = "the lock")
        void locked() {
            marked.incrementAndGet();
        }

        @Scheduled(fixedDelay = 10)
        void everywhere() {
            local.incrementAndGet();
        }
    }

    @Test
    void onlyUnmarkedMethodsRunWhileTheClusterIsDownAndTheLogSaysWhichIsWhich(CapturedOutput log) {
        runner.withUserConfiguration(Mixed.class).run(context -> {
            Mixed bean = context.getBean(Mixed.class);
            await().atMost(DevNode.LIMIT).until(() -> bean.local.get() > 5);
            assertThat(bean.marked).hasValue(0);
        });
        assertThat(log)
                .contains("Mixed.once runs once in the cluster, as default/Mixed.once")
                .contains("Mixed.locked runs once in the cluster, as default/the-lock")
                .contains("Mixed.everywhere runs in every replica");
    }

    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            value = {"campanile.enabled=false", "campanile.local=Mixed.once,Mixed.locked"})
    void springKeepsTheMethodsOnRequestAndNeedsNoEndpoint(String property) {
        runner.withUserConfiguration(Mixed.class)
                .withPropertyValues(property, "campanile.endpoint=")
                .run(context -> {
                    Mixed bean = context.getBean(Mixed.class);
                    await().atMost(DevNode.LIMIT)
                            .untilAsserted(() -> assertThat(bean.marked).hasValueGreaterThan(1));
                });
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            campanile.endpoint=                      | or set campanile.enabled=false
            campanile.endpoint=ftp://node            | write an address such as
            campanile.endpoint=http://ada:pw@node    | set campanile.token-file instead
            campanile.enabled=off                    | write campanile.enabled=false
            campanile.token-file=absent              | cannot use campanile.token-file
            campanile.ca-file=pom.xml                | cannot use campanile.ca-file
            campanile.cert-file=pom.xml              | needs both
            campanile.namespace=a/b                  | campanile.namespace must have
            campanile.lease=10ms                     | between 1s and 1h
            campanile.schedules.the-lock.overlab=skip| left unbound
            spring.application.name=My Shop          | campanile.application
            """)
    void aWrongPropertyFailsTheStart(String property, String remedy) {
        runner.withUserConfiguration(Mixed.class)
                .withPropertyValues(property)
                .run(context -> assertThat(context).getFailure().hasStackTraceContaining(remedy));
    }

    static class Inexpressible {
        @Scheduled(fixedRate = 1_500)
        @OncePerCluster
        void fraction() {}

        @Scheduled(fixedDelay = 100)
        @OncePerCluster
        void tooOften() {}

        @Scheduled(initialDelay = 100)
        @OncePerCluster
        void oneTime() {}

        @Scheduled(cron = "@daily")
        @Scheduled(fixedDelay = 1_000)
        @OncePerCluster
        void delayAndCron() {}

        @Async
        @Scheduled(cron = "@daily")
        @SchedulerLock(name = "async")
        void async() {}

        @Scheduled(cron = "@daily")
        @OncePerCluster
        CompletableFuture<Void> future() {
            return new CompletableFuture<>();
        }

        @OncePerCluster
        void unscheduled() {}

        @Scheduled(cron = "@daily")
        @OncePerCluster(policies = "overlab=skip")
        void misspelt() {}

        @Scheduled(cron = "@daily")
        @OncePerCluster(name = "Inexpressible.misspelt")
        void twin() {}
    }

    @Scope("prototype")
    static class Prototype {
        @Scheduled(cron = "@daily")
        @OncePerCluster
        void run() {}
    }

    @Test
    void oneErrorNamesEachMethodThatCannotBeExpressedAndTheReason() {
        runner.withUserConfiguration(Inexpressible.class, Prototype.class)
                .run(context -> assertThat(context)
                        .getFailure()
                        .hasMessageContainingAll(
                                "Inexpressible.fraction: its fixedRate is 1500 ms",
                                "Inexpressible.tooOften: its fixedDelay is 100 ms",
                                "Inexpressible.oneTime: it runs once",
                                "Inexpressible.delayAndCron: it has a fixedDelay beside",
                                "Inexpressible.async: with @Async",
                                "Inexpressible.future: it returns before",
                                "Inexpressible.unscheduled: it has no @Scheduled",
                                "overlab",
                                "Inexpressible.twin: Inexpressible.misspelt also has the name",
                                "Prototype.run: Spring would schedule it again"));
    }

    @EnableAsync
    static class BehindAnInterface {
        static class Export implements Runnable {
            @Override
            @Async
            @Scheduled(cron = "@daily")
            @OncePerCluster
            public void run() {}
        }

        @Bean
        Runnable export() {
            return new Export();
        }
    }

    @Test
    void anAsyncMethodIsAlsoFoundBehindAProxyOfItsInterface() {
        runner.withUserConfiguration(BehindAnInterface.class)
                .run(context -> assertThat(context).getFailure().hasMessageContaining("Export.run: with @Async"));
    }

    static class Reports {
        @Scheduled(cron = "${report.cron}", zone = "GMT+8")
        @Scheduled(fixedRate = 2, initialDelay = 1, timeUnit = TimeUnit.HOURS)
        @Scheduled(cron = "-")
        @OncePerCluster(name = "report")
        void report() {}
    }

    @Test
    void allAnnotationsOfAMethodBecomeOneScheduleWithTheDefaultsOfACommand() {
        List<Job> jobs =
                jobs(runner.withUserConfiguration(Reports.class).withPropertyValues("report.cron=0 0 6 * * *"));
        assertThat(jobs).singleElement().extracting(Job::definition).isEqualTo(json("""
                {"namespace": "default", "name": "report", "labels": {"application": "shop"},
                 "target": {"queue": {"name": "shop"}},
                 "specs": [{"cron": "0 0 6 * * *", "time_zone": "Etc/GMT-8",
                            "day_match": "all", "dst_gap": "skip", "dst_overlap": "both"},
                           {"every": "7200000ms"}],
                 "preset": "cron", "overlap": "queue_all", "queue_limit": 2,
                 "catch_up": {"mode": "latest", "in_queue": true}}"""));
    }

    static class Tuned {
        @Scheduled(fixedRate = 60_000, initialDelayString = "#{7 * 1000}")
        @OncePerCluster(
                formerly = "old",
                policies = {"overlap=skip", "retry.max-attempts=3", "retry.initial=${wait}"})
        void run() {}
    }

    @Test
    void propertiesOverrideThePoliciesOfTheAnnotationAndTheInitialDelayIsNotStored() {
        Job job = jobs(runner.withUserConfiguration(Tuned.class)
                        .withPropertyValues(
                                "wait=2s",
                                "campanile.schedules.tuned-run.retry.max-attempts=5",
                                "campanile.schedules.tuned-run.priority=9",
                                "campanile.schedules.tuned-run.notify.email=ops@example.com"))
                .get(0);
        assertThat(job.initialDelay()).isEqualTo(Duration.ofSeconds(7));
        assertThat(job.definition()).isEqualTo(json("""
                {"namespace": "default", "name": "Tuned.run", "labels": {"application": "shop"}, "formerly": ["old"],
                 "target": {"queue": {"name": "shop", "priority": 9}}, "specs": [{"every": "60000ms"}],
                 "preset": "cron", "overlap": "skip", "retry": {"max_attempts": 5, "initial": "2s"},
                 "notify": {"email": ["ops@example.com"]}}"""));
    }

    static class SharedLock {
        @Scheduled(cron = "@daily")
        @SchedulerLock(name = "stock")
        void count() {}

        @Scheduled(cron = "@hourly")
        @SchedulerLock(name = "stock")
        void order() {}
    }

    @Test
    void methodsThatShareALockStillExcludeEachOther() {
        List<Job> jobs = jobs(runner.withUserConfiguration(SharedLock.class));
        assertThat(jobs)
                .extracting(Job::selector)
                .containsExactly("default/SharedLock.count", "default/SharedLock.order");
        assertThat(jobs)
                .extracting(job -> job.definition().get("concurrency_key").getAsString())
                .containsOnly("default/shop/stock");
    }

    abstract static class Cleanup {
        @Scheduled(cron = "@daily")
        @OncePerCluster
        void clean() {}
    }

    static class Carts extends Cleanup {}

    @Lazy
    static class Sessions extends Cleanup {}

    @Test
    void anInheritedMethodGetsAScheduleForEachBeanEvenALazyOne() {
        assertThat(jobs(runner.withUserConfiguration(Carts.class, Sessions.class)))
                .extracting(Job::selector)
                .containsExactly("default/Carts.clean", "default/Sessions.clean");
    }

    private static List<Job> jobs(ApplicationContextRunner application) {
        var jobs = new ArrayList<Job>();
        application.run(
                context -> jobs.addAll(context.getBean(ClusterScheduling.class).jobs()));
        return jobs;
    }

    private static JsonElement json(String text) {
        return Json.read(text, JsonObject.class);
    }
}
