package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"
)

// drivers are the programs that use the clients of both systems in another language. `make bench-peers` installs them.
//
// A driver gets "campanile" or "nats" and the addresses of the nodes as arguments, and prints "ready". It then obeys lines:
//
//	set FIRST LAST   sets timers as [setEach] does, and prints "ready"
//	consume          prints "ID FIRING MICROSECONDS" for each delivery, and "settled" for each confirmed acknowledgement
var drivers = map[string][]string{
	python:     {"../../target/peers-python/bin/python", "-B", "drivers/driver.py"},
	typeScript: {"node", "drivers/driver.js"},
}

// driven is a system whose measured calls come from a driver. The Go client prepares the cluster.
type driven struct {
	system
	language string
	process  *exec.Cmd
	input    io.Writer
	output   *bufio.Scanner
}

func (s *driven) name() string { return s.system.name() + ", " + s.language }

func (s *driven) write(c *cluster) error {
	if err := s.system.write(c); err != nil || s.process != nil {
		return err
	}
	arguments := append([]string{"nats"}, c.api[:]...)
	if ours, ok := s.system.(*campanile); ok {
		arguments = append([]string{"campanile"}, ours.endpoints()...)
	}
	program := drivers[s.language]
	s.process = exec.Command(program[0], append(program[1:], arguments...)...)
	s.process.Stderr = os.Stderr
	input, err := s.process.StdinPipe()
	must(err)
	output, err := s.process.StdoutPipe()
	must(err)
	must(s.process.Start())
	s.input, s.output = input, bufio.NewScanner(output)
	must(s.waitUntilReady())
	return nil
}

func (s *driven) waitUntilReady() error {
	if !s.output.Scan() || s.output.Text() != "ready" {
		return fmt.Errorf("the driver for %s has failed", s.language)
	}
	return nil
}

func (s *driven) setEach(first, last int) error {
	fmt.Fprintln(s.input, "set", first, last)
	return s.waitUntilReady()
}

func (s *driven) consume(ctx context.Context, received func(delivery), settled func()) {
	var started atomic.Int64
	if ours, ok := s.system.(*campanile); ok {
		go ours.confirm(ctx, &started, settled)
	}
	fmt.Fprintln(s.input, "consume")
	go func() {
		for s.output.Scan() && ctx.Err() == nil {
			if s.output.Text() == "settled" {
				settled()
				continue
			}
			var d delivery
			var microseconds int64
			_, err := fmt.Fscan(strings.NewReader(s.output.Text()), &d.id, &d.firing, &microseconds)
			must(err)
			d.at = time.UnixMicro(microseconds)
			received(d)
			started.Add(1)
		}
	}()
}

func (s *driven) close() {
	if s.process != nil {
		s.process.Process.Kill()
		s.process.Wait()
	}
	s.system.close()
}
