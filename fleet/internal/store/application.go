package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"
)

// Function is the application's Apply or Query.
type Function func(tx *Tx, data []byte) ([]byte, error)

// call runs a function of the application. A panic refuses the request like an error: Apply is deterministic, and its
// writes are discarded. The error is a failed read, after which nothing that the function has done may count.
func (s *Store) call(name string, f Function, tx *Tx, data []byte, limit int) (reply Reply, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.options.Logger.Error("refuse a request", zap.String("because", name+" has panicked"), zap.String("table", tx.table), zap.String("cause", fmt.Sprint(cause)), zap.Stack("stack"))
			reply = replyf(Refused, "%s panicked: %v", name, cause)
		}
		if !tx.fits("a reply", len(reply.Data), limit) {
			reply = replyf(TooLarge, "%s has made %s", name, tx.excess)
		}
		if len(reply.Text) > maxErrorBytes {
			reply.Text = strings.ToValidUTF8(reply.Text[:maxErrorBytes], "") + "..."
		}
		tx.reader, err = nil, cmp.Or(tx.failure, s.volume.err())
	}()
	response, refusal := f(tx, data)
	if refusal == nil {
		return Reply{Code: Done, Data: response}, nil
	}
	reply = Reply{Code: Refused, Text: refusal.Error(), Data: response}
	for _, sentinel := range s.options.Errors {
		if errors.Is(refusal, sentinel) {
			reply.Matches = append(reply.Matches, sentinel.Error())
		}
	}
	return reply, nil
}

// Query runs the application's function on the shard as it is now. Call it only inside raft.Node.View.
func (m *Machine) Query(ctx context.Context, table string, query []byte) (Reply, error) {
	if m.Header().IsClosed {
		return Reply{Code: Closed}, nil
	}
	lower, upper := groupRange(m.group)
	keys, err := m.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return Reply{}, err
	}
	defer keys.Close()
	tx := &Tx{ctx: ctx, reader: moment{keys}, group: m.group, table: table}
	reply := Reply{Code: Refused, Text: "Query has called runtime.Goexit"}
	var running sync.WaitGroup // which would end the caller's goroutine
	running.Go(func() { reply, err = m.store.call("Query", m.store.options.Query, tx, clone(query), maxAnswerBytes) })
	running.Wait()
	reply.Data = append([]byte(nil), reply.Data...) // as if it came from another host
	return reply, cmp.Or(err, tx.failure)
}

// run has the application execute a command, and adds its effects to the batch unless it fails.
func (a *applier) run(c *Command) (Reply, error) {
	tx := &Tx{ctx: context.Background(), reader: a.batch, group: a.group, table: c.Table}
	reply, err := a.store.call("Apply", a.store.options.Apply, tx, clone(c.Data), maxReplyBytes) // it may change or return its argument
	switch emits := len(tx.events) > 0; {
	case err != nil || reply.Code != Done:
		return reply, err
	case emits && c.Flags&MayEmit == 0:
		return replyf(Refused, "Apply has called Emit, and Config.Deliver is not set"), nil
	case emits && a.EventBytes >= a.limits.EventBytes:
		return replyf(Overloaded, "%d events of %d bytes wait for Deliver", a.Events, a.EventBytes), nil
	case c.Flags&LacksSpace != 0 && tx.adds():
		return replyf(NoSpace, "the volume of its leader is nearly full, so a command may only delete"), nil
	}
	for key, value := range tx.writes {
		if err := a.put(makeKey(a.group, kindData, []byte(key)), value); err != nil {
			return reply, err
		}
	}
	return reply, a.addEvents(tx.events)
}

func (tx *Tx) adds() bool {
	for _, value := range tx.writes {
		if value != nil {
			return true
		}
	}
	return len(tx.events) > 0
}
