// everycall makes each kind of call several times, so that each meets every endpoint. It exits at the first error.
//
// Its arguments are the endpoints, the certificate of their authority, root's password and an unused key. It is built
// with several releases of etcd's client, whose log of failed attempts goes to standard error.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	rounds  = 6
	timeout = 30 * time.Second
)

func check(what string, err error) {
	if err != nil {
		log.Fatal(what, ": ", err)
	}
}

// repeat makes a call in each round. Half of the calls require a leader if mayRequireLeader.
func repeat(what string, mayRequireLeader bool, call func(context.Context) error) {
	for round := 0; round < rounds; round++ {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if mayRequireLeader && round >= rounds/2 {
			ctx = clientv3.WithRequireLeader(ctx)
		}
		check(what, call(ctx))
		cancel()
	}
}

func errorOf(_ interface{}, err error) error { return err }

func main() {
	endpoints, password, key := strings.Split(os.Args[1], ","), os.Args[3], os.Args[4]
	authority, err := os.ReadFile(os.Args[2])
	check("authority", err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(authority)
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: trust, Username: "root", Password: password, DialTimeout: timeout,
	})
	check("connect", err)
	lease, err := c.Grant(context.Background(), 600)
	check("grant", err)

	repeat("login", true, func(ctx context.Context) error { return errorOf(c.Authenticate(ctx, "root", password)) })
	repeat("get", true, func(ctx context.Context) error { return errorOf(c.Get(ctx, key)) })
	repeat("put", true, func(ctx context.Context) error { return errorOf(c.Put(ctx, key, "value")) })
	repeat("txn", true, func(ctx context.Context) error {
		return errorOf(c.Txn(ctx).Then(clientv3.OpPut(key, "value")).Commit())
	})
	repeat("alarms", true, func(ctx context.Context) error { return errorOf(c.AlarmList(ctx)) })
	repeat("renewal", true, func(ctx context.Context) error { return errorOf(c.KeepAliveOnce(ctx, lease.ID)) })
	repeat("watch", false, func(ctx context.Context) error {
		answer := <-clientv3.NewWatcher(c).Watch(ctx, key, clientv3.WithRev(1))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return answer.Err()
	})
}
