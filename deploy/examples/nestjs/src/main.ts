/** A NestJS application. Only the two lines with `CampanileModule` are new. */

import { Injectable, Logger, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, Interval, ScheduleModule } from "@nestjs/schedule";
import { CampanileModule } from "campanile/nestjs";

@Injectable()
class Billing {
  private readonly logger = new Logger(Billing.name);

  @Cron("0 6 * * 1-5", { name: "invoices", timeZone: "Europe/Berlin", waitForCompletion: true })
  sendInvoices(): void {
    this.logger.log("sending the invoices");
  }

  @Interval(5_000)
  checkPayments(): void {
    this.logger.log("checking the payments");
  }
}

@Module({
  imports: [ScheduleModule.forRoot(), CampanileModule.forRoot({ name: "billing" })],
  providers: [Billing],
})
class AppModule {}

void NestFactory.createApplicationContext(AppModule).then((app) => app.enableShutdownHooks());
