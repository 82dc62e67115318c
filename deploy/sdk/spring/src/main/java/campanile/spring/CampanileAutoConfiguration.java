package campanile.spring;

import campanile.spring.Replica.State;
import campanile.spring.Replica.Status;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;

/** Hands the marked methods to the cluster, unless {@code campanile.enabled} is false. */
@AutoConfiguration(after = TaskSchedulingAutoConfiguration.class)
// Without havingValue, only "false" turns it off. A misspelt value must not make the methods run in every replica.
@ConditionalOnProperty(name = "campanile.enabled", matchIfMissing = true)
@EnableConfigurationProperties(CampanileProperties.class)
public final class CampanileAutoConfiguration {
    CampanileAutoConfiguration() {}

    @Bean
    @Lazy(false)
    @ConditionalOnMissingBean(JobSource.class)
    ScheduledMethods campanileMethods(ConfigurableApplicationContext context, CampanileProperties properties) {
        if (!properties.enabled()) {
            throw new IllegalArgumentException("to turn Campanile off, write campanile.enabled=false");
        }
        return new ScheduledMethods(context.getBeanFactory(), properties);
    }

    @Bean(ClusterScheduling.BEAN_NAME)
    ClusterScheduling campanileScheduling(
            ConfigurableApplicationContext context, CampanileProperties properties, JobSource source) {
        return new ClusterScheduling(context, properties, source);
    }

    /**
     * What the health indicator shows. It is never {@code DOWN}, because a probe of {@code /actuator/health} would then
     * take all replicas out of service whenever the cluster is unreachable.
     */
    private record HealthView(String status, Map<String, Object> details) {
        static HealthView of(ClusterScheduling scheduling) {
            Status status = scheduling.status().orElse(new Status(State.READY, 0, null));
            var details = new LinkedHashMap<String, Object>();
            details.put("state", status.state().name().toLowerCase(Locale.ROOT));
            details.put("running", status.running());
            if (status.error() != null) {
                details.put("error", status.error());
            }
            return new HealthView(status.state() == State.READY ? "UP" : "UNKNOWN", details);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
    @ConditionalOnProperty(name = "management.health.campanile.enabled", matchIfMissing = true)
    static class Boot3Health {
        @Bean
        org.springframework.boot.actuate.health.HealthIndicator campanileHealthIndicator(ClusterScheduling scheduling) {
            return () -> {
                HealthView view = HealthView.of(scheduling);
                return org.springframework.boot.actuate.health.Health.status(view.status())
                        .withDetails(view.details())
                        .build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(org.springframework.boot.health.contributor.HealthIndicator.class)
    @ConditionalOnProperty(name = "management.health.campanile.enabled", matchIfMissing = true)
    static class Boot4Health {
        @Bean
        org.springframework.boot.health.contributor.HealthIndicator campanileHealthIndicator(
                ClusterScheduling scheduling) {
            return () -> {
                HealthView view = HealthView.of(scheduling);
                return org.springframework.boot.health.contributor.Health.status(view.status())
                        .withDetails(view.details())
                        .build();
            };
        }
    }
}
