package main

// Clients that move as many bytes as they can. They share the cores with the servers, so they decode no answer.

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

// counting encodes requests as usual, and takes only the length of an answer.
type counting struct{ encoding.CodecV2 }

func (counting) Unmarshal(data mem.BufferSlice, length any) error {
	*length.(*int64) = int64(data.Len())
	return nil
}

func undecoded() []grpc.CallOption {
	return []grpc.CallOption{grpc.ForceCodecV2(counting{encoding.GetCodecV2("proto")}), grpc.MaxCallRecvMsgSize(1<<31 - 1)}
}

// received is the number of bytes that a greedy client has read from its connection.
var received atomic.Int64

type meteredConn struct{ net.Conn }

func (c meteredConn) Read(buffer []byte) (int, error) {
	length, err := c.Conn.Read(buffer)
	received.Add(int64(length))
	return length, err
}

// dialOptions meters the connection of a greedy client, and leaves all others as they are.
func dialOptions() []grpc.DialOption {
	if !strings.HasPrefix(*workload, "greedy-") {
		return nil
	}
	return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return meteredConn{conn}, err
	})}
}

func span(prefix string) (key, end []byte) {
	return []byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))
}

func rangeBytes(ctx context.Context, c *clientv3.Client, request *pb.RangeRequest) (length int64, err error) {
	err = c.ActiveConnection().Invoke(ctx, pb.KV_Range_FullMethodName, request, &length, undecoded()...)
	return length, err
}

// transfer is one call of a greedy client, which adds its bytes to `moved` as they arrive.
type transfer func(ctx context.Context, c *clientv3.Client, client int, moved *atomic.Int64) error

func listPods(ctx context.Context, c *clientv3.Client, _ int, moved *atomic.Int64) error {
	request := &pb.RangeRequest{}
	request.Key, request.RangeEnd = span(pods)
	length, err := rangeBytes(ctx, c, request)
	moved.Add(length)
	return err
}

// streamPods reads the pods as an API server does when it starts.
func streamPods(ctx context.Context, c *clientv3.Client, _ int, moved *atomic.Int64) error {
	request := &pb.RangeRequest{}
	request.Key, request.RangeEnd = span(pods)
	return receive(ctx, c, pb.KV_RangeStream_FullMethodName, request, moved, 1<<62)
}

// watchPods reads the history of the pods from its start, until it has as many bytes as `fill` wrote.
func watchPods(ctx context.Context, c *clientv3.Client, _ int, moved *atomic.Int64) error {
	create := &pb.WatchCreateRequest{StartRevision: 1}
	create.Key, create.RangeEnd = span(pods)
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
	return receive(ctx, c, pb.Watch_Watch_FullMethodName, request, moved, int64(*keys)*int64(*size))
}

func putLarge(ctx context.Context, c *clientv3.Client, client int, moved *atomic.Int64) error {
	_, err := c.Put(ctx, fmt.Sprint("/registry/configmaps/", client), value())
	if err == nil {
		moved.Add(int64(*size))
	}
	return err
}

// receive sends one request, and reads answers until the stream ends or they have `enough` bytes.
func receive(ctx context.Context, c *clientv3.Client, method string, request any, moved *atomic.Int64, enough int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	kind := &grpc.StreamDesc{ServerStreams: true, ClientStreams: method == pb.Watch_Watch_FullMethodName}
	stream, err := c.ActiveConnection().NewStream(ctx, kind, method, undecoded()...)
	if err == nil {
		err = stream.SendMsg(request)
	}
	for err == nil && enough > 0 {
		var length int64
		err = stream.RecvMsg(&length)
		moved.Add(length)
		enough -= length
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// greedy repeats op from -clients loops for -seconds. Its operations are bytes.
func greedy(ctx context.Context, c *clientv3.Client, op transfer) Result {
	value()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var moved, failed atomic.Int64
	result := once(func() int {
		for client := range *clients {
			go func() {
				for ctx.Err() == nil {
					if op(ctx, c, client, &moved) != nil && ctx.Err() == nil {
						failed.Add(1)
						time.Sleep(10 * time.Millisecond)
					}
				}
			}()
		}
		pause()
		if *workload == "greedy-puts" {
			return int(moved.Load())
		}
		// Whole answers alone would understate a server that sends many large ones side by side.
		return int(received.Load())
	})
	result.Errors = failed.Load()
	return result
}

// single does op once. Its operations are bytes.
func single(ctx context.Context, c *clientv3.Client, op transfer) Result {
	return once(func() int {
		var moved atomic.Int64
		check(op(ctx, c, 0, &moved))
		return int(moved.Load())
	})
}
