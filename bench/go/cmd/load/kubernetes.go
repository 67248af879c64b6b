package main

// Kubernetes' load at fixed rates, and the greedy clients that run beside it.

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	callTimeout = 5 * time.Second // a call that takes longer has failed
	pods        = "/registry/pods/"
	nodeLeases  = "/registry/leases/"
	events      = "/registry/events/"
)

// paced starts op at a fixed rate, whether or not earlier calls have ended. A latency counts from the moment the
// call was due, so a server that stalls cannot hide the calls that it kept from being made.
func paced(ctx context.Context, rate float64, op func(context.Context, int64) error) Result {
	laps := make([]time.Duration, int(rate**seconds))
	var failed atomic.Int64
	var group sync.WaitGroup
	begin := time.Now()
	for n := range laps {
		due := begin.Add(time.Duration(float64(n) / rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		group.Go(func() {
			call, cancel := context.WithDeadline(ctx, due.Add(callTimeout))
			defer cancel()
			if op(call, int64(n)) != nil {
				failed.Add(1)
			}
			laps[n] = time.Since(due)
		})
	}
	group.Wait()
	return summary([][]time.Duration{laps}, time.Since(begin), failed.Load())
}

// resource is one type of object. As in the API server, it has its own connection and a watch with prev_kv.
type resource struct {
	client    *clientv3.Client
	revisions sync.Map // of the keys, as last seen
}

func watched(ctx context.Context, c *clientv3.Client, prefix string) *resource {
	r := &resource{client: c}
	listed, err := c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	check(err)
	for _, kv := range listed.Kvs {
		r.revisions.Store(string(kv.Key), kv.ModRevision)
	}
	watch := c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
	go func() {
		for range watch {
		}
	}()
	return r
}

// write does op if the key is as it was last seen, and otherwise reads it and tries again.
func (r *resource) write(ctx context.Context, op clientv3.Op) error {
	key := string(op.KeyBytes())
	seen, _ := r.revisions.Load(key)
	revision, _ := seen.(int64)
	for {
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
		answer, err := r.client.Txn(ctx).If(unchanged).Then(op).Else(clientv3.OpGet(key)).Commit()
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

// kubernetes is the load of 5,000 nodes times -scale, on the pods that `fill` has written. It needs three connections.
func kubernetes(ctx context.Context, pool []*clientv3.Client) Result {
	podStore, nodeStore, eventStore := watched(ctx, pool[0], pods), watched(ctx, pool[1], nodeLeases), watched(ctx, pool[2], events)
	lease, err := eventStore.client.Grant(ctx, longTTL)
	check(err)
	pod, small, nodes := value(), string(make([]byte, 500)), max(1, int64(5000**scale))
	parts := []struct {
		name string
		rate float64
		op   func(context.Context, int64) error
	}{
		{"node lease", 500 * *scale, func(ctx context.Context, n int64) error {
			return nodeStore.write(ctx, clientv3.OpPut(fmt.Sprint(nodeLeases, n%nodes), small))
		}},
		{"pod update", 125 * *scale, func(ctx context.Context, n int64) error {
			return podStore.write(ctx, clientv3.OpPut(key(n*7919), pod))
		}},
		{"pod churn", 50 * *scale, func(ctx context.Context, n int64) error {
			if n%2 == 0 {
				return podStore.write(ctx, clientv3.OpPut(fmt.Sprint(pods, "churn/", n), pod))
			}
			return podStore.write(ctx, clientv3.OpDelete(fmt.Sprint(pods, "churn/", n-1)))
		}},
		{"event", 125 * *scale, func(ctx context.Context, n int64) error {
			return eventStore.write(ctx, clientv3.OpPut(fmt.Sprint(events, n), small, clientv3.WithLease(lease.ID)))
		}},
		{"get", 200 * *scale, func(ctx context.Context, n int64) error {
			_, err := podStore.client.Get(ctx, key(n*104729))
			return err
		}},
		{"renewal", 20 * *scale, func(ctx context.Context, _ int64) error {
			_, err := eventStore.client.KeepAliveOnce(ctx, lease.ID)
			return err
		}},
	}
	results := make([]Result, len(parts))
	total := once(func() int {
		var group sync.WaitGroup
		for i, part := range parts {
			group.Go(func() {
				results[i] = paced(ctx, part.rate, part.op)
				results[i].Workload = part.name
			})
		}
		group.Wait()
		return 0
	})
	for _, part := range results {
		total.Ops += part.Ops
		total.Errors += part.Errors
	}
	total.Parts = results
	return total
}

// greedy repeats op from -clients loops for -seconds. Its operations are the bytes that op says it has moved.
func greedy(ctx context.Context, op func(ctx context.Context, client int, moved *atomic.Int64) error) Result {
	value()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var moved, failed atomic.Int64
	result := once(func() int {
		for client := range *clients {
			go func() {
				for ctx.Err() == nil {
					if op(ctx, client, &moved) != nil && ctx.Err() == nil {
						failed.Add(1)
						time.Sleep(10 * time.Millisecond)
					}
				}
			}()
		}
		pause()
		return int(moved.Load())
	})
	result.Errors = failed.Load()
	return result
}

func greedyLists(ctx context.Context, c *clientv3.Client) Result {
	return greedy(ctx, func(ctx context.Context, _ int, moved *atomic.Int64) error {
		listed, err := c.Get(ctx, pods, clientv3.WithPrefix())
		if err == nil {
			moved.Add(int64(len(listed.Kvs) * *size))
		}
		return err
	})
}

func greedyPuts(ctx context.Context, c *clientv3.Client) Result {
	return greedy(ctx, func(ctx context.Context, client int, moved *atomic.Int64) error {
		_, err := c.Put(ctx, fmt.Sprint("/registry/configmaps/", client), value())
		if err == nil {
			moved.Add(int64(*size))
		}
		return err
	})
}

// greedyWatches reads the history of the pods from its start, and begins again after -keys events.
func greedyWatches(ctx context.Context, c *clientv3.Client) Result {
	create := &pb.WatchCreateRequest{Key: []byte(pods), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(pods)), StartRevision: 1}
	return greedy(ctx, func(ctx context.Context, _ int, moved *atomic.Int64) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(ctx, grpc.MaxCallRecvMsgSize(1<<30))
		if err != nil {
			return err
		}
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
			return err
		}
		for seen := 0; seen < *keys; {
			answer, err := stream.Recv()
			if err != nil {
				return err
			}
			seen += len(answer.Events)
			moved.Add(int64(len(answer.Events) * *size))
		}
		return nil
	})
}
