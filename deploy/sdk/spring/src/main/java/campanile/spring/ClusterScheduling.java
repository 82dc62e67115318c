package campanile.spring;

import campanile.spring.Replica.State;
import campanile.spring.Replica.Status;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Executor;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.core.Ordered;
import org.springframework.scheduling.SchedulingAwareRunnable;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.scheduling.config.ScheduledTaskRegistrar;

/**
 * Keeps a {@link Replica} running for as long as Spring would schedule the methods.
 *
 * <p>A shutdown follows Spring's own steps, so a method gets as much time as it does without the starter. Leasing ends
 * when the context begins to close, the stop phase waits for running methods, and what is still running after the
 * scheduler has been destroyed is interrupted.
 */
final class ClusterScheduling implements SchedulingConfigurer, SmartLifecycle, DisposableBean {
    static final String BEAN_NAME = "campanileScheduling";

    /** Comes before the application's scheduler, which takes no more tasks after this event. */
    private final class CloseListener implements ApplicationListener<ContextClosedEvent>, Ordered {
        @Override
        public void onApplicationEvent(ContextClosedEvent event) {
            if (context.equals(event.getApplicationContext())) {
                withReplica(Replica::stopLeasing);
            }
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }
    }

    /** Lets Spring's router choose the scheduler, as it does for {@code @Scheduled(scheduler = …)}. */
    private record QualifiedTask(Runnable task, String qualifier) implements SchedulingAwareRunnable {
        @Override
        public void run() {
            task.run();
        }

        @Override
        public String getQualifier() {
            return qualifier;
        }
    }

    private interface Step {
        void apply(Replica replica) throws InterruptedException;
    }

    private static final Log log = LogFactory.getLog(ClusterScheduling.class);

    private final ConfigurableApplicationContext context;
    private final CampanileProperties properties;
    private final JobSource source;
    private ScheduledTaskRegistrar registrar;
    private List<Job> jobs = List.of();
    /** Null until the first start, and in an application without jobs. */
    private volatile Replica replica;

    ClusterScheduling(ConfigurableApplicationContext context, CampanileProperties properties, JobSource source) {
        this.context = context;
        this.properties = properties;
        this.source = source;
        context.addApplicationListener(new CloseListener());
    }

    /** Spring calls this when the context is refreshed, just before it schedules its tasks. */
    @Override
    public void configureTasks(ScheduledTaskRegistrar registrar) {
        this.registrar = registrar;
        this.jobs = source.takeOver(registrar, this::application);
        if (jobs.isEmpty()) {
            // It may be the web process of an application whose other processes have the jobs, so it deletes nothing.
            log.info("No scheduled method has @OncePerCluster or @SchedulerLock, so the cluster is not contacted");
            return;
        }
        if (properties.endpoint().isEmpty()) {
            List<String> methods = jobs.stream().map(Job::label).toList();
            throw new IllegalStateException("campanile.endpoint is not set, so " + methods
                    + " would run in every replica; set it, or set campanile.enabled=false for tests and laptops");
        }
        jobs.forEach(job -> log.info(job.label() + " runs once in the cluster, as " + job.selector()));
        // A scheduler can wait for its tasks when it is destroyed, and their leases must last until then.
        for (String scheduler : context.getBeanNamesForType(TaskScheduler.class, false, false)) {
            context.getBeanFactory().registerDependentBean(BEAN_NAME, scheduler);
        }
        start();
    }

    /** Does nothing before {@link #configureTasks}. Spring also calls it to restart a context that was stopped. */
    @Override
    public void start() {
        if (jobs.isEmpty()) {
            return;
        }
        withReplica(Replica::close);
        Application application = application();
        var client = new Client(properties.endpoint(), new Credentials(properties));
        replica = new Replica(client, application, jobs, this::scheduler);
        withReplica(Replica::start);
    }

    @Override
    public void stop(Runnable callback) {
        new Background("shutdown", () -> {
                    stop();
                    callback.run();
                })
                .start();
    }

    @Override
    public void stop() {
        withReplica(Replica::drainAndClose);
    }

    @Override
    public void destroy() {
        withReplica(Replica::close);
    }

    @Override
    public boolean isRunning() {
        return status().filter(status -> status.state() != State.STOPPED).isPresent();
    }

    /** The phase of Spring's scheduler, so that both wait for a running method within the same timeout. */
    @Override
    public int getPhase() {
        return new ThreadPoolTaskScheduler().getPhase();
    }

    List<Job> jobs() {
        return jobs;
    }

    /** Is empty in an application without jobs. */
    Optional<Status> status() {
        return Optional.ofNullable(replica).map(Replica::status);
    }

    private Application application() {
        String name = Objects.toString(
                properties.application(), context.getEnvironment().getProperty("spring.application.name"));
        return new Application(name, properties.namespace(), properties.lease());
    }

    private Executor scheduler(String qualifier) {
        Executor executor = task -> {
            // A later configurer can still replace the scheduler.
            TaskScheduler scheduler = registrar.getScheduler();
            var unused = scheduler.schedule(
                    new QualifiedTask(task, qualifier), scheduler.getClock().instant());
        };
        // Fails the start if no scheduler has this qualifier.
        executor.execute(() -> {});
        return executor;
    }

    private void withReplica(Step step) {
        try {
            if (replica != null) {
                step.apply(replica);
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
