// gox509 tells what crypto/x509 and etcd's transport package make of a chain of certificates. It also presents the
// chain to others, however malformed it is. It answers each line of JSON on its input with one line.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync/atomic"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// A request with a port asks to connect there with the last chain. Any other brings a new chain to judge.
type request struct {
	Port             int
	Chain            [][]byte
	Key              []byte
	Host             string
	Cert, CertKey    string // the files of the listener's own certificate
	Roots, CRL       string
	AllowedCNs       []string
	AllowedHostnames []string
}

type verdict struct {
	Accepted bool   `json:"accepted"`
	User     string `json:"user"`
	Why      string `json:"why"`
}

var shown atomic.Pointer[tls.Certificate]

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	address := show()
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for input.More() {
		var r request
		must(0, input.Decode(&r))
		if r.Port != 0 {
			must(0, output.Encode(knock(fmt.Sprintf("127.0.0.1:%d", r.Port))))
			continue
		}
		shown.Store(&tls.Certificate{Certificate: r.Chain, PrivateKey: must(x509.ParsePKCS8PrivateKey(r.Key))})
		checksAddress := !needsLookup(r.Chain[0])
		must(0, output.Encode(map[string]any{
			"client port":    listen(r, false),
			"peer port":      listen(r, checksAddress),
			"etcdctl":        dial(r, address),
			"checks address": checksAddress,
			"shown at":       address,
		}))
	}
}

// needsLookup tells whether only a name server could say that the certificate belongs to 127.0.0.1.
func needsLookup(der []byte) bool {
	leaf, err := x509.ParseCertificate(der)
	return err == nil && len(leaf.DNSNames) > 0 && leaf.VerifyHostname("127.0.0.1") != nil
}

// show starts a server that presents the current chain and ends every gRPC call with NOT_FOUND.
func show() string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := http.Server{
		ErrorLog: log.New(io.Discard, "", 0),
		TLSConfig: &tls.Config{
			SessionTicketsDisabled: true,
			GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return shown.Load(), nil },
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			must(io.ReadAll(r.Body))
			w.Header().Set("content-type", "application/grpc")
			w.Header().Set("grpc-status", "5")
		}),
	}
	go func() { log.Fatal(server.ServeTLS(listener, "", "")) }()
	return listener.Addr().String()
}

// knock connects with the current chain, and tells whether a request is answered.
func knock(address string) bool {
	connection, err := tls.Dial("tcp", address, &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown.Load(), nil },
	})
	if err != nil {
		return false
	}
	defer connection.Close()
	fmt.Fprint(connection, "GET / HTTP/1.0\r\n\r\n")
	_, err = bufio.NewReader(connection).ReadByte()
	return err == nil
}

// listen knocks at a listener like those of a member.
func listen(r request, checksAddress bool) verdict {
	verdicts := make(chan verdict, 1)
	listener, err := transport.NewListener("127.0.0.1:0", "https", &transport.TLSInfo{
		CertFile:            r.Cert,
		KeyFile:             r.CertKey,
		TrustedCAFile:       r.Roots,
		CRLFile:             r.CRL,
		ClientCertAuth:      true,
		AllowedCNs:          r.AllowedCNs,
		AllowedHostnames:    r.AllowedHostnames,
		SkipClientSANVerify: !checksAddress,
		HandshakeFailure:    func(_ *tls.Conn, err error) { verdicts <- verdict{Why: err.Error()} },
	})
	if err != nil {
		return verdict{Why: err.Error()}
	}
	defer listener.Close()
	go func() {
		if connection, err := listener.Accept(); err == nil {
			defer connection.Close()
			leaf := connection.(*tls.Conn).ConnectionState().VerifiedChains[0][0]
			verdicts <- verdict{Accepted: true, User: leaf.Subject.CommonName}
		}
	}()
	knock(listener.Addr().String())
	return <-verdicts
}

// dial connects as etcdctl does.
func dial(r request, address string) verdict {
	config, err := transport.TLSInfo{TrustedCAFile: r.Roots, ServerName: r.Host}.ClientConfig()
	if err != nil {
		return verdict{Why: err.Error()}
	}
	connection, err := tls.Dial("tcp", address, config)
	if err != nil {
		return verdict{Why: err.Error()}
	}
	connection.Close()
	return verdict{Accepted: true}
}
