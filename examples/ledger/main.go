// Ledger keeps accounts that cannot be overdrawn, on a fleet of hosts.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
	"uuid"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet"
)

// apply executes a command such as `"alice" -30 ID`, and returns the new balance.
func apply(tx fleet.Tx, command []byte) ([]byte, error) {
	account, amount := []byte{}, int64(0)
	_, errCommand := fmt.Sscanf(string(command), "%q %d", &account, &amount)
	stored, errRead := query(tx, account)
	balance, errStored := strconv.ParseInt(string(stored), 10, 64)
	if err := errors.Join(errCommand, errRead, errStored); err != nil {
		return nil, err
	} else if balance += amount; balance < 0 { // an overflow is negative too
		return nil, errors.New("the balance would be negative, or too large")
	}
	tx.Set(account, fmt.Append(nil, balance))
	tx.Emit(fmt.Appendf(nil, "%s %d", command, balance))
	return query(tx, account)
}

func query(r fleet.Reader, account []byte) ([]byte, error) {
	balance, err := r.Get(account)
	return []byte(cmp.Or(string(balance), "0")), err
}

func call(f *fleet.Fleet, r *http.Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	account := []byte(r.PathValue("name"))
	if r.Method == http.MethodGet {
		return f.Query(ctx, fleet.Request{Table: "accounts", Key: account, Data: account}, raft.ReadOptions{})
	}
	id, errID := uuid.Parse(r.Header.Get("Idempotency-Key"))
	amount, err := strconv.ParseInt(r.URL.Query().Get("add"), 10, 64)
	if r.Method != http.MethodPost || errID != nil || id == uuid.Nil() || err != nil {
		return nil, fmt.Errorf("%w: want GET, or POST with ?add=AMOUNT and an Idempotency-Key", fleet.ErrInvalid)
	}
	return f.Execute(ctx, fleet.Request{Table: "accounts", Key: account, ID: id, Data: fmt.Appendf(nil, "%q %d %s", account, amount, id)})
}

func run(ctx context.Context, args []string, buttons ...admin.Action) error {
	flags := flag.NewFlagSet("ledger", flag.ExitOnError)
	id, address := flags.String("id", "", "this host's name"), flags.String("raft", "", "its host:port for the other hosts")
	peers, keyFile := flags.String("peers", "{}", "the first hosts, as JSON"), flags.String("key-file", "raft.key", "from raftctl keygen")
	port, deadAfter := flags.String("port", "8001", "for HTTP"), flags.Duration("dead-after", 5*time.Minute, "until a silent host is replaced")
	flags.Parse(args)
	host := raft.Config{ID: raft.NodeID(*id), Address: *address, Cluster: "ledger"} // data in <id>.raft
	key, errKey := os.ReadFile(*keyFile)
	journal, errJournal := os.OpenFile(*id+".journal", os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o600)
	if err := errors.Join(json.Unmarshal([]byte(*peers), &host.Peers), errKey, errJournal); err != nil {
		return err
	}
	defer journal.Close()
	deliver := func(_ context.Context, events []fleet.Event) error {
		var lines []byte
		for _, e := range events { // a line that a crash cuts short lacks its semicolon
			lines = fmt.Appendf(lines, "\n%d %d %s;", e.Shard, e.Sequence, e.Data)
		}
		_, err := journal.Write(lines) // synced, by O_SYNC
		return err
	}
	transport := raft.NewTCPTransport(host.Peers, 500*time.Millisecond, raft.WithKey(bytes.TrimSpace(key)))
	f, err := fleet.Start(ctx, fleet.Config{Host: host, Apply: apply, Query: query, Deliver: deliver, DeadAfter: *deadAfter}, transport)
	if err != nil {
		return err
	}
	go f.CreateTable(ctx, "accounts", 64) // a restart must not wait for the catalog
	mux, options := http.NewServeMux(), admin.Options{AllowChanges: true, AllowDelete: true, AllowRestore: true, Actions: buttons}
	mux.Handle("127.0.0.1/raft/", http.StripPrefix("/raft", f.Handler(options)))
	mux.HandleFunc("127.0.0.1/accounts/{name}", func(w http.ResponseWriter, r *http.Request) {
		switch balance, err := call(f, r); {
		case err == nil:
			fmt.Fprintf(w, "%s\n", balance)
		case errors.As(err, new(*raft.ApplyError)):
			http.Error(w, err.Error(), http.StatusConflict)
		case errors.Is(err, fleet.ErrInvalid), errors.Is(err, raft.ErrTooLarge):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case errors.Is(err, raft.ErrOutcomeUnknown):
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		default:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: "127.0.0.1:" + *port, Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	context.AfterFunc(ctx, func() { f.Stop(context.Background()) }) // hands over all leadership first
	go func() { <-f.Done(); server.Close() }()                      // also if the disk has failed
	if err = server.ListenAndServe(); errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	return errors.Join(err, f.Stop(context.Background()))
}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := run(ctx, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
