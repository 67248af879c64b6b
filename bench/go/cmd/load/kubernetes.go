package main

// The load of Kubernetes 1.38 at fixed rates. docs/performance.md has its table.

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	callTimeout = 5 * time.Second // a call that takes longer has failed
	apiServers  = 3
	pods        = "/registry/pods/"
	nodeLeases  = "/registry/leases/"
	events      = "/registry/events/"
)

var podGets = flag.Float64("pod-gets", 0, "a second, of stored pods, which an API server would take from its cache")

// part is one kind of call, with its number per second.
type part struct {
	name string
	rate float64
	op   func(ctx context.Context, n int64) error
}

// paced starts the calls at their rate until ctx ends, whether or not earlier ones have ended. A latency counts from
// the moment the call was due, so a server that stalls cannot hide the calls that it kept from being made. The second
// result says how late this program itself began them.
func (p part) paced(ctx context.Context) (Result, []time.Duration) {
	var laps, late []time.Duration
	var failed int64
	var lock sync.Mutex
	var group sync.WaitGroup
	begin := time.Now()
	for n := int64(0); ; n++ {
		due := begin.Add(time.Duration(float64(n) / p.rate * float64(time.Second)))
		if !sleep(ctx, time.Until(due)) {
			break
		}
		group.Go(func() {
			delay := time.Since(due)
			call, cancel := context.WithDeadline(context.Background(), due.Add(callTimeout))
			defer cancel()
			err := p.op(call, n)
			lap := time.Since(due)
			lock.Lock()
			defer lock.Unlock()
			laps, late = append(laps, lap), append(late, delay)
			if err != nil {
				failed++
			}
		})
	}
	group.Wait()
	result := summary([][]time.Duration{laps}, time.Since(begin), failed)
	result.Workload = p.name
	return result, late
}

// sleep reports whether the time has passed before ctx ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err() == nil
}

// cache is what one API server has for one type of object: a connection, and a watch.
type cache struct {
	*clientv3.Client
	prefix   string
	revision atomic.Int64 // that the watch has reached
	asked    atomic.Int64 // when its progress was last requested, in Unix milliseconds
}

func (c *cache) watch() {
	for { // a watch that falls behind a compaction is cancelled
		for answer := range c.Watch(c.Ctx(), c.prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
			if answer.Created || answer.IsProgressNotify() {
				c.revision.Store(answer.Header.Revision)
			} else if count := len(answer.Events); count > 0 {
				c.revision.Store(answer.Events[count-1].Kv.ModRevision)
			}
		}
	}
}

// readConsistently asks for the current revision, and for the watch's progress every 100 ms until it is there.
// All readers of a cache share the requests for progress.
func (c *cache) readConsistently(ctx context.Context) error {
	current, err := c.Get(ctx, c.prefix)
	for err == nil && c.revision.Load() < current.Header.Revision {
		asked, now := c.asked.Load(), time.Now().UnixMilli()
		if now-asked >= 100 && c.asked.CompareAndSwap(asked, now) {
			err = c.RequestProgress(ctx)
		}
		if !sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	return err
}

// resource is one type of object.
type resource struct {
	caches    [apiServers]*cache
	revisions sync.Map // of the keys, as last seen
}

func watched(ctx context.Context, clients []*clientv3.Client, prefix string) *resource {
	r := &resource{}
	for i := range r.caches {
		r.caches[i] = &cache{Client: clients[i], prefix: prefix}
		go r.caches[i].watch()
		check(r.caches[i].readConsistently(ctx))
	}
	listed, err := clients[0].Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	check(err)
	for _, kv := range listed.Kvs {
		r.revisions.Store(string(kv.Key), kv.ModRevision)
	}
	return r
}

// through gives the n-th call to one of the API servers.
func (r *resource) through(n int64) *cache { return r.caches[n%apiServers] }

// write does op if the key is as it was last seen, and otherwise reads it and tries again.
func (r *resource) write(ctx context.Context, n int64, op clientv3.Op) error {
	key := string(op.KeyBytes())
	seen, _ := r.revisions.Load(key)
	revision, _ := seen.(int64)
	for {
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
		answer, err := r.through(n).Txn(ctx).If(unchanged).Then(op).Else(clientv3.OpGet(key)).Commit()
		if err != nil {
			return err
		}
		if answer.Succeeded {
			r.revisions.Store(key, answer.Header.Revision)
			return nil
		}
		revision = 0
		if kvs := answer.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
			revision = kvs[0].ModRevision
		}
	}
}

// eventLease is the lease that one API server's events share for a minute or 1,000 keys.
type eventLease struct {
	sync.Mutex
	id      clientv3.LeaseID
	granted time.Time
	keys    int
}

func (l *eventLease) next(ctx context.Context, c *cache) (clientv3.LeaseID, error) {
	l.Lock()
	defer l.Unlock()
	if time.Since(l.granted) > time.Minute || l.keys == 1000 {
		lease, err := c.Grant(ctx, 3600)
		if err != nil {
			return 0, err
		}
		l.id, l.granted, l.keys = lease.ID, time.Now(), 0
	}
	l.keys++
	return l.id, nil
}

// compactions compacts once in every -compact-seconds, and keeps a third of that time's history.
func compactions(ctx context.Context, c *cache) (result Result) {
	result.Workload = "compaction"
	third := time.Duration(*compactSeconds / 3 * float64(time.Second))
	for third > 0 && sleep(ctx, third) {
		revision := c.revision.Load()
		if !sleep(ctx, third) {
			break
		}
		call, cancel := context.WithTimeout(context.Background(), callTimeout)
		if _, err := c.Compact(call, revision); err != nil {
			result.Errors++
		}
		cancel()
		result.Ops++
		sleep(ctx, third)
	}
	return result
}

// kubernetesParts connects the API servers, with one of -conns for each of them and each type.
func kubernetesParts(ctx context.Context, pool []*clientv3.Client) (parts []part, compactor *cache) {
	prefixes := []string{pods, nodeLeases, events}
	for len(prefixes) < len(pool)/apiServers {
		prefixes = append(prefixes, fmt.Sprintf("/registry/type-%d/", len(prefixes)))
	}
	types := make([]*resource, len(prefixes))
	var group sync.WaitGroup
	for i, prefix := range prefixes {
		group.Go(func() { types[i] = watched(ctx, pool[i*apiServers:], prefix) })
	}
	group.Wait()
	podStore, nodeStore, eventStore := types[0], types[1], types[2]
	renewed, err := eventStore.through(0).Grant(ctx, longTTL)
	check(err)
	var leases [apiServers]eventLease
	pod, small, nodes := value(), string(make([]byte, 500)), max(1, int64(5000**scale))
	parts = []part{
		{"node lease", 500 * *scale, func(ctx context.Context, n int64) error {
			return nodeStore.write(ctx, n, clientv3.OpPut(fmt.Sprint(nodeLeases, n%nodes), small))
		}},
		{"pod update", *podUpdates * *scale, func(ctx context.Context, n int64) error {
			return podStore.write(ctx, n, clientv3.OpPut(key(n*7919), pod))
		}},
		{"pod churn", 50 * *scale, func(ctx context.Context, n int64) error {
			if n%2 == 0 {
				return podStore.write(ctx, n, clientv3.OpPut(fmt.Sprint(pods, "churn/", n), pod))
			}
			return podStore.write(ctx, n, clientv3.OpDelete(fmt.Sprint(pods, "churn/", n-1)))
		}},
		{"event", 125 * *scale, func(ctx context.Context, n int64) error {
			lease, err := leases[n%apiServers].next(ctx, eventStore.through(n))
			if err != nil {
				return err
			}
			return eventStore.write(ctx, n, clientv3.OpPut(fmt.Sprint(events, n), small, clientv3.WithLease(lease)))
		}},
		{"get", 200 * *scale, func(ctx context.Context, n int64) error {
			return podStore.through(n).readConsistently(ctx)
		}},
		{"consistent read", 20 * *scale, func(ctx context.Context, n int64) error {
			return types[n/apiServers%int64(len(types))].through(n).readConsistently(ctx)
		}},
		{"keys-only list", float64(len(types)*apiServers) / 60, func(ctx context.Context, n int64) error {
			c, request := types[n%int64(len(types))].through(n/int64(len(types))), &pb.RangeRequest{KeysOnly: true}
			request.Key, request.RangeEnd = span(c.prefix)
			_, err := rangeBytes(ctx, c.Client, request)
			return err
		}},
		{"renewal", 20 * *scale, func(ctx context.Context, n int64) error {
			_, err := eventStore.through(n).KeepAliveOnce(ctx, renewed.ID)
			return err
		}},
	}
	if *podGets > 0 {
		parts = append(parts, part{"pod get", *podGets, func(ctx context.Context, n int64) error {
			_, err := podStore.through(n).Get(ctx, key(n*104729+1))
			return err
		}})
	}
	return parts, nodeStore.through(0)
}

// kubernetes is the load of 5,000 nodes times -scale, on the pods that `fill` has written. It says "held", and goes on
// until its standard input ends. Its own latencies are those by which it began the calls late.
func kubernetes(ctx context.Context, pool []*clientv3.Client) Result {
	debug.SetGCPercent(400) // a collection delays the calls that are due
	parts, compactor := kubernetesParts(ctx, pool)
	results, late := make([]Result, len(parts)+1), make([][]time.Duration, len(parts))
	ctx, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	took := once(func() int {
		for i, part := range parts {
			group.Go(func() { results[i], late[i] = part.paced(ctx) })
		}
		group.Go(func() { results[len(parts)] = compactions(ctx, compactor) })
		say("held")
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
		return 0
	})
	stop()
	group.Wait()
	total := summary(late, 0, 0)
	total.Seconds, total.Parts = took.Seconds, results
	for _, part := range results {
		total.Errors += part.Errors
	}
	return total
}
