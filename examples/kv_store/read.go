package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/raft/raft"
)

// Any node answers a read from its own store, once raft confirms that the store has every write that the
// read must see. A read writes nothing to the log.

// levels maps the values of ?consistency= to read levels.
var levels = map[string]raft.ReadLevel{
	"linearizable": raft.ReadConfirmed,    // never relies on a clock
	"lease":        raft.ReadLinearizable, // relies on clocks if the leader has -lease-reads
	"stale":        raft.ReadLocal,
}

// serveRead answers with the value of a key.
func (a *api) serveRead(w http.ResponseWriter, r *http.Request, key string) {
	options, err := readOptions(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	index, err := a.node.Read(ctx, options)
	if errors.Is(err, raft.ErrWitness) {
		a.redirectRead(w, r)
		return
	}
	if err != nil {
		retryLater(w, fmt.Errorf("reading again does no harm: %w", err)) // any failed read is safe to retry
		return
	}
	value, exists, at := a.store.read(key)
	index = max(index, at)   // the read also sees the commands applied since
	setIndexHeader(w, index) // even if it is 0
	if !exists {
		answer(w, http.StatusNotFound, body{Outcome: "applied", Index: index, Error: "the key is absent"})
		return
	}
	writeValue(w, http.StatusOK, index, value)
}

// readOptions returns what the parameters ask for.
func readOptions(r *http.Request) (o raft.ReadOptions, err error) {
	query, err := readQuery(r, "consistency", "min-index", "max-staleness")
	if err != nil {
		return o, err
	}
	level, known := levels[cmp.Or(query.Get("consistency"), "linearizable")]
	o.Level = level
	if !known {
		err = errors.New("parameter consistency: want linearizable, lease or stale")
	}
	if query.Has("min-index") {
		n, e := strconv.ParseUint(query.Get("min-index"), 10, 64)
		o.MinIndex, err = raft.Index(n), errors.Join(err, prefixError("parameter min-index", e))
	}
	if query.Has("max-staleness") {
		var e error
		if o.MaxStaleness, e = time.ParseDuration(query.Get("max-staleness")); e == nil && o.MaxStaleness < 0 {
			e = fmt.Errorf("%v is negative", o.MaxStaleness)
		}
		if e == nil && o.Level == raft.ReadLocal {
			e = errors.New("a stale read contacts no other node, so its staleness is unknown")
		}
		err = errors.Join(err, prefixError("parameter max-staleness", e))
	}
	return o, err
}
