package main

import (
	"context"
	"io"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

type grpcClient struct{ *grpc.ClientConn }

// dialGRPC connects. If `narrow`, the streams' windows do not grow with the bandwidth.
func dialGRPC(address string, path link, narrow bool) *grpc.ClientConn {
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(path.dial),
	}
	if narrow {
		options = append(options, grpc.WithStaticStreamWindowSize(64*kib), grpc.WithStaticConnWindowSize(mib))
	}
	return must(grpc.NewClient("passthrough:///"+address, options...))
}

func (g grpcClient) kv() pb.KVClient {
	return pb.NewKVClient(g)
}

// open sends one request, and returns a function that receives a message.
func (g grpcClient) open(ctx context.Context, method string, kind grpc.StreamDesc, request any) func(any) error {
	call, err := g.NewStream(ctx, &kind, "/etcdserverpb."+method, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err == nil {
		err = call.SendMsg(request)
	}
	if err != nil && err != io.EOF { // after io.EOF, receiving tells the status
		return func(any) error { return err }
	}
	return call.RecvMsg
}

var (
	unary      = grpc.StreamDesc{}
	downstream = grpc.StreamDesc{ServerStreams: true}
	bothWays   = grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
)

func (g grpcClient) put(request *pb.PutRequest) error {
	_, err := g.kv().Put(forever, request)
	return err
}

func (g grpcClient) list(ctx context.Context, q query) stream {
	if q.kind == "txn" {
		return g.listInTxn(ctx, q)
	}
	receive := g.open(ctx, "KV/Range", unary, q.RangeRequest)
	return once(func() (*pb.RangeResponse, error) {
		response := &pb.RangeResponse{}
		return response, receive(response)
	})
}

func (g grpcClient) listInTxn(ctx context.Context, q query) stream {
	operation := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q.RangeRequest}}
	receive := g.open(ctx, "KV/Txn", unary, &pb.TxnRequest{Success: []*pb.RequestOp{operation}})
	return once(func() (*pb.RangeResponse, error) {
		response := &pb.TxnResponse{}
		if err := receive(response); err != nil {
			return nil, err
		}
		return response.Responses[0].GetResponseRange(), nil
	})
}

func (g grpcClient) rangeStream(ctx context.Context, q query) stream {
	receive := g.open(ctx, "KV/RangeStream", downstream, q.RangeRequest)
	return func() (*pb.RangeResponse, error) {
		response := &pb.RangeStreamResponse{}
		err := receive(response)
		return response.RangeResponse, err
	}
}

func (g grpcClient) watch(request *pb.WatchCreateRequest) stream {
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
	receive := g.open(forever, "Watch/Watch", bothWays, create)
	return created(func() (*pb.RangeResponse, error) {
		response := &pb.WatchResponse{}
		err := receive(response)
		if response.Canceled {
			err = watchCancelled(response.CompactRevision, response.CancelReason)
		}
		return keysOf(response.Events), err
	})
}

func (g grpcClient) renew(lease int64) (int64, error) {
	ctx, cancel := context.WithCancel(forever)
	defer cancel()
	receive := g.open(ctx, "Lease/LeaseKeepAlive", bothWays, &pb.LeaseKeepAliveRequest{ID: lease})
	response := &pb.LeaseKeepAliveResponse{}
	err := receive(response)
	return response.TTL, err
}
