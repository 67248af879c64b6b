package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// jsonClient speaks HTTP/1.1, so each call in progress has a socket of its own.
type jsonClient struct {
	address   string
	transport *http.Transport
}

type object = map[string]any

type jsonKV struct {
	Key, Value []byte
	Version    int64 `json:",string"`
}

// answer has the fields of all responses that the crowd reads.
type answer struct {
	Kvs       []jsonKV
	Count     int64 `json:",string"`
	More      bool
	Responses []struct {
		Range answer `json:"response_range"`
	}
	Result struct {
		Events          []struct{ Kv jsonKV }
		Canceled        bool
		CancelReason    string `json:"cancel_reason"`
		CompactRevision int64  `json:"compact_revision,string"`
		TTL             int64  `json:",string"`
	}
	jsonStatus
	Error jsonStatus // of a stream
}

type jsonStatus struct {
	Code    codes.Code
	Message string
}

func (a answer) err() error {
	if a.Error.Message != "" {
		return status.Error(a.Error.Code, a.Error.Message)
	}
	return status.Error(a.Code, a.Message)
}

func (a answer) keys() *pb.RangeResponse {
	if len(a.Responses) > 0 {
		return a.Responses[0].Range.keys()
	}
	for _, event := range a.Result.Events {
		a.Kvs = append(a.Kvs, event.Kv)
	}
	message := &pb.RangeResponse{Count: a.Count, More: a.More}
	for _, kv := range a.Kvs {
		message.Kvs = append(message.Kvs, &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value, Version: kv.Version})
	}
	return message
}

func dialJSON(address string, path link) jsonClient {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return path.dial(ctx, address) }
	return jsonClient{address, &http.Transport{DialContext: dial}}
}

// post sends a request in the background, and returns a function that receives a message.
func (j jsonClient) post(ctx context.Context, path string, fields any) func() (answer, error) {
	url, body := "http://"+j.address+"/v3/"+path, bytes.NewReader(must(json.Marshal(fields)))
	var decoder *json.Decoder
	var err error
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		var response *http.Response
		response, err = j.transport.RoundTrip(must(http.NewRequestWithContext(ctx, "POST", url, body)))
		if err == nil {
			decoder = json.NewDecoder(response.Body)
		}
	}()
	return func() (answer, error) {
		<-begun
		var message answer
		if err == nil {
			err = decoder.Decode(&message)
		}
		if err != nil {
			return message, httpError(err)
		}
		return message, message.err()
	}
}

func httpError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return errors.New("HTTP/1.1: closed")
	}
	return fmt.Errorf("HTTP/1.1: %w", err)
}

func (j jsonClient) put(request *pb.PutRequest) error {
	_, err := j.post(forever, "kv/put", request)()
	return err
}

func (j jsonClient) list(ctx context.Context, q query) stream {
	path, fields := "kv/range", any(q.RangeRequest)
	if q.kind == "txn" {
		path, fields = "kv/txn", object{"success": []object{{"request_range": fields}}}
	}
	receive := j.post(ctx, path, fields)
	return once(func() (*pb.RangeResponse, error) {
		message, err := receive()
		return message.keys(), err
	})
}

// rangeStream lists, because the gateway has no such call.
func (j jsonClient) rangeStream(ctx context.Context, q query) stream {
	return j.list(ctx, q)
}

func (j jsonClient) watch(request *pb.WatchCreateRequest) stream {
	receive := j.post(forever, "watch", object{"create_request": request})
	return created(func() (*pb.RangeResponse, error) {
		message, err := receive()
		if message.Result.Canceled {
			err = watchCancelled(message.Result.CompactRevision, message.Result.CancelReason)
		}
		return message.keys(), err
	})
}

func (j jsonClient) renew(lease int64) (int64, error) {
	ctx, cancel := context.WithCancel(forever)
	defer cancel()
	message, err := j.post(ctx, "lease/keepalive", object{"ID": lease})()
	return message.Result.TTL, err
}
