module github.com/raft/raft/internal/test/boltmachine

go 1.27.0

require (
	github.com/raft/raft v0.0.0
	go.etcd.io/bbolt v1.5.1
)

require (
	github.com/vmihailenco/msgpack/v5 v5.4.1 // indirect
	github.com/vmihailenco/tagparser/v2 v2.0.0 // indirect
	go.uber.org/multierr v1.11.0 // indirect
	go.uber.org/zap v1.28.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace github.com/raft/raft => ../../..
