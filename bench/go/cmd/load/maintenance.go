package main

// An operator's calls, each of which goes through the whole database.

import (
	"context"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// compact returns when the history is gone from the database.
func compact(ctx context.Context, c *clientv3.Client, _ int, _ *atomic.Int64) error {
	current, err := c.Get(ctx, pods)
	if err == nil {
		_, err = c.Compact(ctx, current.Header.Revision, clientv3.WithCompactPhysical())
	}
	return err
}

func hashKeys(ctx context.Context, c *clientv3.Client, _ int, _ *atomic.Int64) error {
	_, err := c.HashKV(ctx, c.Endpoints()[0], 0)
	return err
}

func readSnapshot(ctx context.Context, c *clientv3.Client, _ int, moved *atomic.Int64) error {
	return receive(ctx, c, pb.Maintenance_Snapshot_FullMethodName, &pb.SnapshotRequest{}, moved, 1<<62)
}

func defragmentAlone(ctx context.Context, c *clientv3.Client, _ int, _ *atomic.Int64) error {
	_, err := c.Defragment(ctx, c.Endpoints()[0])
	return err
}

func addLearner(ctx context.Context, c *clientv3.Client, _ int, _ *atomic.Int64) error {
	_, err := c.MemberAddAsLearner(ctx, []string{*peerURL})
	return err
}
