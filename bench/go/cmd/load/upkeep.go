package main

// Workloads around the rare, large events in a cluster's life.

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const longTTL = 86400 // seconds; outlasts any run

// each calls op once for each n below -keys, from all clients.
func each(pool []*clientv3.Client, op func(c *clientv3.Client, n int64) error) Result {
	value()
	return once(func() int {
		var next atomic.Int64
		var group sync.WaitGroup
		for i := range *clients {
			group.Go(func() {
				for n := next.Add(1); n <= int64(*keys); n = next.Add(1) {
					check(op(pool[i%len(pool)], n-1))
				}
			})
		}
		group.Wait()
		return *keys
	})
}

// beside measures work while each of -clients clients repeats op, with 2 ms between two calls.
func beside(op func(n int64) error, work func()) Result {
	value()
	var next atomic.Int64
	var done atomic.Bool
	var group sync.WaitGroup
	laps := make([][]time.Duration, *clients)
	say("begin")
	begin := time.Now()
	for i := range laps {
		group.Go(func() {
			for !done.Load() {
				start := time.Now()
				check(op(next.Add(1) * 7919))
				laps[i] = append(laps[i], time.Since(start))
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	work()
	took := time.Since(begin)
	done.Store(true)
	group.Wait()
	say("end")
	return summary(laps, took, 0)
}

func besidePuts(ctx context.Context, c *clientv3.Client, work func()) Result {
	return beside(func(n int64) error {
		_, err := c.Put(ctx, key(n), value())
		return err
	}, work)
}

func pause() { time.Sleep(time.Duration(*seconds * float64(time.Second))) }

func defragment(ctx context.Context, c *clientv3.Client) Result {
	return besidePuts(ctx, c, func() {
		_, err := c.Defragment(ctx, c.Endpoints()[0])
		check(err)
	})
}

func deleteAll(ctx context.Context, c *clientv3.Client) Result {
	return once(func() int {
		r, err := c.Delete(ctx, "/registry/", clientv3.WithPrefix())
		check(err)
		return int(r.Deleted)
	})
}

func listLeases(ctx context.Context, c *clientv3.Client) Result {
	return once(func() int {
		r, err := c.Leases(ctx)
		check(err)
		if len(r.Leases) < *keys {
			fail(fmt.Errorf("listed %d leases", len(r.Leases)))
		}
		return len(r.Leases)
	})
}

// moveLeader makes a follower the leader, and renews a lease through it until -seconds later. It needs a
// connection to each member.
func moveLeader(ctx context.Context, pool []*clientv3.Client) Result {
	var leader, heir *clientv3.Client
	var heirID uint64
	for _, c := range pool {
		status, err := c.Status(ctx, c.Endpoints()[0])
		check(err)
		if status.Leader == status.Header.MemberId {
			leader = c
		} else {
			heir, heirID = c, status.Header.MemberId
		}
	}
	if leader == nil || heir == nil {
		fail(fmt.Errorf("no leader, or no follower"))
	}
	lease, err := leader.Grant(ctx, longTTL)
	check(err)
	return beside(func(int64) error {
		_, err := heir.KeepAliveOnce(ctx, lease.ID)
		return err
	}, func() {
		_, err := leader.MoveLeader(ctx, heirID)
		check(err)
		pause()
	})
}
