/** Replaces the generated module. With SCHEDULER=nestjs, the project does not import `CampanileModule`. */

import { HttpModule } from "@nestjs/axios";
import { Module } from "@nestjs/common";
import { ConfigModule, ConfigService } from "@nestjs/config";
import { ScheduleModule } from "@nestjs/schedule";
import { TypeOrmModule } from "@nestjs/typeorm";
import { CampanileModule } from "campanile/nestjs";

import { AppController } from "./app.controller";
import { AppService } from "./app.service";
import { JobsService, Run } from "./jobs.service";

const campanile = CampanileModule.forRootAsync({
  inject: [ConfigService],
  useFactory: (config: ConfigService) => ({
    name: "shop",
    namespace: config.get("APP_ENV", "production"),
    // The events kill replicas within a method, and expect every scheduled time to complete.
    delivery: "at_least_once",
  }),
});

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    TypeOrmModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        type: "postgres",
        url: config.getOrThrow<string>("DATABASE_URL"),
        autoLoadEntities: true,
        synchronize: config.get("NODE_ENV") === "test",
      }),
    }),
    TypeOrmModule.forFeature([Run]),
    HttpModule.register({ proxy: false }),
    ScheduleModule.forRoot(),
    ...(process.env.SCHEDULER === "nestjs" ? [] : [campanile]),
  ],
  controllers: [AppController],
  providers: [AppService, JobsService],
})
export class AppModule {}
