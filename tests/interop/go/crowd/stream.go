package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A stream reads the next message of any answer, and returns io.EOF after the last.
type stream func() (*pb.RangeResponse, error)

func failed(err error) stream {
	return func() (*pb.RangeResponse, error) { return nil, err }
}

// digest reads to the end. Its result depends neither on revisions nor on where the messages were cut.
func (next stream) digest() (string, error) {
	sum := crc32.NewIEEE()
	keys, count, more := 0, int64(0), false
	for {
		message, err := next()
		if err == io.EOF {
			return fmt.Sprintf("%d keys, count %d, more %t, sum %08x", keys, count, more, sum.Sum32()), nil
		}
		if err != nil {
			return "", err
		}
		for _, kv := range message.Kvs {
			fmt.Fprintf(sum, "%s %d %d ", kv.Key, kv.Version, len(kv.Value))
			sum.Write(kv.Value)
		}
		keys, count, more = keys+len(message.Kvs), message.Count, message.More
	}
}

// until ends a stream after so many keys.
func (next stream) until(keys int) stream {
	return func() (*pb.RangeResponse, error) {
		if keys <= 0 {
			return nil, io.EOF
		}
		message, err := next()
		keys -= len(message.GetKvs())
		return message, err
	}
}

// once ends a stream after its first message.
func once(next stream) stream {
	return func() (*pb.RangeResponse, error) {
		message, err := next()
		next = failed(io.EOF)
		return message, err
	}
}

func (next stream) paced(pause time.Duration) stream {
	return func() (*pb.RangeResponse, error) {
		time.Sleep(pause)
		return next()
	}
}

// created reads a watch's first message.
func created(next stream) stream {
	if _, err := next(); err != nil {
		return failed(err)
	}
	return next
}

func keysOf(events []*mvccpb.Event) *pb.RangeResponse {
	message := &pb.RangeResponse{}
	for _, event := range events {
		message.Kvs = append(message.Kvs, event.Kv)
	}
	return message
}

func watchCancelled(compactRevision int64, reason string) error {
	if compactRevision != 0 {
		reason = "required revision has been compacted"
	}
	return fmt.Errorf("watch cancelled: %s", reason)
}
