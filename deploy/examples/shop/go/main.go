// A shop with a daily report for each customer, in their own time zone, and a trial reminder that a purchase cancels.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

// run serves requests and runs jobs until SIGTERM, and then finishes both.
func run() error {
	settings, err := readSettings()
	if err != nil {
		return err
	}
	shop := newShop(settings)
	server := &http.Server{
		Addr:              "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "8000"),
		Handler:           shop.routes(),
		ReadHeaderTimeout: 10 * time.Second,
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// If the server or the worker fails, the other one stops too.
	ended := make(chan error, 2)
	go func() {
		defer stop()
		ended <- shop.app.Run(ctx)
	}()
	go func() {
		defer stop()
		err := server.ListenAndServe()
		if errors.Is(err, http.ErrServerClosed) {
			err = nil
		}
		ended <- err
	}()
	<-ctx.Done()
	return errors.Join(server.Shutdown(context.Background()), <-ended, <-ended)
}

func readSettings() (s settings, err error) {
	s.namespace = cmp.Or(os.Getenv("SHOP_NAMESPACE"), "shop")
	s.reportCron = cmp.Or(os.Getenv("SHOP_REPORT_CRON"), "0 7 * * *")
	if s.release, err = strconv.Atoi(cmp.Or(os.Getenv("SHOP_RELEASE"), "1")); err != nil {
		return s, fmt.Errorf("SHOP_RELEASE must be a number: %w", err)
	}
	if s.trial, err = parseDuration(cmp.Or(os.Getenv("SHOP_TRIAL"), "14d")); err != nil {
		return s, fmt.Errorf("SHOP_TRIAL must be a duration such as 14d or 90s: %w", err)
	}
	s.outbox = os.Stdout
	if file := os.Getenv("SHOP_OUTBOX"); file != "" {
		s.outbox, err = os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	}
	return s, err
}

// parseDuration is time.ParseDuration, and also reads a number of days.
func parseDuration(text string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		hours, err := time.ParseDuration(days + "h")
		return 24 * hours, err
	}
	return time.ParseDuration(text)
}
