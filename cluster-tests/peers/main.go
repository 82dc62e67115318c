// Command peers runs the same loads against Campanile and NATS JetStream, alternately, and prints the medians.
//
//	peers -campanile BINARY [-nats BINARY] [-rounds 3] [LOAD...]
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
	// alsoSDK is true for a load whose figures depend on the client.
	alsoSDK bool
	// isSilent is true for a load in which clients must notice a silent node. Plain requests cannot.
	isSilent bool
}

// A report records one figure.
type report func(figure string, value float64)

var loads = []load{
	{name: "burst", run: burst, alsoSDK: true},
	{name: "steady", run: steady, alsoSDK: true},
	{name: "noisy", run: noisy, alsoSDK: true},
	{name: "million", run: million},
	{name: "failover", run: failover},
	{name: "suspend", run: suspend, alsoSDK: true, isSilent: true},
	{name: "idle-workers", run: idleWorkers, alone: true},
	{name: "ten-million", run: tenMillion, alone: true},
	{name: "teams", run: teams, alone: true},
	{name: "schedules", run: millionSchedules, alone: true},
}

// results holds the values of each figure, by system.
type results struct {
	figures []string
	values  map[[2]string][]float64
}

func main() {
	campanilePath := flag.String("campanile", "", "the path of a release build of campanile")
	natsPath := flag.String("nats", "", "the path of nats-server 2.14 or newer")
	rounds := flag.Int("rounds", 3, "how often each system runs each load")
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
		for range *rounds {
			if !load.isSilent {
				all.measure(load, newCampanile(*campanilePath))
			}
			if load.alsoSDK {
				all.measure(load, &throughSDK{campanile: newCampanile(*campanilePath)})
			}
			all.measure(load, &jetStream{binary: *natsPath, pings: load.isSilent})
		}
	}
	all.print()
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
		fmt.Fprintf(os.Stderr, "%-10s %s: %s\n", system.name(), figure, number(value))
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
	fmt.Println("| figure | NATS | Campanile | ratio | through the Go SDK | ratio |\n|---|---|---|---|---|---|")
	for _, figure := range r.figures {
		theirs := r.values[[2]string{figure, "NATS"}]
		row := []string{figure, "", "", "", "", ""}
		if len(theirs) > 0 {
			row[1] = number(median(theirs))
		}
		for place, name := range []string{"Campanile", "Go SDK"} {
			ours := r.values[[2]string{figure, name}]
			if len(ours) > 0 {
				row[2+2*place] = number(median(ours))
			}
			if len(ours) > 0 && median(theirs) > 0 {
				row[3+2*place] = fmt.Sprintf("%.2f", median(ours)/median(theirs))
			}
		}
		fmt.Println("|", strings.Join(row, " | "), "|")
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
