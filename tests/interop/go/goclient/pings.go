package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"
	_ "unsafe" // for go:linkname

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	pingInterval = 50 * time.Millisecond
	pingsAwaited = 12 // a server with a ping policy ends the connection at the fourth
	largeValue   = 1 << 20
)

// gRPC pings at most every 10 s. Its own tests lower that limit through this variable.
//
//go:linkname shortestPingInterval google.golang.org/grpc/internal.KeepaliveMinPingTime
var shortestPingInterval time.Duration

// observed is a connection that reports its reads and its end. While it is idle, each read answers a ping.
type observed struct {
	net.Conn
	reads chan<- struct{}
	ended context.CancelCauseFunc
}

func (c observed) Read(into []byte) (int, error) {
	count, err := c.Conn.Read(into)
	select {
	case c.reads <- struct{}{}:
	default:
	}
	return count, err
}

func (c observed) Close() error {
	c.ended(errors.New("the connection has ended"))
	return c.Conn.Close()
}

// pingOverTLS keeps one connection through pings without a stream, pings beside a watch, and large values.
func pingOverTLS(endpoint, caFile string) error {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca)
	limited, cancel := context.WithTimeout(context.Background(), stepTime)
	defer cancel()
	ctx, ended := context.WithCancelCause(limited)
	defer ended(nil)
	reads := make(chan struct{})
	dial := func(dialing context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(dialing, "tcp", address)
		return observed{conn, reads, ended}, err
	}
	idle := func(when string) error {
		for range pingsAwaited {
			select {
			case <-reads:
			case <-ctx.Done():
				return fmt.Errorf("pings %s: %w", when, context.Cause(ctx))
			}
		}
		return nil
	}

	shortestPingInterval = pingInterval
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            []string{endpoint},
		TLS:                  &tls.Config{RootCAs: trusted},
		DialKeepAliveTime:    pingInterval,
		DialKeepAliveTimeout: stepTime,
		PermitWithoutStream:  true,
		DialOptions:          []grpc.DialOption{grpc.WithContextDialer(dial)},
		Logger:               zap.NewNop(),
	})
	if err != nil {
		return err
	}
	defer client.Close()
	before, after := strings.Repeat("b", largeValue), strings.Repeat("a", largeValue)
	put, err := client.Put(ctx, "large", before)
	if err != nil {
		return err
	}
	if err := idle("without a stream"); err != nil {
		return err
	}
	events := client.Watch(ctx, "large", clientv3.WithRev(put.Header.Revision+1), clientv3.WithPrevKV())
	if err := idle("beside a watch"); err != nil {
		return err
	}
	if _, err := client.Put(ctx, "large", after); err != nil {
		return err
	}
	found, err := take(ctx, events, 1)
	if err != nil {
		return err
	}
	return first(expect("the event is whole", found[0] == "PUT large="+after+"("+before+")", true), context.Cause(ctx))
}
