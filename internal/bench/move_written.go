package main

import (
	"context"

	"github.com/raft/raft"
)

// bytesWritten measures what this library writes to its files for commands in sessions. The host that writes most counts.
func (t task) bytesWritten(ctx context.Context, s samples) error {
	return t.withLoadedHosts(ctx, s, func(hs *hosts) error {
		if err := hs.take(ctx, stepPeriod); err != nil {
			return err
		}
		wrote, err := hs.ask(ctx, stepSessions)
		if err != nil {
			return err
		}
		if _, err := t.awaitEqual(ctx, hs); err != nil {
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
		s[compactions] = wrote[sender].Samples[compactions]
		return nil
	})
}

// writeInSessions proposes as many bytes as the state has, with a session for each caller. It counts the compactions of the log.
func (m *moveProcess) writeInSessions(ctx context.Context) (s samples, err error) {
	leader := m.replicas[0].(*ourNode)
	sessions := make([]*raft.Session, m.Row.Callers)
	err = inParallel(len(sessions), func(i int) (err error) {
		sessions[i], err = leader.OpenSession(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	firstIndexes := map[raft.Index]bool{}
	stop := watch(func() { firstIndexes[leader.Status().FirstIndex] = true })
	err = m.write(m.Row.StateBytes/m.Row.Bytes, len(sessions), func(ctx context.Context, caller int, command []byte) error {
		_, err := sessions[caller].Propose(ctx, command)
		return err
	})
	stop()
	return samples{compactions: {float64(len(firstIndexes) - 1)}}, err
}
