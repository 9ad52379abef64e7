package main

import (
	"context"

	"github.com/raft/raft"
)

// bytesWritten measures what this library writes to its files for commands in sessions. The host that writes most counts.
func (t task) bytesWritten(ctx context.Context, s samples) error {
	return t.withLoadedHosts(ctx, func(hs *hosts) error {
		if err := hs.take(ctx, stepPeriod, stepSessions); err != nil {
			return err
		}
		if err := awaitEqual(ctx, hs.states); err != nil {
			return err
		}
		periods, err := hs.ask(ctx, stepPeriod)
		if err != nil {
			return err
		}
		var most uint64
		for _, a := range periods {
			most = max(most, a.Period.WrittenBytes)
		}
		s.add(writtenPerByte, float64(most)/float64(t.Row.StateBytes))
		return nil
	})
}

// writeInSessions proposes as many bytes as the state has, with a session for each caller.
func (m *moveProcess) writeInSessions(ctx context.Context) error {
	leader := m.replicas[0].(*ourNode)
	sessions := make([]*raft.Session, m.Row.Callers)
	err := inParallel(len(sessions), func(i int) (err error) {
		sessions[i], err = leader.OpenSession(ctx)
		return err
	})
	if err != nil {
		return err
	}
	return m.write(m.Row.StateBytes/m.Row.Bytes, len(sessions), func(ctx context.Context, caller int, command []byte) error {
		_, err := sessions[caller].Propose(ctx, command)
		return err
	})
}
