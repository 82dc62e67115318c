package campanile.spring;

import campanile.spring.Translator.ClusterMethod;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor;
import org.springframework.scheduling.config.ScheduledTaskRegistrar;
import org.springframework.scheduling.config.Task;
import org.springframework.scheduling.support.ScheduledMethodRunnable;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Decides which {@code @Scheduled} methods the cluster runs, and takes them from Spring. All others stay local. */
final class ScheduledMethods implements JobSource, SmartInitializingSingleton {
    private static final Log log = LogFactory.getLog(ScheduledMethods.class);

    private final ConfigurableListableBeanFactory beans;
    private final CampanileProperties properties;
    /** The descriptions of the tasks that must not stay with Spring. */
    private final Set<String> markedTasks = new HashSet<>();
    /** One error names all problems, so that the user need not fix them one start at a time. */
    private final Set<String> problems = new TreeSet<>();

    ScheduledMethods(ConfigurableListableBeanFactory beans, CampanileProperties properties) {
        this.beans = beans;
        this.properties = properties;
    }

    /** Checks the marked methods of all beans, also of those that do not exist yet and so have no tasks. */
    @Override
    public void afterSingletonsInstantiated() {
        for (String bean : beans.getBeanDefinitionNames()) {
            Class<?> type = beans.getBeanDefinition(bean).isAbstract() ? null : beans.getType(bean, false);
            if (type == null || !AnnotationUtils.isCandidateClass(type, Scheduled.class)) {
                continue;
            }
            Class<?> own = ClassUtils.getUserClass(type);
            for (Method method : ReflectionUtils.getUniqueDeclaredMethods(own, ReflectionUtils.USER_DECLARED_METHODS)) {
                check(bean, new BeanMethod(own, method));
            }
        }
    }

    @Override
    public List<Job> takeOver(ScheduledTaskRegistrar registrar, Supplier<Application> application) {
        List<Task> tasks = allTasks(registrar);
        List<ClusterMethod> methods = clusterMethods(tasks);
        List<Job> jobs = List.of();
        if (!methods.isEmpty()) {
            jobs = new Translator(beans, properties, application.get(), methods).jobs(problems::add);
        }
        if (!problems.isEmpty()) {
            String intro =
                    "Campanile cannot run these methods; change them, or leave them to Spring with campanile.local:";
            throw new IllegalStateException(intro + "\n  " + String.join("\n  ", problems));
        }
        registrar.setCronTasksList(localTasks(registrar.getCronTaskList()));
        registrar.setFixedRateTasksList(localTasks(registrar.getFixedRateTaskList()));
        registrar.setFixedDelayTasksList(localTasks(registrar.getFixedDelayTaskList()));
        localTasks(tasks).stream()
                .map(ScheduledMethods::describeLocal)
                .distinct()
                .sorted()
                .forEach(log::info);
        return jobs;
    }

    private void check(String bean, BeanMethod method) {
        if (!isForCluster(method)) {
            return;
        }
        Optional<String> obstacle = method.obstacle();
        if (obstacle.isPresent()) {
            problems.add(method + ": " + obstacle.get());
        } else if (beans.isSingleton(bean)) {
            markedTasks.add(method.taskDescription());
            // Spring would schedule the method of a lazy bean later, in every replica.
            beans.getBean(bean);
        } else {
            problems.add(method + ": Spring would schedule it again for each new instance; make its bean a singleton");
        }
    }

    /** The registrar does not list its one-time tasks, so those of annotations come from their holder. */
    private List<Task> allTasks(ScheduledTaskRegistrar registrar) {
        var tasks = new LinkedHashSet<Task>(registrar.getTriggerTaskList());
        tasks.addAll(registrar.getCronTaskList());
        tasks.addAll(registrar.getFixedRateTaskList());
        tasks.addAll(registrar.getFixedDelayTaskList());
        for (var holder : beans.getBeansOfType(ScheduledAnnotationBeanPostProcessor.class, false, false)
                .values()) {
            holder.getScheduledTasks().forEach(scheduled -> tasks.add(scheduled.getTask()));
        }
        return List.copyOf(tasks);
    }

    /** Groups the tasks of each method, which has one for each of its annotations. */
    private List<ClusterMethod> clusterMethods(List<Task> tasks) {
        var methods = new LinkedHashMap<List<Object>, ClusterMethod>();
        for (Task task : tasks) {
            Optional<ScheduledMethodRunnable> found = SpringInternals.methodOf(task);
            if (found.isEmpty() && markedTasks.contains(task.toString())) {
                problems.add(task + ": this version of Spring hides its method; update the starter");
            }
            found.filter(runnable -> isForCluster(BeanMethod.of(runnable))).ifPresent(runnable -> {
                BeanMethod method = BeanMethod.of(runnable);
                // The first check has not seen the annotations behind a proxy of an interface.
                method.obstacle().ifPresent(obstacle -> problems.add(method + ": " + obstacle));
                List<Object> key = List.of(System.identityHashCode(runnable.getTarget()), method);
                methods.computeIfAbsent(key, absent -> new ClusterMethod(runnable, new ArrayList<>()))
                        .tasks()
                        .add(task);
            });
        }
        return List.copyOf(methods.values());
    }

    private <T extends Task> List<T> localTasks(List<T> tasks) {
        var local = new ArrayList<>(tasks);
        local.removeIf(task -> SpringInternals.methodOf(task)
                .map(BeanMethod::of)
                .filter(this::isForCluster)
                .isPresent());
        return local;
    }

    private boolean isForCluster(BeanMethod method) {
        return method.isMarked() && !properties.local().contains(method.toString());
    }

    private static String describeLocal(Task task) {
        Optional<BeanMethod> method = SpringInternals.methodOf(task).map(BeanMethod::of);
        boolean isLocked = method.flatMap(BeanMethod::lockName).isPresent();
        return method.map(BeanMethod::toString).orElse(task.toString())
                + (isLocked ? " stays with Spring and ShedLock" : " runs in every replica");
    }
}
