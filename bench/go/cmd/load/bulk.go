package main

// Workloads in which one client asks for much at once.

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// once measures one piece of work, which returns its number of operations.
func once(work func() int) Result {
	say("begin")
	begin := time.Now()
	ops := work()
	took := time.Since(begin)
	say("end")
	return Result{Ops: int64(ops), Seconds: took.Seconds()}
}

func check(err error) {
	if err != nil {
		fail(err)
	}
}

// readAll reads every key, in one request unless the options have a limit.
func readAll(ctx context.Context, c *clientv3.Client, options ...clientv3.OpOption) Result {
	options = append(options, clientv3.WithRange("/registry0"))
	return once(func() (seen int) {
		for from := "/registry/"; ; {
			r, err := c.Get(ctx, from, options...)
			check(err)
			seen += len(r.Kvs)
			if !r.More {
				break
			}
			from = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
		}
		if seen != *keys {
			fail(fmt.Errorf("read %d keys", seen))
		}
		return seen
	})
}

// largeTransactions repeats transactions of 128 puts, the most that etcd allows by default.
func largeTransactions(ctx context.Context, pool []*clientv3.Client) Result {
	return repeat(pool, func(c *clientv3.Client, n int64) error {
		ops := make([]clientv3.Op, 128)
		for i := range ops {
			ops[i] = clientv3.OpPut(key(n+int64(i)), value())
		}
		_, err := c.Txn(ctx).Then(ops...).Commit()
		return err
	})
}

// createWatchers creates -watchers watchers of different keys, with one stream on each connection.
func createWatchers(ctx context.Context, pool []*clientv3.Client) Result {
	return once(func() int {
		var group sync.WaitGroup
		for first, c := range pool {
			group.Add(1)
			go func() {
				defer group.Done()
				for n := first; n < *watchers; n += len(pool) {
					created := <-c.Watch(ctx, fmt.Sprintf("watched/%d", n), clientv3.WithCreatedNotify())
					check(created.Err())
				}
			}()
		}
		group.Wait()
		return *watchers
	})
}

// besideStuck is fanout beside a watcher of the same key that never reads.
func besideStuck(ctx context.Context, pool []*clientv3.Client) Result {
	stuck, err := pb.NewWatchClient(pool[0].ActiveConnection()).Watch(ctx)
	check(err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("watched")}}
	check(stuck.Send(&pb.WatchRequest{RequestUnion: create}))
	for range 200 { // fill its windows and buffers
		_, err = pool[0].Put(ctx, "watched", string(make([]byte, 64<<10)))
		check(err)
	}
	return fanout(ctx, pool[1:])
}
