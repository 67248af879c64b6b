// Uses etcd's Go client with its defaults, as the programs around one member do.
//
// It prints "ready" when its watchers are in place. For each line of input it then makes its calls, and prints a line
// of JSON with what each caller and watcher has seen. tests/comparison/views.py describes that form.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	served = "is served"
	// Shorter than a member's own timeout, after which the client would repeat a read at a member of chance.
	callTimeout = 6 * time.Second
)

var (
	member   = flag.String("member", "", "the endpoint of the member that is observed")
	all      = flag.String("all", "", "all endpoints, with commas between them")
	nginx    = flag.String("nginx", "", "addresses of nginx, each of which balances by itself")
	patience = flag.Duration("patience", 0, "for an event, or for a member's own timeout")
)

// A bystander returns what it sees now.
type bystander func() []string

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// connect returns a client that has had responses from that many members.
func connect(endpoints string, members int) *etcd.Client {
	client := must(etcd.New(etcd.Config{Endpoints: strings.Split(endpoints, ","), Logger: zap.NewNop()}))
	for reached := map[uint64]bool{}; len(reached) < members; {
		reached[must(client.Get(context.Background(), "busy")).Header.MemberId] = true
	}
	return client
}

func look(bystanders map[string]bystander) map[string][]string {
	var lock sync.Mutex
	var looking sync.WaitGroup
	view := map[string][]string{}
	for name, sees := range bystanders {
		looking.Go(func() {
			seen := sees()
			lock.Lock()
			defer lock.Unlock()
			view[name] = seen
		})
	}
	looking.Wait()
	return view
}

// caller makes a call that many times, in quick succession so that each member gets its turn.
func caller(times int, timeout time.Duration, call func(context.Context) error) bystander {
	return func() []string {
		var calling sync.WaitGroup
		outcomes := make([]string, times)
		for i := range outcomes {
			calling.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				err := call(ctx)
				switch deadline, _ := ctx.Deadline(); {
				case err == nil:
					outcomes[i] = served
				case time.Now().After(deadline): // the text depends on whose timer was first
					outcomes[i] = "times out"
				default:
					outcomes[i] = "fails: " + err.Error()
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		calling.Wait()
		return outcomes
	}
}

func errorOf[T any](_ T, err error) error { return err }

func main() {
	flag.Parse()
	ctx := context.Background()
	local, balancers := connect(*member, 1), strings.Split(*nginx, ",")
	bystanders := watchers(local, map[string]*etcd.Client{
		"one endpoint": local, "all endpoints": connect(*all, 3), "nginx": connect(balancers[0], 3),
	})
	lease := must(local.Grant(ctx, 3600)).ID
	calls := map[string]func(context.Context, *etcd.Client) error{
		"get": func(ctx context.Context, client *etcd.Client) error {
			return errorOf(client.Get(ctx, "busy"))
		},
		"serializable get": func(ctx context.Context, client *etcd.Client) error {
			return errorOf(client.Get(ctx, "busy", etcd.WithSerializable()))
		},
		"put": func(ctx context.Context, client *etcd.Client) error {
			return errorOf(client.Put(ctx, "unwatched", ""))
		},
		"put that requires a leader": func(ctx context.Context, client *etcd.Client) error {
			return errorOf(client.Put(etcd.WithRequireLeader(ctx), "unwatched", ""))
		},
		"new watch that requires a leader": func(ctx context.Context, client *etcd.Client) error {
			stream := etcd.NewWatcher(client)
			defer stream.Close()
			created := <-stream.Watch(etcd.WithRequireLeader(ctx), "busy", etcd.WithCreatedNotify())
			return cmp.Or(created.Err(), ctx.Err())
		},
		"renewal": func(ctx context.Context, client *etcd.Client) error {
			return errorOf(client.KeepAliveOnce(ctx, lease))
		},
	}
	for kind, call := range calls {
		add := func(route string, client *etcd.Client, times int) {
			timeout := callTimeout
			if kind == "renewal" && client == local {
				timeout = *patience // for "no leader"
			}
			bystanders[route+": "+kind] = caller(times, timeout, func(ctx context.Context) error { return call(ctx, client) })
		}
		add("one endpoint", local, 1)
		// With a shared client or balancer, one kind of call might always get the same member.
		add("all endpoints", connect(*all, 3), 6)
		balancers = balancers[1:]
		add("nginx", connect(balancers[0], 3), 6)
	}
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println(string(must(json.Marshal(look(bystanders)))))
	}
}
