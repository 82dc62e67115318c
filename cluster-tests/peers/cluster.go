package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A system is a scheduler with its client.
type system interface {
	name() string
	// command writes the configuration of a node, and returns the command that starts it.
	command(c *cluster, node int) *exec.Cmd
	// write prepares the cluster for the loads, and succeeds if it has committed a write.
	write(c *cluster) error
	// leader returns the node that takes the writes, or -1.
	leader() int
	// setEach sets timers that never fire, with one call each, from concurrent callers.
	setEach(first, last int) error
	// setAll sets the timers from first to last as fast as the client can.
	setAll(first, last int, at func(id int) time.Time) error
	// flood is setAll of another team, for timers that never fire. The call that begins with 0 creates the team.
	flood(first, last int) error
	// schedule creates a schedule with a cron expression and the default policies.
	schedule(id int, cron string) error
	// consume calls received for each delivery, and settled when the cluster has confirmed its end.
	consume(ctx context.Context, received func(delivery), settled func())
	close()
}

// A delivery is the start of a handler.
type delivery struct {
	id     int
	firing string
	at     time.Time
}

// A cluster is three processes on loopback.
type cluster struct {
	system
	dir string
	// The addresses for clients and for peers.
	api, peer [3]string
	nodes     [3]*exec.Cmd
	interrupt chan os.Signal
}

func newCluster(system system) *cluster {
	dir, err := os.MkdirTemp("", "campanile-peers")
	must(err)
	c := &cluster{system: system, dir: dir, interrupt: make(chan os.Signal, 1)}
	for _, address := range []*string{&c.api[0], &c.api[1], &c.api[2], &c.peer[0], &c.peer[1], &c.peer[2]} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(err)
		defer listener.Close()
		*address = listener.Addr().String()
	}
	signal.Notify(c.interrupt, os.Interrupt, syscall.SIGTERM)
	go func() {
		if _, interrupted := <-c.interrupt; interrupted {
			c.close()
			os.Exit(130)
		}
	}()
	return c
}

func (c *cluster) close() {
	signal.Stop(c.interrupt)
	close(c.interrupt)
	c.system.close()
	c.killAll()
	os.RemoveAll(c.dir)
}

// path returns the data directory of a node, or with a suffix one of its files.
func (c *cluster) path(node int, suffix string) string {
	return filepath.Join(c.dir, strconv.Itoa(node)+suffix)
}

func (c *cluster) start(node int) {
	log, err := os.OpenFile(c.path(node, ".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(err)
	defer log.Close()
	process := c.command(c, node)
	process.Stdout, process.Stderr = log, log
	must(process.Start())
	c.nodes[node] = process
}

// startAll returns the seconds until the first write.
func (c *cluster) startAll() float64 {
	began := time.Now()
	for node := range c.nodes {
		c.start(node)
	}
	return c.waitForWrite(began)
}

func (c *cluster) waitForWrite(began time.Time) float64 {
	waitFor("a write", func() bool { return c.write(c) == nil })
	return time.Since(began).Seconds()
}

func (c *cluster) waitForLeader() (leader int) {
	waitFor("a leader", func() bool { leader = c.leader(); return leader >= 0 })
	return leader
}

func (c *cluster) kill(node int) {
	if process := c.nodes[node]; process != nil {
		c.nodes[node] = nil
		process.Process.Kill()
		process.Wait()
	}
}

func (c *cluster) killAll() {
	for node := range c.nodes {
		c.kill(node)
	}
}

// memory returns a field of the status of each process in bytes: VmRSS for now, VmHWM for the peak.
func (c *cluster) memory(field string) (bytes []float64) {
	for _, process := range c.nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process.Process.Pid))
		must(err)
		_, rest, _ := strings.Cut(string(status), field+":")
		kib, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
		must(err)
		bytes = append(bytes, kib*1024)
	}
	return bytes
}

// resident returns the mean resident memory of a node in bytes.
func (c *cluster) resident() float64 {
	bytes := c.memory("VmRSS")
	return (bytes[0] + bytes[1] + bytes[2]) / 3
}

// residentAfterStart waits until the nodes have freed the buffers of their start, and returns their mean memory.
func (c *cluster) residentAfterStart() float64 {
	time.Sleep(5 * time.Second)
	return c.resident()
}

func waitFor(what string, isDone func() bool) {
	for deadline := time.Now().Add(5 * time.Minute); !isDone(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			panic("still waiting after five minutes for " + what)
		}
	}
}
