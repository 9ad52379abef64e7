package admin_test

import (
	"crypto/subtle"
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
	password := os.Getenv("ADMIN_PASSWORD")
	handler := admin.Handler(node, admin.Options{AllowChanges: true, Hosts: []string{"db1.example.com"}})
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		_, given, _ := r.BasicAuth()
		if given == "" || subtle.ConstantTimeCompare([]byte(given), []byte(password)) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="raft"`)
			http.Error(w, "wrong password", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	})
	log.Fatal(http.ListenAndServeTLS(":8443", "cert.pem", "key.pem", nil))
}
