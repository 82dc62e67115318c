package campanile.peers;

import campanile.spring.Run;
import java.time.Instant;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Profile;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** One replica. ShedLock and Campanile run the same methods. */
@SpringBootApplication
@EnableScheduling
public class Application {
    public static void main(String[] arguments) {
        SpringApplication.run(Application.class, arguments);
    }

    /** Works for 300 ms, and prints the start and the end for run.py. */
    static void work(Instant scheduledAt) {
        System.out.println("run started " + System.currentTimeMillis() + " " + scheduledAt.getEpochSecond());
        try {
            Thread.sleep(300);
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            return;
        }
        System.out.println("run finished " + System.currentTimeMillis());
    }

    /** Returns the current time with ShedLock, whose runs have no scheduled time. */
    private static Instant scheduledAt() {
        return Run.current().map(Run::scheduledAt).orElseGet(Instant::now);
    }

    @Component
    @Profile("cron & !quartz")
    static class Cron {
        @Scheduled(cron = "* * * * * *")
        @SchedulerLock(name = "job")
        public void run() {
            work(scheduledAt());
        }
    }

    @Component
    @Profile("fixedDelay")
    static class FixedDelay {
        @Scheduled(fixedDelay = 1_000)
        @SchedulerLock(name = "job")
        public void run() {
            work(scheduledAt());
        }
    }
}
