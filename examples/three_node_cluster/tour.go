package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft"
)

// guide operates a cluster and explains each step.
type guide struct {
	*cluster
	out          io.Writer
	pause        time.Duration // before each step but the first
	acknowledged []string      // commands that are certainly applied
}

// step pauses and then announces the next step, unless ctx ends first.
func (s *guide) step(ctx context.Context, format string, args ...any) {
	select {
	case <-ctx.Done():
	case <-time.After(s.pause):
		s.explain(format, args...)
	}
}

// explain prints a paragraph, set apart from the log lines. A single Write keeps it in one piece.
func (s *guide) explain(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	io.WriteString(s.out, "\n>>> "+strings.ReplaceAll(text, "\n", "\n>>> ")+"\n\n")
}

func (s *guide) startNodes() error {
	s.explain(`Three nodes start, on %s.
Each keeps its term, its vote and its log in a directory below
%s. Nobody leads yet: the first whose election
timeout runs out asks for pre-votes ("could I win?"), then for votes. With two votes
of three, its own included, it leads.`, strings.Join(s.listAddresses(), ", "), s.dir)
	for _, id := range s.ids {
		if err := s.start(id); err != nil {
			return err
		}
	}
	return nil
}

// tour elects a leader, crashes it, and brings it back from a snapshot.
func (s *guide) tour(ctx context.Context) error {
	leader, err := s.awaitLeader(ctx, s.ids[0], "")
	if err != nil {
		return err
	}

	s.step(ctx, `%s leads. Commands go to the leader, which sends them to the others. Each is
committed once it is on the disks of two nodes, and then applied by all three.`, leader)
	if err := s.deposit(ctx, 1, 3); err != nil {
		return err
	}

	s.step(ctx, `Now the leader, %s, stops, without a word to the others. Two nodes of three are
still a majority: they elect another leader as soon as they find its port closed, or
else after an election timeout.`, leader)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.crash(leader); err != nil {
		return err
	}
	next, err := s.awaitLeader(ctx, s.other(leader), leader)
	if err != nil {
		return err
	}

	s.step(ctx, "%s leads now, in a later term, and the cluster serves as before.", next)
	if err := s.deposit(ctx, 4, 6); err != nil {
		return err
	}

	s.step(ctx, `%s has been away for longer than an election timeout, so nothing is kept for it.
The two others take snapshots of their state machines, and forget the log before.`, leader)
	if err := s.compact(ctx, leader); err != nil {
		return err
	}

	s.step(ctx, `%s comes back with its data directory: it knows its term, its vote and its log.
What it missed is in nobody's log any more. So it is sent the leader's snapshot: that
replaces its own log, and its state machine restores it.`, leader)
	if err := s.start(leader); err != nil {
		return err
	}
	total, err := s.awaitEqual(ctx, s.acknowledged)
	if err != nil {
		return err
	}
	s.step(ctx, "All three nodes have applied the same %d commands.", total)
	return nil
}

// deposit replicates the commands first to last, and shows how each ended.
func (s *guide) deposit(ctx context.Context, first, last int) error {
	for i := first; i <= last; i++ {
		command := fmt.Sprintf("deposit %d0 coins", i)
		result, err := s.propose(ctx, command)
		switch {
		case err == nil:
			s.acknowledged = append(s.acknowledged, command)
			s.log.Info("committed", resultFields(command, result)...)
		case errors.Is(err, raft.ErrOutcomeUnknown) && ctx.Err() == nil:
			// The command is in a log, and may or may not be applied. A retry could deposit twice, so the application must decide.
			s.log.Warn("may be committed or not", zap.String("command", command), zap.Error(err))
		default:
			return err
		}
	}
	return nil
}

// keepDepositing replicates a command every second until ctx ends.
func (s *guide) keepDepositing(ctx context.Context) error {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for i := 7; ; i++ {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := s.deposit(ctx, i, i); err != nil && ctx.Err() == nil {
			s.log.Warn("not accepted", zap.Error(err)) // the next command may be accepted
		}
	}
}
