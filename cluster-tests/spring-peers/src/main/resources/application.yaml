# A replica has one profile for its system, and one for its method: cron or fixedDelay.
spring.application.name: peers
---
spring.config.activate.on-profile: shedlock
spring.autoconfigure.exclude: org.springframework.boot.autoconfigure.quartz.QuartzAutoConfiguration
campanile.enabled: false
---
spring.config.activate.on-profile: quartz
spring.quartz:
  job-store-type: jdbc
  properties:
    org.quartz.scheduler.instanceId: AUTO
    org.quartz.jobStore.isClustered: true
    org.quartz.jobStore.driverDelegateClass: org.quartz.impl.jdbcjobstore.PostgreSQLDelegate
campanile.enabled: false
---
spring.config.activate.on-profile: campanile
spring.autoconfigure.exclude:
  - org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration
  - org.springframework.boot.autoconfigure.quartz.QuartzAutoConfiguration
