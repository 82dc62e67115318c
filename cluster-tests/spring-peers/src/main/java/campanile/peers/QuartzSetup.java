package campanile.peers;

import org.quartz.CronScheduleBuilder;
import org.quartz.DisallowConcurrentExecution;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobDetail;
import org.quartz.JobExecutionContext;
import org.quartz.Trigger;
import org.quartz.TriggerBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;

/** Schedules the job in Quartz with recovery. Like a method in Spring, it never overlaps itself. */
@Configuration
@Profile("quartz")
class QuartzSetup {
    @Bean
    JobDetail job() {
        return JobBuilder.newJob(Work.class)
                .withIdentity("job")
                .storeDurably()
                .requestRecovery()
                .build();
    }

    @Bean
    Trigger everySecond(JobDetail job) {
        return TriggerBuilder.newTrigger()
                .withIdentity("every-second")
                .forJob(job)
                .withSchedule(CronScheduleBuilder.cronSchedule("* * * * * ?"))
                .build();
    }

    @DisallowConcurrentExecution
    public static class Work implements Job {
        @Override
        public void execute(JobExecutionContext context) {
            Application.work(context.getScheduledFireTime().toInstant());
        }
    }
}
