// This file joins Kubernetes' package of the same name. See tests/suites/changes.py.
package testserver

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/embed"
)

// A member is a process of the etcd on the PATH, with the methods that the harness calls on an embedded one.
type member struct {
	command    *exec.Cmd
	clientURL  string
	ready      chan struct{}
	ended      chan struct{}
	failure    chan error
	isStopping atomic.Bool
}

// startMember starts a member with those settings that the harness or a test changes.
func startMember(config *embed.Config) (*member, error) {
	clientURL, peerURL := config.ListenClientUrls[0].String(), config.ListenPeerUrls[0].String()
	command := exec.Command("etcd",
		"--name="+config.Name,
		"--data-dir="+config.Dir,
		"--listen-client-urls="+clientURL,
		"--advertise-client-urls="+clientURL,
		"--listen-peer-urls="+peerURL,
		"--initial-advertise-peer-urls="+peerURL,
		"--initial-cluster="+config.InitialCluster,
		fmt.Sprint("--unsafe-no-fsync=", config.UnsafeNoFsync),
		fmt.Sprint("--quota-backend-bytes=", config.QuotaBackendBytes),
		fmt.Sprint("--watch-progress-notify-interval=", config.WatchProgressNotifyInterval),
	)
	log, err := command.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	m := &member{
		command:   command,
		clientURL: clientURL,
		ready:     make(chan struct{}),
		ended:     make(chan struct{}),
		failure:   make(chan error, 1),
	}
	go m.follow(log)
	return m, nil
}

// follow prints the member's log until the process ends. An end that nobody asked for is a failure.
func (m *member) follow(log io.Reader) {
	defer close(m.ended)
	defer close(m.failure)
	lines, isReady := bufio.NewReader(log), false
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		fmt.Print("member: ", line)
		if !isReady && strings.Contains(line, "ready to serve client requests") {
			isReady = true
			close(m.ready)
		}
	}
	if err := m.command.Wait(); !m.isStopping.Load() {
		m.failure <- fmt.Errorf("the member has ended by itself: %v", err)
	}
}

func (m *member) Stop() {
	m.isStopping.Store(true)
	m.command.Process.Kill()
	<-m.ended
}

func (m *member) Close()                       { m.Stop() }
func (m *member) ReadyNotify() <-chan struct{} { return m.ready }
func (m *member) Err() <-chan error            { return m.failure }
func (m *member) ClientURLs() []string         { return []string{m.clientURL} }
