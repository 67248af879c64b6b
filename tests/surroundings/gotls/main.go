// Gotls makes one TLS handshake on loopback, and prints its key exchange and whether it took a second round trip.
//
//	gotls [-only GROUP] -dial ADDRESS
//	gotls [-only GROUP] -cert FILE -key FILE    first prints the address at which it listens
package main

import (
	"crypto/tls"
	"flag"
	"fmt"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	only := flag.Uint("only", 0, "the number of the only key exchange")
	dial := flag.String("dial", "", "the server's address")
	cert := flag.String("cert", "", "the certificate to serve")
	key := flag.String("key", "", "its key")
	flag.Parse()
	config := &tls.Config{InsecureSkipVerify: true}
	if *only != 0 {
		config.CurvePreferences = []tls.CurveID{tls.CurveID(*only)}
	}
	var connection *tls.Conn
	if *dial != "" {
		connection = must(tls.Dial("tcp", *dial, config))
	} else {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(*cert, *key))}
		listener := must(tls.Listen("tcp", "127.0.0.1:0", config))
		fmt.Println(listener.Addr())
		connection = must(listener.Accept()).(*tls.Conn)
		must(0, connection.Handshake())
	}
	state := connection.ConnectionState()
	fmt.Println(state.CurveID, state.HelloRetryRequest)
}
