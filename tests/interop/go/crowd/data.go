package main

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	largestValue = 1_400_000
	oldRevisions = 6 // come before the tables, and no client needs them
)

var noise = func() []byte {
	data := make([]byte, mib+largestValue)
	must(rand.NewChaCha8([32]byte{}).Read(data))
	return data
}()

// putOf returns a put whose value follows from its key and size.
func putOf(key string, size int) *pb.PutRequest {
	start := crc32.ChecksumIEEE([]byte(key)) % mib
	return &pb.PutRequest{Key: []byte(key), Value: noise[start:][:size]}
}

// A table is a prefix whose keys are each written once.
type table struct {
	prefix      string
	count, size int
	revision    int64 // of its first key
}

func (t table) bytes() int            { return t.count * t.size }
func (t table) key(number int) string { return fmt.Sprintf("%s%05d", t.prefix, number) }
func (t table) end() []byte           { return []byte(clientv3.GetPrefixRangeEnd(t.prefix)) }

func (t table) all() query {
	return query{kind: "plain", RangeRequest: &pb.RangeRequest{Key: []byte(t.prefix), RangeEnd: t.end()}}
}

// events asks for the table's events from its first one, or from now if it is not yet written.
func (t table) events() *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(t.prefix), RangeEnd: t.end(), StartRevision: t.revision}
}

type query struct {
	*pb.RangeRequest
	kind string
}

var queryKinds = []string{"plain", "sorted", "filtered", "limited", "txn"}

func (t table) query(kind string) query {
	q := t.all()
	q.kind = kind
	switch kind {
	case "sorted":
		q.SortTarget, q.SortOrder = pb.RangeRequest_KEY, pb.RangeRequest_DESCEND
	case "filtered":
		q.MinModRevision = t.revision + 1
	case "limited":
		q.Limit = int64(t.count - 1)
	}
	return q
}

func getOf(key string) query {
	return query{kind: "get", RangeRequest: &pb.RangeRequest{Key: []byte(key)}}
}

// fill writes the tables that clients list.
func (c *crowd) fill() error {
	for range oldRevisions {
		if err := c.operator.put(putOf("/old", 10*kib)); err != nil {
			return err
		}
	}
	c.tables = []table{
		{prefix: "/small/", count: c.between(1500, 2500), size: c.between(700, 1300)},
		{prefix: "/medium/", count: c.between(150, 250), size: c.between(15, 30) * kib},
		{prefix: "/large/", count: c.between(5, 7), size: c.between(900_000, largestValue)},
	}
	// Go etcd queues 128 responses for a stream, so no compaction overtakes a sole watcher of fewer events.
	c.feed = table{prefix: "/feed/", count: 100, size: c.between(25, 60) * kib}
	for index := range c.tables {
		if err := c.write(&c.tables[index]); err != nil {
			return err
		}
	}
	return nil
}

func (c *crowd) write(t *table) error {
	step := min(100, largestValue/t.size)
	for first := 0; first < t.count; first += step {
		txn := &pb.TxnRequest{}
		for number := first; number < min(first+step, t.count); number++ {
			put := &pb.RequestOp_RequestPut{RequestPut: putOf(t.key(number), t.size)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: put})
		}
		response, err := c.operator.kv().Txn(forever, txn)
		if err != nil {
			return err
		}
		if first == 0 {
			t.revision = response.Header.Revision
		}
	}
	return nil
}
