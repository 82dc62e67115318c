package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.springframework.boot.Banner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.context.LifecycleAutoConfiguration;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.scheduling.annotation.EnableScheduling;

/**
 * The driver of the conformance suite, whose README has the protocol.
 *
 * <p>{@code run} starts a Spring Boot application with the starter. Only its jobs come from the suite in place of
 * annotations. The starter has no API for timers, so the driver sets them with the starter's client.
 */
public final class Driver {
    @Configuration(proxyBeanMethods = false)
    @EnableScheduling
    @ImportAutoConfiguration({
        TaskSchedulingAutoConfiguration.class,
        LifecycleAutoConfiguration.class,
        CampanileAutoConfiguration.class
    })
    static class Boot {}

    private record Open(
            String app,
            String namespace,
            List<Declared> tasks,
            List<Declared> jobs,
            Integer concurrency,
            String ttl,
            Long drainWithin) {}

    private record Declared(
            String name,
            List<String> formerly,
            String preset,
            Integer maxAttempts,
            String cron,
            Long every,
            Long fixedDelay,
            Boolean paused) {}

    private record Timer(String key, Long delay, Long at, JsonElement payload) {}

    private record Call(long id, String op, String task, String key, Long timeout, List<Timer> timers) {}

    private record Steps(
            String log, Integer repeat, long sleep, String hold, Integer attempts, String end, String text) {}

    private final PrintStream out = new PrintStream(System.out, true, UTF_8);
    private final CountDownLatch released = new CountDownLatch(1);
    private final Client client;
    private volatile Open open;
    private volatile ClusterScheduling scheduling;

    private Driver() {
        var properties = Binder.get(new StandardEnvironment()).bindOrCreate("campanile", CampanileProperties.class);
        client = new Client(properties.endpoint(), new Credentials(properties));
        client.start();
    }

    public static void main(String[] arguments) {
        var driver = new Driver();
        System.setOut(System.err);
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        input.lines().forEach(line -> new Thread(() -> driver.respond(line)).start());
        Runtime.getRuntime().halt(0);
    }

    private void respond(String line) {
        Call call = Json.read(line, Call.class);
        try {
            print(Map.of("id", call.id(), "ok", Objects.requireNonNullElse(execute(call, line), false)));
        } catch (Exception e) {
            Throwable cause = NestedExceptionUtils.getMostSpecificCause(e);
            var error = new HashMap<>(Map.of("kind", "argument", "message", cause.toString()));
            if (cause instanceof RejectedException rejection) {
                error.putAll(Map.of("kind", "api", "code", rejection.code()));
            } else if (cause instanceof UnavailableException) {
                error.put("kind", "unavailable");
            }
            print(Map.of("id", call.id(), "error", error));
        }
        if (call.op().equals("run")) {
            Runtime.getRuntime().halt(0);
        }
    }

    private Object execute(Call call, String line) throws Exception {
        switch (call.op()) {
            case "open" -> open = Json.read(line, Open.class);
            case "apply" -> apply();
            case "run" -> run();
            case "release" -> released.countDown();
            case "health" -> {
                var status = Stream.ofNullable(scheduling).flatMap(it -> it.status().stream());
                return status.map(it -> it.state().name().toLowerCase(Locale.ROOT))
                        .findAny()
                        .orElse("stopped");
            }
            case "later" -> {
                return setTimers(call, List.of(Json.read(line, Timer.class))).get(0);
            }
            case "later_many" -> {
                return setTimers(call, call.timers());
            }
            case "cancel" -> {
                return !changeTimers(call, Map.of("cancel", List.of(call.key())))
                        .getAsJsonArray("existed")
                        .isEmpty();
            }
            case "timers" -> {
                var page = client.send(Request.of("GET", timersPath(call)), JsonObject.class, limit(call))
                        .body();
                var timers = page.getAsJsonArray("items").asList().stream();
                return timers.map(timer -> timer.getAsJsonObject().get("key")).toList();
            }
            default -> throw new IllegalArgumentException("the starter has no " + call.op());
        }
        return null;
    }

    private void apply() throws Exception {
        var application = new Application(open.app(), open.namespace(), Duration.ofSeconds(5));
        var deployment = new Deployment(client, application, jobs(application));
        deployment.reconcile();
        deployment.release();
    }

    /** Runs the application until SIGTERM. */
    private void run() throws InterruptedException {
        var terminated = new CountDownLatch(1);
        Runtime.getRuntime().addShutdownHook(new Background("sigterm", () -> {
            terminated.countDown();
            // The response to `run` ends the process.
            Thread.currentThread().join();
        }));
        var application = new SpringApplication(Boot.class);
        application.setBannerMode(Banner.Mode.OFF);
        application.setRegisterShutdownHook(false);
        application.setDefaultProperties(properties());
        application.addInitializers(context -> {
            JobSource source = (registrar, identity) -> {
                scheduling = context.getBean(ClusterScheduling.class);
                return jobs(identity.get());
            };
            context.getBeanFactory().registerSingleton("jobs", source);
        });
        ConfigurableApplicationContext running = application.run();
        terminated.await();
        running.close();
    }

    private Map<String, Object> properties() {
        var properties = new HashMap<String, Object>();
        properties.put("spring.application.name", open.app());
        properties.put("campanile.namespace", open.namespace());
        properties.put("spring.task.scheduling.pool.size", Objects.requireNonNullElse(open.concurrency(), 10));
        properties.put(
                "spring.lifecycle.timeout-per-shutdown-phase",
                Objects.requireNonNullElse(open.drainWithin(), 600_000L));
        // The starter's lease always grows as an automatic one does. A busy machine needs more than its default.
        String ttl = Objects.requireNonNullElse(open.ttl(), "60000");
        properties.put("campanile.lease", ttl.equals("auto") ? "6s" : ttl + "ms");
        return properties;
    }

    private List<Job> jobs(Application application) {
        var jobs = new ArrayList<Job>();
        for (Declared task : open.tasks()) {
            // The suite expects a task to have the defaults of a function, and selects it by its handler.
            var target = Map.of("queue", Map.of("name", open.app(), "handler", task.name()));
            var identity = Json.object(Map.of(
                    "namespace",
                    open.namespace(),
                    "name",
                    task.name(),
                    "specs",
                    List.of(),
                    "target",
                    target,
                    "labels",
                    Map.of("application", open.app())));
            jobs.add(job(task, task.name(), Json.merge(policies(task), identity)));
        }
        for (Declared job : Objects.requireNonNullElse(open.jobs(), List.<Declared>of())) {
            var definition = new Definition(application, job.name(), List.of(timing(job)), policies(job), null);
            jobs.add(job(job, open.namespace() + "/" + job.name(), definition.toJson()));
        }
        return jobs;
    }

    private Job job(Declared declared, String selector, JsonObject definition) {
        Runnable method = () -> function(declared.name(), Run.current().orElseThrow());
        return new Job(selector, declared.name(), definition, "", Duration.ZERO, Job.plainCall(method));
    }

    private static JsonObject policies(Declared declared) {
        var policies = new HashMap<String, Object>();
        policies.put("formerly", declared.formerly());
        policies.put("preset", declared.preset());
        policies.put("paused", declared.paused());
        policies.put("retry", declared.maxAttempts() == null ? null : Map.of("max_attempts", declared.maxAttempts()));
        return Json.object(policies);
    }

    private static Timing timing(Declared job) {
        if (job.cron() != null) {
            // Spring's expressions begin with the second.
            return Timing.cron("0 " + job.cron(), ZoneId.of("UTC"));
        }
        return job.every() != null
                ? Timing.fixedRate(Duration.ofMillis(job.every()), Duration.ZERO)
                : Timing.fixedDelay(Duration.ofMillis(job.fixedDelay()), Duration.ZERO);
    }

    private void function(String task, Run run) {
        String payload = run.payload().orElse("{}");
        var event = Json.object(Map.of(
                "event",
                "job",
                "task",
                task,
                "schedule",
                run.schedule(),
                "firing",
                run.id(),
                "attempt",
                run.attempt()));
        event.addProperty("timer", run.timerKey().orElse(null));
        event.add("payload", run.payload().isPresent() ? Json.read(payload, JsonElement.class) : JsonNull.INSTANCE);
        out.println(event);

        Steps steps = Json.read(payload, Steps.class);
        int repeat = Objects.requireNonNullElse(steps.repeat(), 1);
        if (steps.log() != null) {
            run.output().write((steps.log() + "\n").repeat(repeat));
        }
        pause(steps);
        if (steps.end() == null || (steps.attempts() != null && run.attempt() > steps.attempts())) {
            return;
        }
        switch (steps.end()) {
            case "return" -> run.output().write(steps.text().repeat(repeat) + "\n");
            case "error" -> throw new IllegalStateException(steps.text());
            case "panic" -> throw new StackOverflowError();
            case "not_an_error" -> throw new AssertionError();
            case "broken_error" -> throw new BrokenError();
            case "exit" -> Runtime.getRuntime().halt(9);
            default -> throw new IllegalArgumentException("a method cannot end with " + steps.end());
        }
    }

    private void pause(Steps steps) {
        try {
            Thread.sleep(steps.sleep());
            if (steps.hold() != null) {
                released.await();
            }
        } catch (InterruptedException e) {
            if (!"deaf".equals(steps.hold())) {
                throw new IllegalStateException(e);
            }
            pause(steps);
        }
    }

    private List<String> setTimers(Call call, List<Timer> timers) throws Exception {
        var keys = new ArrayList<String>();
        var changes = new ArrayList<JsonObject>();
        for (Timer timer : timers) {
            String key = Objects.requireNonNullElseGet(
                    timer.key(), () -> UUID.randomUUID().toString());
            JsonObject change = timer.at() == null
                    ? Json.object(Map.of("key", key, "delay", Duration.ofMillis(timer.delay())))
                    : Json.object(Map.of(
                            "key", key, "at", Instant.ofEpochMilli(timer.at()).toString()));
            change.add("payload", timer.payload());
            keys.add(key);
            changes.add(change);
        }
        changeTimers(call, Map.of("set", changes));
        return keys;
    }

    private JsonObject changeTimers(Call call, Object changes) throws Exception {
        Request request = Request.of("POST", timersPath(call)).withJson(changes).withIdempotencyKey();
        return client.send(request, JsonObject.class, limit(call)).body();
    }

    private String timersPath(Call call) {
        return "/v1/schedules/" + open.namespace() + "/" + call.task() + "/timers";
    }

    private static Duration limit(Call call) {
        return Duration.ofMillis(Objects.requireNonNullElse(call.timeout(), 30_000L));
    }

    private void print(Object line) {
        out.println(Json.write(line));
    }

    private static final class BrokenError extends RuntimeException {
        @Override
        public String getMessage() {
            throw new IllegalStateException("no message");
        }
    }
}
