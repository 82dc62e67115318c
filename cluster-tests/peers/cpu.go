package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// cpuTimeOf returns the CPU time of a process in seconds.
func cpuTimeOf(pid int) (seconds float64) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	must(err)
	for _, field := range strings.Fields(string(stat))[13:15] {
		ticks, err := strconv.ParseFloat(field, 64)
		must(err)
		seconds += ticks / 100
	}
	return seconds
}

// cpuTime returns the CPU time of all nodes in seconds.
func (c *cluster) cpuTime() (seconds float64) {
	for _, node := range c.nodes {
		seconds += cpuTimeOf(node.Process.Pid)
	}
	return seconds
}

// withCosts runs count operations, and reports the CPU time that the leader, each follower and the client spend on one.
func (c *cluster) withCosts(report report, operation string, count int, run func()) {
	leader, client := c.nodes[c.waitForLeader()].Process.Pid, os.Getpid()
	if driver, ok := c.system.(*driven); ok {
		client = driver.process.Process.Pid
	}
	times := func() [3]float64 {
		ofLeader := cpuTimeOf(leader)
		return [3]float64{ofLeader, (c.cpuTime() - ofLeader) / 2, cpuTimeOf(client)}
	}
	before := times()
	run()
	for process, seconds := range times() {
		name := [3]string{"the leader", "a follower", "the client"}[process]
		report(fmt.Sprintf("%s: CPU time of %s, µs", operation, name), (seconds-before[process])*1e6/float64(count))
	}
}
