package main

import "time"

// About so many of a role's paused streams are read in the end. The others are leaked, which saves time.
const resumedStreams = 8

// pause opens streams and leaves them unread until all readers have finished.
func (c *crowd) pause(name string, connections []connection, open func(number int) stream) {
	step := max(1, len(connections)/resumedStreams)
	allowed := excuses{Unread: true, Overtaken: c.overtakes}
	for number, over := range connections {
		var unread stream
		c.historian(func() { unread = open(number) })
		if number%step == 0 {
			c.afterReaders(func() { c.excusedCall(numbered(over.label(name), number), allowed, unread.digest) })
		}
	}
}

// JSON is rare among many connections, because it is dear.
var mostlyGRPC = []protocol{overGRPC, overGRPC, overGRPC, overGRPC, overGRPC, overV3, overV3, overJSON}

func pausedWatchers(c *crowd, name string) {
	t, count := c.feed, c.load/(600*kib) // a member holds only a part of each watcher's events
	if c.oneIn(4) {
		t = c.tables[1]
		count = c.load/t.bytes() + 1
	}
	connections := c.spread(count, mostlyGRPC...)
	watches := make([]stream, count)
	atOnce(count, func(number int) { watches[number] = connections[number].lazy.watch(t.events()).until(t.count) })
	c.pause(name, connections, func(number int) stream { return watches[number] })
}

func pausedLists(c *crowd, name string) {
	t := pick(c, c.tables...)
	q, connections := t.query(pick(c, queryKinds...)), c.spread(c.load/t.bytes()+1, mostlyGRPC...)
	c.pause(name+" "+q.kind, connections, func(number int) stream { return connections[number].lazy.list(forever, q) })
}

func pausedStreams(c *crowd, name string) {
	t := pick(c, c.tables...)
	connections := c.spread(c.load/t.bytes()+1, overGRPC, overV3)
	c.pause(name, connections, func(number int) stream { return connections[number].lazy.rangeStream(forever, t.all()) })
}

// streamsInTurn opens RangeStreams on one connection, and reads one after the other.
func streamsInTurn(c *crowd, name string) {
	over, t, backwards := c.grpcConnection(), pick(c, c.tables[1:]...), c.oneIn(2)
	streams := make([]stream, c.load/t.bytes()+1)
	c.historian(func() {
		for number := range streams {
			if backwards {
				number = len(streams) - 1 - number
			}
			streams[number] = over.rangeStream(forever, t.all())
		}
		time.Sleep(300 * time.Millisecond)
		for turn, each := range streams {
			c.excusedCall(numbered(over.label(name), turn), excuses{Unread: turn > 0}, each.digest)
		}
	})
}

// stalledPuts sends most of some large puts, and never the rest. Only the effect on others is compared.
func stalledPuts(c *crowd, name string) {
	for range c.load / mib {
		over := c.connect(pick(c, mostlyGRPC...), link{stallAfter: mib})
		c.reader(func() { go over.put(putOf(name, largestValue)) })
	}
}

// putBurst sends many puts at once, and a large one among them.
func putBurst(c *crowd, name string) {
	t := table{prefix: name + "/", size: pick(c, 30_000, 80_000, 400_000, largestValue)}
	load := c.load
	if len(c.endpoints) > 1 {
		load = min(load, 72*mib) // with more, members that share a machine come near the timeout of a write
	}
	t.count = min(load/t.size, 4000) // Go etcd refuses writes while 5,000 wait to be applied
	connections := c.spread(t.count, mostlyGRPC...)
	first := connections[0]
	c.reader(func() { c.put(first.label(name+" large"), first, putOf(name, largestValue)) })
	c.reader(func() {
		atOnce(t.count, func(number int) {
			over := connections[number]
			c.put(numbered(over.label(name), number), over, putOf(t.key(number), t.size))
		})
		some := t.all()
		some.Limit = int64(4 * mib / t.size)
		c.list(first.label(name+" list"), first, some)
	})
}

func listBurst(c *crowd, name string) {
	t := pick(c, c.tables...)
	connections := c.spread(c.load/t.bytes()+1, mostlyGRPC...)
	queries := make([]query, len(connections))
	for number := range queries {
		queries[number] = t.query(pick(c, queryKinds...))
	}
	c.reader(func() {
		atOnce(len(queries), func(number int) {
			over, q := connections[number], queries[number]
			c.list(numbered(over.label(name+" "+q.kind), number), over, q)
		})
	})
}
