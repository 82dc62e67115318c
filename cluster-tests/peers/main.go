// Command peers runs the same loads against Campanile and NATS JetStream, alternately, and prints the medians.
//
//	peers -campanile BINARY [-nats BINARY] [-rounds 5] [-clients Go,Python] [LOAD...]
//
// Each load starts three durable nodes on loopback. docs/comparison.md has the method and the figures.
package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
)

// A load measures some figures on a new cluster.
type load struct {
	name string
	run  func(*cluster, report)
	// alone is true for a load that only Campanile runs, once, and only if it is named.
	alone bool
	// clients are those with which both systems run it.
	clients []string
	// isSilent is true for a load in which clients must notice a silent node.
	isSilent bool
}

// The clients. Plain requests are compared with the Go client of NATS.
const plain, goSDK, python, typeScript = "plain", "Go", "Python", "TypeScript"

var allClients = []string{plain, goSDK, python, typeScript}

// A report records one figure.
type report func(figure string, value float64)

var loads = []load{
	{name: "cron", run: cron, clients: []string{plain}},
	{name: "burst", run: burst, clients: allClients},
	{name: "steady", run: steady, clients: allClients},
	{name: "noisy", run: noisy, clients: []string{plain, goSDK}},
	{name: "empty", run: empty, clients: []string{plain}},
	{name: "million", run: million, clients: []string{plain}},
	{name: "failover", run: failover, clients: []string{plain}},
	{name: "suspend", run: suspend, clients: []string{goSDK}, isSilent: true},
	{name: "idle-workers", run: idleWorkers, alone: true},
	{name: "ten-million", run: tenMillion, alone: true},
	{name: "teams", run: teams, alone: true},
	{name: "schedules", run: millionSchedules, alone: true},
	{name: "report", run: reportBesideJobs, alone: true},
}

// results holds the values of each figure, by system.
type results struct {
	figures []string
	values  map[[2]string][]float64
}

func main() {
	campanilePath := flag.String("campanile", "", "the path of a release build of campanile")
	natsPath := flag.String("nats", "", "the path of nats-server 2.14 or newer")
	rounds := flag.Int("rounds", 5, "how often each system runs each load")
	only := flag.String("clients", strings.Join(allClients, ","), "the clients to measure")
	flag.Parse()
	chosen := choose(flag.Args())
	if *campanilePath == "" || *natsPath == "" && slices.ContainsFunc(chosen, func(l load) bool { return !l.alone }) {
		usage("give the paths of both programs: make bench-peers NATS=/path/to/nats-server")
	}
	all := results{values: map[[2]string][]float64{}}
	for _, load := range chosen {
		if load.alone {
			all.measure(load, newCampanile(*campanilePath))
			continue
		}
		clients := slices.DeleteFunc(slices.Clone(load.clients), func(client string) bool {
			return !slices.Contains(strings.Split(*only, ","), client)
		})
		for range *rounds {
			all.compare(load, clients, *campanilePath, *natsPath)
		}
	}
	all.print()
}

// compare runs a load once with each client of each system.
func (r *results) compare(load load, clients []string, campanilePath, natsPath string) {
	for _, client := range clients {
		ours, theirs := newCampanile(campanilePath), &jetStream{binary: natsPath, pings: load.isSilent}
		switch client {
		case plain:
			r.measure(load, ours)
			if !slices.Contains(clients, goSDK) {
				r.measure(load, theirs)
			}
		case goSDK:
			r.measure(load, &throughSDK{campanile: ours})
			r.measure(load, theirs)
		default:
			r.measure(load, &driven{system: ours, language: client})
			r.measure(load, &driven{system: theirs, language: client})
		}
	}
}

// peerOf returns the name of the NATS client with which one of ours is compared.
func peerOf(client string) string {
	if client == plain || client == goSDK {
		return "NATS"
	}
	return "NATS, " + client
}

// nameOf returns the name of Campanile with a client.
func nameOf(client string) string {
	if client == plain {
		return "Campanile"
	}
	return "Campanile, " + client
}

func choose(names []string) (chosen []load) {
	var known []string
	for _, load := range loads {
		known = append(known, load.name)
		if slices.Contains(names, load.name) || len(names) == 0 && !load.alone {
			chosen = append(chosen, load)
		}
	}
	if len(chosen) < len(names) {
		usage("the loads are " + strings.Join(known, ", "))
	}
	return chosen
}

func usage(remedy string) {
	fmt.Fprintln(os.Stderr, "error:", remedy)
	os.Exit(2)
}

func (r *results) measure(load load, system system) {
	nodes := newCluster(system)
	defer nodes.close()
	nodes.startAll()
	record := func(figure string, value float64) {
		fmt.Fprintf(os.Stderr, "%-21s %s: %s\n", system.name(), figure, number(value))
		if !slices.Contains(r.figures, figure) {
			r.figures = append(r.figures, figure)
		}
		key := [2]string{figure, system.name()}
		r.values[key] = append(r.values[key], value)
	}
	load.run(nodes, record)
	if client, ok := system.(*throughSDK); ok && !load.isSilent {
		record(load.name+": requests that left a healthy node", float64(client.strayed.Load()))
	}
}

func (r *results) print() {
	fmt.Println("| figure | client | NATS | Campanile | ratio |\n|---|---|---|---|---|")
	for _, figure := range r.figures {
		for _, client := range allClients {
			ours, theirs := r.values[[2]string{figure, nameOf(client)}], r.values[[2]string{figure, peerOf(client)}]
			if len(ours) == 0 {
				continue
			}
			row := []string{figure, client, "", number(median(ours)), ""}
			if len(theirs) > 0 {
				row[2] = number(median(theirs))
			}
			if median(theirs) > 0 {
				row[4] = fmt.Sprintf("%.2f", median(ours)/median(theirs))
			}
			fmt.Println("|", strings.Join(row, " | "), "|")
		}
	}
}

func number(value float64) string {
	if value < 100 {
		return fmt.Sprintf("%.3g", value)
	}
	return fmt.Sprintf("%.0f", value)
}

func median(values []float64) float64 { return quantile(values, 0.5) }

func quantile(values []float64, share float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[int(share*float64(len(values)-1))]
}

// must ends the run at an error. A panic, because deferred calls stop the nodes.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
