package campanile.spring;

import campanile.spring.Definition.SharedLock;
import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.config.ConfigurableBeanFactory;
import org.springframework.beans.factory.config.EmbeddedValueResolver;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;
import org.springframework.scheduling.config.Task;
import org.springframework.scheduling.support.ScheduledMethodRunnable;

/** Turns methods into jobs, with their names, times and policies. */
final class Translator {
    /** A method of one bean, with Spring's task for each of its {@code @Scheduled} annotations. */
    record ClusterMethod(ScheduledMethodRunnable runnable, List<Task> tasks) {
        BeanMethod declaration() {
            return BeanMethod.of(runnable);
        }
    }

    private static final Log log = LogFactory.getLog(Translator.class);

    private final ConfigurableBeanFactory beans;
    private final CampanileProperties properties;
    private final Application application;
    private final List<ClusterMethod> methods;

    Translator(
            ConfigurableBeanFactory beans,
            CampanileProperties properties,
            Application application,
            List<ClusterMethod> methods) {
        this.beans = beans;
        this.properties = properties;
        this.application = application;
        this.methods = methods.stream()
                .sorted(Comparator.comparing(it -> it.declaration().toString()))
                .toList();
    }

    /** Returns the jobs, and passes one line to {@code problems} for each method that cannot become one. */
    List<Job> jobs(Consumer<String> problems) {
        var jobs = new ArrayList<Job>();
        var owners = new HashMap<String, BeanMethod>();
        for (ClusterMethod method : methods) {
            try {
                String name = nameOf(method.declaration());
                BeanMethod other = owners.putIfAbsent(name, method.declaration());
                if (other != null) {
                    throw new IllegalArgumentException(
                            other + " also has the name " + name + "; set another one with @OncePerCluster");
                }
                jobs.add(job(name, method));
            } catch (IllegalArgumentException e) {
                problems.accept(method.declaration() + ": " + e.getMessage());
            }
        }
        // Not an error, because a profile can turn a method off.
        properties.schedules().keySet().stream()
                .filter(key -> owners.keySet().stream().noneMatch(name -> isKeyFor(key, name)))
                .forEach(key ->
                        log.warn("campanile.schedules has " + key + ", but the schedules are " + owners.keySet()));
        return jobs;
    }

    private Job job(String name, ClusterMethod method) {
        BeanMethod declaration = method.declaration();
        List<Timing> timings = method.tasks().stream().map(Timing::of).toList();
        var definition = new Definition(
                application,
                name,
                timings,
                policiesOf(declaration, name),
                sharedLockOf(declaration).orElse(null));
        Duration initialDelay =
                Collections.min(timings.stream().map(Timing::initialDelay).toList());
        Runnable task = method.tasks().get(0).getRunnable();
        Supplier<Result> call = declaration.lockName().isPresent()
                ? ShedLock.around(task, method.runnable(), properties.keepShedlock(), beans)
                : Job.plainCall(task);
        String selector = application.namespace() + "/" + name;
        return new Job(selector, declaration.toString(), definition.toJson(), schedulerOf(method), initialDelay, call);
    }

    private String schedulerOf(ClusterMethod method) {
        List<String> qualifiers = method.tasks().stream()
                .map(task -> SpringInternals.methodOf(task).orElseThrow().getQualifier())
                .map(qualifier -> resolve(Objects.toString(qualifier, "")))
                .distinct()
                .toList();
        if (qualifiers.size() > 1) {
            throw new IllegalArgumentException(
                    "its @Scheduled annotations name different schedulers; name the same one");
        }
        return qualifiers.get(0);
    }

    /** Prefers the name of the lock, which stays the same if the method is renamed or moved. */
    private String nameOf(BeanMethod method) {
        Optional<String> given =
                method.oncePerCluster().map(it -> resolve(it.name())).filter(it -> !it.isEmpty());
        Optional<String> ownLock = sharedLockOf(method).isPresent() ? Optional.empty() : lockOf(method);
        return given.orElseGet(() -> ownLock.orElse(method.toString()).replaceAll("[^\\w.-]", "-"));
    }

    private Optional<String> lockOf(BeanMethod method) {
        return method.lockName().map(this::resolve).filter(name -> !name.isEmpty());
    }

    private Optional<SharedLock> sharedLockOf(BeanMethod method) {
        Optional<String> lock = lockOf(method);
        long users = methods.stream()
                .filter(other -> lockOf(other.declaration()).equals(lock))
                .count();
        return users > 1 ? lock.map(name -> new SharedLock(name, (int) users)) : Optional.empty();
    }

    private JsonObject policiesOf(BeanMethod method, String name) {
        JsonObject policies = method.oncePerCluster().map(this::policiesIn).orElseGet(JsonObject::new);
        for (Map.Entry<String, Policies> entry : properties.schedules().entrySet()) {
            if (isKeyFor(entry.getKey(), name)) {
                policies = Json.merge(policies, Json.object(entry.getValue()));
            }
        }
        return policies;
    }

    /** Binds the policies of an annotation by the same rules as those in the application's properties. */
    private JsonObject policiesIn(OncePerCluster annotation) {
        var source = new MapConfigurationPropertySource();
        for (String policy : annotation.policies()) {
            String[] parts = resolve(policy).split("=", 2);
            if (parts.length < 2) {
                throw new IllegalArgumentException(
                        "write the policy \"" + policy + "\" as key=value, such as overlap=skip");
            }
            source.put("policies." + parts[0].strip(), parts[1].strip());
        }
        if (annotation.formerly().length > 0) {
            source.put(
                    "policies.formerly",
                    Arrays.stream(annotation.formerly()).map(this::resolve).toList());
        }
        try {
            var strict = new NoUnboundElementsBindHandler(BindHandler.DEFAULT);
            return new Binder(source)
                    .bind("policies", Bindable.of(Policies.class), strict)
                    .map(Json::object)
                    .orElseGet(JsonObject::new);
        } catch (BindException e) {
            String reason = e.getName() + ": " + e.getCause().getMessage();
            throw new IllegalArgumentException(reason + "; the class Policies has the names and the values", e);
        }
    }

    private String resolve(String text) {
        return Objects.toString(new EmbeddedValueResolver(beans).resolveStringValue(text), "");
    }

    /** Compares as Spring compares the names of properties, because an environment variable has no case or dots. */
    private static boolean isKeyFor(String key, String name) {
        return relaxed(key).equals(relaxed(name));
    }

    private static String relaxed(String name) {
        return name.toLowerCase(Locale.ROOT).replaceAll("[^a-z0-9]", "");
    }
}
