package main

import (
	"context"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

type v3Client struct{ *clientv3.Client }

func dialV3(address string, path link) v3Client {
	return v3Client{must(clientv3.New(clientv3.Config{
		Endpoints:   []string{address},
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(path.dial)},
	}))}
}

func (q query) options() []clientv3.OpOption {
	return []clientv3.OpOption{
		clientv3.WithRange(string(q.RangeEnd)),
		clientv3.WithLimit(q.Limit),
		clientv3.WithMinModRev(q.MinModRevision),
		clientv3.WithSort(clientv3.SortTarget(q.SortTarget), clientv3.SortOrder(q.SortOrder)),
	}
}

func (v v3Client) put(request *pb.PutRequest) error {
	lease := clientv3.WithLease(clientv3.LeaseID(request.Lease))
	_, err := v.Put(forever, string(request.Key), string(request.Value), lease)
	return err
}

func (v v3Client) list(ctx context.Context, q query) stream {
	return once(func() (*pb.RangeResponse, error) {
		if q.kind != "txn" {
			response, err := v.Get(ctx, string(q.Key), q.options()...)
			return (*pb.RangeResponse)(response), err
		}
		response, err := v.Txn(ctx).Then(clientv3.OpGet(string(q.Key), q.options()...)).Commit()
		if err != nil {
			return nil, err
		}
		return response.Responses[0].GetResponseRange(), nil
	})
}

func (v v3Client) rangeStream(ctx context.Context, q query) stream {
	responses, err := v.GetStream(ctx, string(q.Key), q.options()...)
	if err != nil {
		return failed(err)
	}
	return func() (*pb.RangeResponse, error) {
		response, open := <-responses
		if !open {
			return nil, io.EOF
		}
		return response.RangeResponse, response.Err()
	}
}

func (v v3Client) watch(request *pb.WatchCreateRequest) stream {
	responses := v.Watch(forever, string(request.Key), clientv3.WithRange(string(request.RangeEnd)),
		clientv3.WithRev(request.StartRevision), clientv3.WithCreatedNotify())
	return created(func() (*pb.RangeResponse, error) {
		response, open := <-responses
		if !open {
			return nil, io.EOF
		}
		return keysOf(response.Events), response.Err()
	})
}

func (v v3Client) renew(lease int64) (int64, error) {
	response, err := v.KeepAliveOnce(forever, clientv3.LeaseID(lease))
	if err != nil {
		return 0, err
	}
	return response.TTL, nil
}
