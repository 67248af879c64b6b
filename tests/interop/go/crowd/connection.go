package main

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

type client interface {
	put(request *pb.PutRequest) error
	list(ctx context.Context, q query) stream
	rangeStream(ctx context.Context, q query) stream
	watch(request *pb.WatchCreateRequest) stream // returns once the watch is created
	renew(lease int64) (ttl int64, err error)
}

type protocol string

const (
	overV3   protocol = "clientv3"
	overGRPC protocol = "gRPC"
	overJSON protocol = "JSON"
)

type connection struct {
	client
	// lazy uses the same connection. Unlike clientv3, it sends a request at once, and reads only when asked to.
	lazy     client
	protocol protocol
}

func (over connection) label(name string) string {
	return name + " over " + string(over.protocol)
}

// target is the member that the crowd presses on: a follower, if there is one.
func (c *crowd) target() string {
	return c.endpoints[len(c.endpoints)-1]
}

func (c *crowd) connect(kind protocol, path link) connection {
	switch kind {
	case overV3:
		library := dialV3(c.target(), path)
		return connection{library, grpcClient{library.ActiveConnection()}, kind}
	case overGRPC:
		plain := grpcClient{dialGRPC(c.target(), path, path.delay == 0)}
		return connection{plain, plain, kind}
	default:
		web := dialJSON(c.target(), path)
		return connection{web, web, kind}
	}
}

func (c *crowd) anyProtocol() protocol {
	return pick(c, overV3, overGRPC, overJSON)
}

// grpcConnection draws a shared connection, or less often a new one.
func (c *crowd) grpcConnection() connection {
	if c.oneIn(3) {
		return c.connect(pick(c, overV3, overGRPC), link{})
	}
	return pick(c, c.shared...)
}

func (c *crowd) anyConnection() connection {
	if c.oneIn(5) {
		return c.connect(overJSON, link{})
	}
	return c.grpcConnection()
}

// slowConnection draws a new connection that needs some seconds for so many bytes.
func (c *crowd) slowConnection(bytes, seconds int) connection {
	return c.connect(c.anyProtocol(), link{rate: bytes / seconds, delay: pick(c, 0, c.milliseconds(5, 40))})
}

// spread draws the connections of many calls: one for all, or a new one for each of the first 300.
func (c *crowd) spread(calls int, kinds ...protocol) []connection {
	connections := make([]connection, calls)
	connections[0] = c.grpcConnection()
	distinct := pick(c, 1, 300)
	for number := 1; number < calls; number++ {
		if number < distinct {
			connections[number] = c.connect(pick(c, kinds...), link{})
		} else {
			connections[number] = connections[number%distinct]
		}
	}
	return connections
}
