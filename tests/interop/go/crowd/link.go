package main

import (
	"context"
	"io"
	"net"
	"time"
)

// A link is the network between a client and a member. The zero value adds nothing to the socket.
type link struct {
	delay      time.Duration // each way
	rate       int           // bytes a second, each way
	stallAfter int64         // the bytes of the client after which none arrive
}

func (l link) dial(ctx context.Context, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	// Otherwise the kernel reads megabytes for a client that does not.
	if err := socket.(*net.TCPConn).SetReadBuffer(128 * kib); err != nil {
		return nil, err
	}
	if l == (link{}) {
		return socket, nil
	}
	near, far := net.Pipe()
	go l.carry(far, socket)
	if l.stallAfter > 0 {
		go io.CopyN(socket, far, l.stallAfter)
	} else {
		go l.carry(socket, far)
	}
	return near, nil
}

type packet struct {
	data []byte
	due  time.Time
}

func (l link) carry(to, from net.Conn) {
	defer to.Close()
	packets := make(chan packet, 256)
	go l.take(from, packets)
	for each := range packets {
		time.Sleep(time.Until(each.due))
		if _, err := to.Write(each.data); err != nil {
			return
		}
	}
}

func (l link) take(from net.Conn, packets chan<- packet) {
	defer close(packets)
	buffer := make([]byte, 32*kib)
	for {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		if l.rate > 0 {
			time.Sleep(time.Duration(size) * time.Second / time.Duration(l.rate))
		}
		packets <- packet{append([]byte(nil), buffer[:size]...), time.Now().Add(l.delay)}
	}
}
