package main

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

// A kind of watcher. The key "busy" changes all the time, and "quiet" only after the fault has settled.
type kind struct {
	key                                                        string
	requiresLeader, progress, previous, fromARevision, atAPeer bool
}

// A watcher has a stream of its own, and checks the shape of all that it receives.
type watcher struct {
	kind
	sync.Mutex
	version  int64 // of its key, as far as it knows
	oddities map[string]bool
	end      string
}

// watchers opens each kind of watcher by each route, at the member of the client local.
func watchers(local *etcd.Client, routes map[string]*etcd.Client) map[string]bystander {
	ctx := context.Background()
	opened := map[string]bystander{}
	add := func(name string, of kind) {
		for route, client := range routes {
			if !of.atAPeer || client != local {
				opened[route+": "+name] = open(client, of, must(local.Get(ctx, of.key))).look
			}
		}
	}
	must(local.Put(ctx, "quiet", ""))
	add("watch from before a compaction", kind{key: "quiet"})
	must(local.Put(ctx, "busy", ""))
	must(local.Compact(ctx, must(local.Put(ctx, "busy", "")).Header.Revision))
	add("watch", kind{key: "busy"})
	add("watch from a revision", kind{key: "busy", fromARevision: true})
	add("watch with previous values", kind{key: "busy", previous: true})
	add("watch that requires a leader", kind{key: "busy", requiresLeader: true})
	add("watch at a peer that requires a leader", kind{key: "busy", requiresLeader: true, atAPeer: true})
	add("watch of a quiet key", kind{key: "quiet"})
	add("watch of a quiet key that requires a leader", kind{key: "quiet", requiresLeader: true})
	add("watch with progress notifications", kind{key: "quiet", progress: true})
	add("watch like Kubernetes' that requires a leader",
		kind{key: "quiet", requiresLeader: true, progress: true, previous: true, fromARevision: true})
	// A client that resumes this one at the revision of its creation gets this put, which preceded it.
	must(local.Put(ctx, "quiet too", ""))
	add("watch that follows a put", kind{key: "quiet too"})
	return opened
}

// open returns a watcher at the member that has sent the key's current state, or at one of its peers.
func open(client *etcd.Client, of kind, current *etcd.GetResponse) *watcher {
	ctx, options := context.Background(), []etcd.OpOption{etcd.WithCreatedNotify()}
	if of.requiresLeader {
		ctx = etcd.WithRequireLeader(ctx)
	}
	if of.progress {
		options = append(options, etcd.WithProgressNotify())
	}
	if of.previous {
		options = append(options, etcd.WithPrevKV())
	}
	if of.fromARevision {
		options = append(options, etcd.WithRev(current.Header.Revision+1))
	}
	for {
		stream := etcd.NewWatcher(client)
		responses := stream.Watch(ctx, of.key, options...)
		if created := <-responses; (created.Header.MemberId != current.Header.MemberId) == of.atAPeer {
			w := &watcher{kind: of, version: current.Kvs[0].Version, oddities: map[string]bool{}}
			go w.receive(responses)
			return w
		}
		stream.Close()
	}
}

func (w *watcher) receive(responses etcd.WatchChan) {
	end := "ends without an error"
	for response := range responses {
		if err := response.Err(); err != nil {
			end = "ends: " + err.Error()
		} else {
			w.check(response.Events)
		}
	}
	w.Lock()
	defer w.Unlock()
	w.end = end
}

func (w *watcher) check(events []*etcd.Event) {
	w.Lock()
	defer w.Unlock()
	if len(events) == 0 && !w.progress {
		w.oddities["got a response without events"] = true
	}
	for _, event := range events {
		switch {
		case string(event.Kv.Key) != w.key || event.Type != etcd.EventTypePut || (event.PrevKv != nil) != w.previous:
			w.oddities["got an event of the wrong shape"] = true
		case event.Kv.Version <= w.version:
			w.oddities["got an old event"] = true
		case event.Kv.Version > w.version+1:
			w.oddities["missed an event"] = true
		}
		w.version = event.Kv.Version
	}
}

func (w *watcher) look() []string {
	w.Lock()
	before := w.version
	w.Unlock()
	time.Sleep(*patience)
	w.Lock()
	defer w.Unlock()
	state := "is silent"
	if w.end != "" {
		state = w.end
	} else if w.version > before {
		state = served
	}
	return append(slices.Collect(maps.Keys(w.oddities)), state)
}
