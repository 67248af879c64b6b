package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// readers spreads -watchers over the -keys of steady-puts, and has -clients list all that "fill" has written, again
// and again. It says "held" once they are at work, and ends with its standard input. Ops are events, and Extra lists.
func readers(ctx context.Context, pool []*clientv3.Client) Result {
	var events, lists atomic.Int64
	for n := range *watchers {
		responses := pool[n%len(pool)].Watch(ctx, fmt.Sprint("steady/", n%*keys), clientv3.WithCreatedNotify())
		created := <-responses
		check(created.Err())
		go func() {
			for response := range responses {
				check(response.Err())
				events.Add(int64(len(response.Events)))
			}
		}()
	}
	for n := range *clients {
		go func() {
			for {
				_, err := pool[n%len(pool)].Get(ctx, "/registry/", clientv3.WithPrefix())
				check(err)
				lists.Add(1)
			}
		}()
	}
	result := once(func() int {
		say("held")
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
		return int(events.Load())
	})
	result.Extra = float64(lists.Load())
	return result
}
