package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// No call has a deadline. Only the guard in main judges time.
var forever = context.Background()

type crowd struct {
	report
	random    *rand.Rand // drawn from only before the start, and by one goroutine
	endpoints []string
	leader    int
	load      int

	operator  grpcClient
	shared    []connection
	tables    []table
	feed      table
	overtakes bool // compactions go up to the current revision

	started, resumed chan struct{}
	readers, paused  sync.WaitGroup
	historians       sync.WaitGroup // readers that a compaction could overtake on any server
}

// A role draws one client, and schedules its work with `reader`, `historian` or `afterReaders`.
type role struct {
	name string
	draw func(c *crowd, name string)
}

var lightRoles = []role{
	{"writer", writer},
	{"lister", lister},
	{"streamer", streamer},
	{"watcher", watcher},
	{"history-watcher", historyWatcher},
	{"slow-lister", slowLister},
	{"slow-watcher", slowWatcher},
	{"slow-writer", slowWriter},
	{"lease-holder", leaseHolder},
	{"quitter", quitter},
}

// Each of these asks for `load` bytes at once, or sends them.
var heavyRoles = []role{
	{"paused-watchers", pausedWatchers},
	{"paused-lists", pausedLists},
	{"paused-streams", pausedStreams},
	{"streams-in-turn", streamsInTurn},
	{"stalled-puts", stalledPuts},
	{"put-burst", putBurst},
	{"list-burst", listBurst},
}

func (c *crowd) run() error {
	c.operator = grpcClient{dialGRPC(c.endpoints[0], link{}, false)}
	if err := c.fill(); err != nil {
		return err
	}
	c.draw()
	close(c.started)
	c.readers.Wait()
	c.listOnceMore()
	close(c.resumed)
	c.paused.Wait()
	return nil
}

func (c *crowd) draw() {
	distant := link{delay: c.milliseconds(2, 15)}
	c.shared = []connection{c.connect(overV3, link{}), c.connect(overGRPC, link{}), c.connect(overV3, distant)}
	c.overtakes = c.oneIn(3)
	c.add(role{"feeder", feeder})
	c.add(role{"compactor", compactor})
	for range c.between(1, 2) {
		c.add(pick(c, heavyRoles...))
	}
	for range c.between(6, 12) {
		c.add(pick(c, lightRoles...))
	}
	if len(c.endpoints) > 1 {
		c.add(pick(c, role{"pause-and-pile-up", pauseAndPileUp}, role{"pause-and-cancel", pauseAndCancel}))
	} else if c.oneIn(4) {
		c.add(role{"canceller", canceller})
	}
}

func (c *crowd) add(r role) {
	r.draw(c, c.addRole(r.name))
}

// reader schedules work that must end while the paused streams are still unread.
func (c *crowd) reader(work func()) {
	delay := c.milliseconds(0, 600)
	c.readers.Go(func() {
		<-c.started
		time.Sleep(delay)
		work()
	})
}

// historian schedules a reader that no compaction overtakes.
func (c *crowd) historian(work func()) {
	c.historians.Add(1)
	c.reader(func() {
		defer c.historians.Done()
		work()
	})
}

func (c *crowd) afterReaders(work func()) {
	c.paused.Go(func() {
		<-c.resumed
		work()
	})
}

func (c *crowd) between(least, most int) int {
	return least + c.random.IntN(most-least+1)
}

func (c *crowd) milliseconds(least, most int) time.Duration {
	return time.Duration(c.between(least, most)) * time.Millisecond
}

func (c *crowd) oneIn(count int) bool {
	return c.random.IntN(count) == 0
}

func pick[T any](c *crowd, choices ...T) T {
	return choices[c.random.IntN(len(choices))]
}

func atOnce(count int, work func(number int)) {
	var all sync.WaitGroup
	for number := range count {
		all.Go(func() { work(number) })
	}
	all.Wait()
}
