package main

// Calls of independent clients, at rates that leave the members idle for most of the time.

import (
	"context"
	"fmt"
	"math/rand"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const warmUp = 500 * time.Millisecond

// latencies collects the durations of the calls that began after the warm-up, by kind.
type latencies struct {
	sync.Mutex
	from   time.Time
	byKind map[string][]time.Duration
}

func (l *latencies) add(kind string, began time.Time) {
	took := time.Since(began)
	l.Lock()
	defer l.Unlock()
	if began.After(l.from) {
		l.byKind[kind] = append(l.byKind[kind], took)
	}
}

func (l *latencies) results() (results []Result) {
	l.Lock()
	defer l.Unlock()
	for kind, durations := range l.byKind {
		result := summary([][]time.Duration{durations}, time.Since(l.from), 0)
		result.Workload = kind
		results = append(results, result)
	}
	return results
}

// timeEvents measures from the start of each put, which its value holds, to the arrival of its event.
func (l *latencies) timeEvents(watch clientv3.WatchChan) {
	for answer := range watch {
		for _, event := range answer.Events {
			offset, err := strconv.ParseInt(strings.TrimSpace(string(event.Kv.Value)), 10, 64)
			check(err)
			l.add("event", l.from.Add(time.Duration(offset)))
		}
	}
}

// randomCalls sends 300 puts, 150 gets and 50 renewals a second, times -scale, each at a random moment to a random
// member. No call waits for another. Each put has a watcher at a random member. The last connection is the leader's.
func randomCalls(ctx context.Context, pool []*clientv3.Client) Result {
	debug.SetGCPercent(400)
	lease, err := pool[0].Grant(ctx, longTTL)
	check(err)
	seen := &latencies{from: time.Now().Add(warmUp), byKind: map[string][]time.Duration{}}
	for member, c := range pool {
		go seen.timeEvents(c.Watch(ctx, fmt.Sprint(member, "/"), clientv3.WithPrefix()))
	}
	anyKey := func() string { return fmt.Sprint(rand.Intn(len(pool)), "/", rand.Intn(*keys)) }
	parts := []part{
		{"put", 300 * *scale, func(ctx context.Context, member int64) error {
			_, err := pool[member].Put(ctx, anyKey(), fmt.Sprintf("%*d", *size, time.Since(seen.from)))
			return err
		}},
		{"get", 150 * *scale, func(ctx context.Context, member int64) error {
			_, err := pool[member].Get(ctx, anyKey())
			return err
		}},
		{"renewal", 50 * *scale, func(ctx context.Context, member int64) error {
			_, err := pool[member].KeepAliveOnce(ctx, lease.ID)
			return err
		}},
	}
	var failed atomic.Int64
	call := func(p part) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		member, began := rand.Intn(len(pool)), time.Now()
		if p.op(ctx, int64(member)) != nil {
			failed.Add(1)
		}
		seen.add(p.name, began)
		if member < len(pool)-1 {
			seen.add(p.name+" through a follower", began)
		}
	}
	end := seen.from.Add(time.Duration(*seconds * float64(time.Second)))
	var group sync.WaitGroup
	for _, p := range parts {
		group.Go(func() {
			for due := time.Now(); due.Before(end); {
				time.Sleep(time.Until(due))
				group.Go(func() { call(p) })
				due = due.Add(time.Duration(rand.ExpFloat64() / p.rate * float64(time.Second)))
			}
		})
	}
	time.Sleep(time.Until(seen.from))
	result := once(func() int {
		group.Wait()
		return 0
	})
	result.Errors, result.Parts = failed.Load(), seen.results()
	return result
}

// steadyPuts sends -rate puts a second at even intervals, to each member in turn. With a rate of 0, it only waits.
func steadyPuts(ctx context.Context, pool []*clientv3.Client) Result {
	value := strings.Repeat("v", *size)
	put := func(number int) {
		_, err := pool[number%len(pool)].Put(ctx, fmt.Sprint("steady/", number%*keys), value)
		check(err)
	}
	for member := range pool {
		put(member)
	}
	time.Sleep(warmUp)
	count, duration := int(*putRate**seconds), time.Duration(*seconds*float64(time.Second))
	return once(func() int {
		began := time.Now()
		var group sync.WaitGroup
		for number := range count {
			time.Sleep(time.Until(began.Add(duration * time.Duration(number) / time.Duration(count))))
			group.Go(func() { put(number) })
		}
		group.Wait()
		time.Sleep(time.Until(began.Add(duration)))
		return count
	})
}
