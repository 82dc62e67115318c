package campanile.peers;

import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;
import org.springframework.jdbc.core.JdbcTemplate;

/** Sets up ShedLock as its README does. */
@Configuration
@Profile("shedlock")
@EnableSchedulerLock(defaultLockAtMostFor = "${lock-at-most-for}")
class ShedLockSetup {
    @Bean
    LockProvider lockProvider(JdbcTemplate database) {
        database.execute("""
                CREATE TABLE IF NOT EXISTS shedlock(
                    name VARCHAR(64) PRIMARY KEY, lock_until TIMESTAMP NOT NULL,
                    locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL)""");
        return new JdbcTemplateLockProvider(JdbcTemplateLockProvider.Configuration.builder()
                .withJdbcTemplate(database)
                .usingDbTime()
                .build());
    }
}
