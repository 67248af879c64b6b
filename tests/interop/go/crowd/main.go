// Command crowd draws clients from a seed, runs them against an empty cluster, and prints the outcome of each
// call as JSON. tests/crowd compares the outcomes of two servers.
package main

import (
	"flag"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

func main() {
	seed := flag.Uint64("seed", 1, "determines the clients and their data")
	endpoints := flag.String("endpoints", "", "host:port of each member, with commas, the leader first")
	leader := flag.Int("leader-pid", 0, "the process to pause, if there are several members")
	load := flag.Int("load-bytes", 32*mib, "what a heavy role asks for or sends at once")
	guard := flag.Duration("guard", 2*time.Minute, "the time after which open calls count as hanging")
	flag.Parse()
	if *endpoints == "" || *leader <= 0 {
		flag.Usage()
		os.Exit(2)
	}

	c := &crowd{
		report:    report{Calls: map[string]outcome{}},
		random:    rand.New(rand.NewPCG(*seed, 0)),
		endpoints: strings.Split(*endpoints, ","),
		leader:    *leader,
		load:      *load,
		started:   make(chan struct{}),
		resumed:   make(chan struct{}),
	}
	ended := make(chan struct{})
	go func() {
		c.call("crowd", func() (string, error) { return "", c.run() })
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(*guard):
	}
	c.print()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
