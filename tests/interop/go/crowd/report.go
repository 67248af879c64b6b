package main

import (
	"encoding/json"
	"fmt"
	"os"
	"sync"

	"google.golang.org/grpc/status"
)

// excuses say which failures a call's own client has invited.
type excuses struct {
	Unread    bool `json:"unread,omitempty"`    // it stopped reading the stream
	Overtaken bool `json:"overtaken,omitempty"` // a compaction passed the stream meanwhile
}

type outcome struct {
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	excuses
}

type report struct {
	lock  sync.Mutex
	Roles []string           `json:"roles"`
	Calls map[string]outcome `json:"calls"`
}

func (r *report) call(name string, do func() (string, error)) {
	r.excusedCall(name, excuses{}, do)
}

func (r *report) excusedCall(name string, allowed excuses, do func() (string, error)) {
	r.note(name, outcome{Error: "never ended"})
	result, err := do()
	if err != nil {
		r.note(name, outcome{Error: describe(err), excuses: allowed})
	} else {
		r.note(name, outcome{Result: result})
	}
}

func (r *report) note(name string, seen outcome) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.Calls[name] = seen
}

// addRole returns a unique name for one more client in this role.
func (r *report) addRole(role string) string {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.Roles = append(r.Roles, role)
	return fmt.Sprintf("%s-%d", role, len(r.Roles))
}

func (r *report) print() {
	r.lock.Lock()
	defer r.lock.Unlock()
	must(os.Stdout.Write(must(json.Marshal(r))))
}

// numbered names one of a series of calls. The driver sums up a series in one line.
func numbered(name string, number int) string {
	return fmt.Sprintf("%s #%d", name, number)
}

func describe(err error) string {
	if found, ok := status.FromError(err); ok {
		return fmt.Sprintf("%s: %s", found.Code(), found.Message())
	}
	return err.Error()
}
