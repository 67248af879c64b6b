// outage records what clients see while bench/outages.py causes a fault.
//
// Each member has a client of its own, and one more client has all endpoints, as an API server has. The program prints
// the line "fault" when the fault is due, and a Record as one line of JSON at its end.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	warmUp       = 2 * time.Second
	callTimeout  = 5 * time.Second
	setupTimeout = 90 * time.Second
	leaseTTL     = 5
	prefix       = "puts/"
)

var (
	victim = flag.String("victim", "", "endpoint of the member that the fault hits")
	others = flag.String("others", "", "the other endpoints, with commas between them")
	span   = flag.Duration("span", 8*time.Second, "of the load after the fault")

	rates = map[string]float64{"put": 40, "get": 20, "renewal": 10} // a second, for each client
)

// Call is one finished call. All times are seconds since the fault.
type Call struct {
	Group string  `json:"group"`
	Kind  string  `json:"kind"`
	Key   string  `json:"key"` // of a put, or the lease of a renewal
	Began float64 `json:"began"`
	Ended float64 `json:"ended"`
	Error string  `json:"error"`
}

// Record is all that the clients saw.
type Record struct {
	Calls      []Call           `json:"calls"`
	Events     []float64        `json:"events"` // when the watch at the victim got one
	WatchEnded float64          `json:"watch_ended"`
	Versions   map[string]int64 `json:"versions"` // of the stored keys, each of which was put by one call
}

type client struct {
	*clientv3.Client
	group string
	lease clientv3.LeaseID
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(ctx context.Context, group string, endpoints ...string) client {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	check(err)
	lease, err := c.Grant(ctx, leaseTTL)
	check(err)
	return client{c, group, lease.ID}
}

// call makes one call. Half of them require a leader.
func (c client) call(ctx context.Context, kind string, fault time.Time) Call {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if rand.Intn(2) == 0 {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	call := Call{Group: c.group, Kind: kind, Began: time.Since(fault).Seconds()}
	var err error
	switch kind {
	case "put":
		call.Key = fmt.Sprint(prefix, rand.Uint64())
		_, err = c.Put(ctx, call.Key, "value")
	case "get":
		_, err = c.Get(ctx, "key")
	case "renewal":
		call.Key = fmt.Sprint(c.lease)
		_, err = c.KeepAliveOnce(ctx, c.lease)
	}
	call.Ended = time.Since(fault).Seconds()
	if err != nil {
		call.Error = err.Error()
	}
	return call
}

// callAtRandom begins calls at random moments until the span is over. No call waits for another.
func callAtRandom(ctx context.Context, clients []client, fault time.Time) (calls []Call) {
	var lock sync.Mutex
	var running sync.WaitGroup
	keepCalling := func(c client, kind string) {
		for due := time.Now(); due.Sub(fault) < *span; {
			time.Sleep(time.Until(due))
			running.Go(func() {
				call := c.call(ctx, kind, fault)
				lock.Lock()
				defer lock.Unlock()
				calls = append(calls, call)
			})
			due = due.Add(time.Duration(rand.ExpFloat64() / rates[kind] * float64(time.Second)))
		}
	}
	for _, c := range clients {
		for kind := range rates {
			running.Go(func() { keepCalling(c, kind) })
		}
	}
	running.Wait()
	return calls
}

// watch follows the puts as an API server does, until the member ends the watch or the span is over.
func (c client) watch(ctx context.Context, fault time.Time) (events []float64, ended float64) {
	ctx, cancel := context.WithDeadline(clientv3.WithRequireLeader(ctx), fault.Add(*span))
	defer cancel()
	events = []float64{}
	for answer := range c.Watch(ctx, prefix, clientv3.WithPrefix()) {
		if len(answer.Events) > 0 {
			events = append(events, time.Since(fault).Seconds())
		}
	}
	return events, time.Since(fault).Seconds()
}

func (c client) versions(ctx context.Context) map[string]int64 {
	stored, err := c.Get(ctx, prefix, clientv3.WithPrefix())
	check(err)
	versions := map[string]int64{}
	for _, kv := range stored.Kvs {
		versions[string(kv.Key)] = kv.Version
	}
	return versions
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout+*span)
	defer cancel()
	spared := strings.Split(*others, ",")
	var clients []client
	for _, endpoint := range spared {
		clients = append(clients, connect(ctx, "others", endpoint))
	}
	atVictim := connect(ctx, "victim", *victim)
	clients = append(clients, atVictim, connect(ctx, "all", append(spared, *victim)...))

	// The fault falls anywhere between two heartbeats.
	fault := time.Now().Add(warmUp + time.Duration(rand.Intn(100))*time.Millisecond)
	time.AfterFunc(time.Until(fault), func() { fmt.Println("fault") })
	var record Record
	var watching sync.WaitGroup
	watching.Go(func() { record.Events, record.WatchEnded = atVictim.watch(ctx, fault) })
	record.Calls = callAtRandom(ctx, clients, fault)
	watching.Wait()
	record.Versions = clients[0].versions(ctx)
	check(json.NewEncoder(os.Stdout).Encode(record))
}
