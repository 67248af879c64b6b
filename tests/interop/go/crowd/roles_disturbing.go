package main

import (
	"context"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// compactor first drops revisions that nobody needs. In some crowds it then passes all open streams.
func compactor(c *crowd, name string) {
	compact := func(revision int64) (string, error) {
		_, err := c.operator.kv().Compact(forever, &pb.CompactionRequest{Revision: revision})
		return "", err
	}
	count := c.between(0, oldRevisions)
	c.reader(func() {
		for number := range count {
			c.call(numbered(name, number), func() (string, error) { return compact(int64(number) + 2) })
			time.Sleep(100 * time.Millisecond)
		}
		if !c.overtakes {
			return
		}
		c.historians.Wait()
		c.call(name+" of everything", func() (string, error) {
			response, err := c.operator.kv().Put(forever, putOf(name, 1))
			if err != nil {
				return "", err
			}
			return compact(response.Header.Revision)
		})
	})
}

// pauseLeader does some work while the leader stands still, for less than the driver's election timeout.
func (c *crowd) pauseLeader(pause time.Duration, work func()) {
	c.call("SIGSTOP", func() (string, error) { return "", syscall.Kill(c.leader, syscall.SIGSTOP) })
	var working sync.WaitGroup
	working.Go(work)
	time.Sleep(pause)
	c.call("SIGCONT", func() (string, error) { return "", syscall.Kill(c.leader, syscall.SIGCONT) })
	working.Wait()
}

func (c *crowd) sendGets(ctx context.Context, over connection, count int) []stream {
	gets, t := make([]stream, count), c.tables[0]
	for number := range gets {
		gets[number] = over.lazy.list(ctx, getOf(t.key(number%t.count)))
	}
	return gets
}

func pauseAndPileUp(c *crowd, name string) {
	over, count, pause := c.grpcConnection(), c.between(1000, 5000), c.milliseconds(300, 1500)
	if c.oneIn(3) {
		count, pause = 30_000, 2500*time.Millisecond
	}
	c.reader(func() {
		c.pauseLeader(pause, func() {
			for number, get := range c.sendGets(forever, over, count) {
				c.call(numbered(over.label(name), number), get.digest)
			}
		})
	})
}

func pauseAndCancel(c *crowd, name string) {
	over, count := c.grpcConnection(), c.between(5000, 8000)
	c.reader(func() { c.pauseLeader(1500*time.Millisecond, func() { c.cancelGets(name, over, count) }) })
}

func canceller(c *crowd, name string) {
	over, count := c.grpcConnection(), c.between(2000, 8000)
	c.reader(func() { c.cancelGets(name, over, count) })
}

// cancelGets takes back many gets at once. The other calls of their connection must not suffer.
func (c *crowd) cancelGets(name string, over connection, count int) {
	var putting sync.WaitGroup
	putting.Go(func() { c.put(over.label(name)+" put", over, putOf(name, 100)) })
	ctx, cancel := context.WithCancel(forever)
	c.sendGets(ctx, over, count)
	time.Sleep(100 * time.Millisecond) // gRPC drops a cancelled request that it has not yet written
	cancel()
	putting.Wait()
	c.list(over.label(name)+" get", over, getOf(name))
}
