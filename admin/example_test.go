package admin_test

import (
	"log"
	"net/http"
	"os"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// Of the application.
var (
	node *raft.Node
	host *raft.Host
)

func ExampleHostHandler() {
	http.Handle("/raft/", http.StripPrefix("/raft", admin.HostHandler(host, admin.Options{})))
	log.Fatal(http.ListenAndServe("127.0.0.1:8001", nil))
}

func ExampleHandler() {
	http.Handle("/raft/", http.StripPrefix("/raft", admin.Handler(node, admin.Options{})))
	log.Fatal(http.ListenAndServe("127.0.0.1:8001", nil))
}

func ExampleHandler_authentication() {
	token, err := os.ReadFile("admin.token")
	if err != nil {
		log.Fatal(err)
	}
	handler := admin.Handler(node, admin.Options{AllowChanges: true, Token: string(token)})
	log.Fatal(http.ListenAndServeTLS(":8443", "cert.pem", "key.pem", handler))
}
