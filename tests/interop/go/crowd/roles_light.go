package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const leaseSeconds = 3600 // so that no lease ends because the machine is slow

func (c *crowd) put(name string, over client, request *pb.PutRequest) {
	c.call(name, func() (string, error) { return "", over.put(request) })
}

func (c *crowd) list(name string, over client, q query) {
	c.call(name, func() (string, error) { return over.list(forever, q).digest() })
}

func writer(c *crowd, name string) {
	over, pause := c.anyConnection(), c.milliseconds(0, 80)
	sizes := make([]int, c.between(5, 15))
	for number := range sizes {
		sizes[number] = c.between(0, pick(c, 10, kib, 40*kib, 200*kib, largestValue))
	}
	c.reader(func() {
		for number, size := range sizes {
			c.put(numbered(over.label(name)+" put", number), over, putOf(name, size))
			c.list(numbered(over.label(name)+" get", number), over, getOf(name))
			time.Sleep(pause)
		}
	})
}

func slowWriter(c *crowd, name string) {
	over := c.slowConnection(largestValue, c.between(1, 2))
	c.reader(func() {
		c.put(over.label(name), over, putOf(name, largestValue))
		c.list(name+" get", c.operator, getOf(name))
	})
}

func lister(c *crowd, name string) {
	over := c.anyConnection()
	for number := range c.between(1, 3) {
		q := pick(c, c.tables...).query(pick(c, queryKinds...))
		c.reader(func() { c.list(numbered(over.label(name+" "+q.kind), number), over, q) })
	}
}

func slowLister(c *crowd, name string) {
	t := pick(c, c.tables...)
	over, q := c.slowConnection(t.bytes(), c.between(1, 3)), t.query(pick(c, queryKinds...))
	c.reader(func() { c.list(over.label(name+" "+q.kind), over, q) })
}

// listOnceMore runs when the paused streams hold all that they ever will.
func (c *crowd) listOnceMore() {
	connections := []connection{c.shared[0], c.shared[1], c.connect(overJSON, link{})}
	atOnce(len(connections), func(number int) {
		over := connections[number]
		c.list(over.label("last sorted list"), over, c.tables[0].query("sorted"))
		c.put(over.label("last put"), over, putOf("/last", 200*kib))
	})
}

func streamer(c *crowd, name string) {
	t := pick(c, c.tables...)
	over, q, pause := c.grpcConnection(), t.query(pick(c, "plain", "limited")), c.milliseconds(0, 30)
	c.historian(func() { c.call(over.label(name), over.rangeStream(forever, q).paced(pause).digest) })
}

// feeder writes what the live watchers get. They are all created before the start.
func feeder(c *crowd, name string) {
	c.historian(func() {
		for number := range c.feed.count {
			c.put(numbered(name, number), c.operator, putOf(c.feed.key(number), c.feed.size))
		}
	})
}

func watcher(c *crowd, name string) {
	over := c.anyConnection()
	events := over.watch(c.feed.events()).until(c.feed.count).paced(c.milliseconds(0, 15))
	schedule := c.reader
	if over.protocol == overV3 { // its watchers share one stream, whose queue can overflow in Go etcd too
		schedule = c.historian
	}
	schedule(func() { c.call(over.label(name), events.digest) })
}

func slowWatcher(c *crowd, name string) {
	seconds := 2
	if c.overtakes {
		seconds = 6 // still reading long after the compaction
	}
	over := c.slowConnection(c.feed.bytes(), seconds)
	events := over.watch(c.feed.events()).until(c.feed.count)
	c.reader(func() { c.call(over.label(name), events.digest) })
}

func historyWatcher(c *crowd, name string) {
	over, t, pause := c.anyConnection(), pick(c, c.tables...), c.milliseconds(0, 30)
	c.historian(func() {
		c.call(over.label(name), func() (string, error) {
			return over.watch(t.events()).until(t.count).paced(pause).digest()
		})
	})
}

func leaseHolder(c *crowd, name string) {
	over, request := c.anyConnection(), putOf(name, 10)
	c.call(name+" grant", func() (string, error) {
		lease, err := pb.NewLeaseClient(c.operator).LeaseGrant(forever, &pb.LeaseGrantRequest{TTL: leaseSeconds})
		request.Lease = lease.GetID()
		return "", err
	})
	c.reader(func() {
		c.put(over.label(name)+" put", over, request)
		for number := range 10 {
			c.call(numbered(over.label(name)+" renewal", number), func() (string, error) {
				ttl, err := over.renew(request.Lease)
				return fmt.Sprint(ttl), err
			})
			time.Sleep(100 * time.Millisecond)
		}
		c.list(over.label(name)+" get", over, getOf(name))
	})
}

// quitter gives up large reads that are under way, and asks again.
func quitter(c *crowd, name string) {
	over, t, patience := c.grpcConnection(), pick(c, c.tables...), c.milliseconds(0, 300)
	q := t.query(pick(c, queryKinds...))
	c.reader(func() {
		ctx, cancel := context.WithCancel(forever)
		over.lazy.list(ctx, q)
		over.lazy.rangeStream(ctx, t.all())
		time.Sleep(patience)
		cancel()
		c.list(over.label(name+" "+q.kind), over, q)
	})
}
