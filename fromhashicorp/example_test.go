package fromhashicorp_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
	"github.com/raft/raft/fromhashicorp"
)

func ExampleAdapt() {
	ctx, fsm, transport := context.Background(), new(ledger), raft.NewMemoryNetwork().Transport("a")
	config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: raft.NewMemoryStorage()}

	config.ApplyErrors = []error{errRefused} // what callers look for with errors.Is
	node, err := raft.NewNode(config, fromhashicorp.Adapt(fsm, nil), transport)
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Start(ctx); err != nil {
		log.Fatal(err)
	}
	defer node.Stop(ctx)
	if _, err := node.WaitForLeader(ctx); err != nil {
		log.Fatal(err)
	}

	result, err := node.Propose(ctx, []byte("command"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Value.(*receipt).Count) // what future.Response() gave
	// Output: 1
}

func ExampleImport() {
	dirs := map[hashicorp.ServerID]string{"a": "old/a", "b": "old/b", "c": "old/c"}
	report, err := importCluster(context.Background(), new(ledger), dirs, "old.backup")
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("imported up to entry %d; members: %v; warnings: %q", report.Last.Index, report.Members, report.Warnings)
}

// importCluster writes a backup of stopped servers. Each directory has raft.db and snapshots.
func importCluster(ctx context.Context, fsm hashicorp.FSM, dirs map[hashicorp.ServerID]string, name string) (fromhashicorp.Report, error) {
	var sources []fromhashicorp.Source
	for id, dir := range dirs {
		source, err := fromhashicorp.OpenCopy(id, filepath.Join(dir, "raft.db"), dir)
		if err != nil {
			return fromhashicorp.Report{}, err
		}
		defer source.Close()
		sources = append(sources, source)
	}
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fromhashicorp.Report{}, err
	}
	report, err := fromhashicorp.Import(ctx, file, fsm, sources, fromhashicorp.Options{})
	return report, errors.Join(err, file.Sync(), file.Close())
}
