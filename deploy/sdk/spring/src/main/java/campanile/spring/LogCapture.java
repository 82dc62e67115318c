package campanile.spring;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.ThrowableProxy;
import ch.qos.logback.core.UnsynchronizedAppenderBase;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.Property;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.util.ClassUtils;

/** Copies what the thread of a run logs into the run's output, with Logback or Log4j 2. */
final class LogCapture {
    private static final String APPENDER = "campanile";
    private static final boolean HAS_LOGBACK = isPresent("ch.qos.logback.classic.LoggerContext");
    private static final boolean HAS_LOG4J = isPresent("org.apache.logging.log4j.core.LoggerContext");

    private LogCapture() {}

    /** Adds an appender to the root logger. Each run calls this, because a reload of the configuration removes it. */
    static synchronized void install() {
        if (HAS_LOGBACK) {
            Logback.install();
        }
        if (HAS_LOG4J) {
            Log4j.install();
        }
    }

    private static void write(Run run, Object level, String logger, String message, Throwable error) {
        Instant now = Instant.now().truncatedTo(ChronoUnit.MILLIS);
        run.output()
                .write(now + " " + level + " " + logger.substring(logger.lastIndexOf('.') + 1) + ": " + message + "\n");
        if (error != null) {
            run.output().writeStackTrace(error);
        }
    }

    private static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, LogCapture.class.getClassLoader());
    }

    private static final class Logback extends UnsynchronizedAppenderBase<ILoggingEvent> {
        static void install() {
            if (!(LoggerFactory.getILoggerFactory() instanceof LoggerContext context)) {
                return;
            }
            var root = context.getLogger(Logger.ROOT_LOGGER_NAME);
            if (root.getAppender(APPENDER) == null) {
                var appender = new Logback();
                appender.setName(APPENDER);
                appender.setContext(context);
                appender.start();
                root.addAppender(appender);
            }
        }

        @Override
        protected void append(ILoggingEvent event) {
            Throwable error = event.getThrowableProxy() instanceof ThrowableProxy proxy ? proxy.getThrowable() : null;
            Run.current()
                    .ifPresent(run ->
                            write(run, event.getLevel(), event.getLoggerName(), event.getFormattedMessage(), error));
        }
    }

    private static final class Log4j extends AbstractAppender {
        Log4j() {
            super(APPENDER, null, null, true, Property.EMPTY_ARRAY);
        }

        static void install() {
            if (!(LogManager.getContext(false) instanceof org.apache.logging.log4j.core.LoggerContext context)) {
                return;
            }
            var root = context.getConfiguration().getRootLogger();
            if (!root.getAppenders().containsKey(APPENDER)) {
                var appender = new Log4j();
                appender.start();
                root.addAppender(appender, null, null);
            }
        }

        @Override
        public void append(LogEvent event) {
            Run.current()
                    .ifPresent(run -> write(
                            run,
                            event.getLevel(),
                            event.getLoggerName(),
                            event.getMessage().getFormattedMessage(),
                            event.getThrown()));
        }
    }
}
