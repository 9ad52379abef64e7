package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raft/raft"
)

// run measures some rows in interleaved rounds, so that a change in the machine's speed concerns all peers alike.
type run struct {
	rows   []row
	rounds int
	dir    string // for scratch files
	ours   string // fields of this library's Config, in JSON
	out    io.Writer
	states preparedStates
}

// cell is one measurement: a row, for one peer.
type cell struct {
	Row  row
	Peer peerName
}

func (c cell) name() string { return fmt.Sprintf("%s/lib=%s", c.Row.name(), c.Peer) }

// cellsOfRound returns one row after another. A peer may suffer from its predecessor, so their order is random. Only
// the first round has that of the row, because benchstat orders its columns by first appearance.
func cellsOfRound(rows []row, round int) (cells []cell) {
	for _, r := range rows {
		order := slices.Clone(r.Peers)
		if round > 1 {
			rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		}
		for _, p := range order {
			cells = append(cells, cell{r, p})
		}
	}
	return cells
}

// check refuses bad settings before anything is measured, and warns if the scratch directory is not on a disk.
func (r *run) check() error {
	if r.rounds < 1 {
		return fmt.Errorf("-rounds is %d: want 1 or more", r.rounds)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(r.dir, &fs); err != nil {
		return fmt.Errorf("-dir %s: %w", r.dir, err)
	}
	if fs.Type == unix.TMPFS_MAGIC {
		fmt.Fprintf(os.Stderr, "%s is in memory, where syncs cost nothing: name a -dir on a disk\n", r.dir)
	}
	return configure(new(raft.Config), r.ours)
}

// measureAll prints each cell as it ends, and goes on after one has failed.
func (r *run) measureAll(ctx context.Context) error {
	defer r.states.remove()
	r.printConfiguration()
	failed := 0
	for round := 1; round <= r.rounds; round++ {
		fmt.Fprintf(r.out, "\n# round %d of %d\n", round, r.rounds)
		for _, c := range cellsOfRound(r.rows, round) {
			s, err := r.measure(ctx, c)
			switch {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case err != nil:
				failed++
				// Indented, so that no line of the error is read as configuration.
				fmt.Fprintf(r.out, "--- FAIL: %s\n\t%s\n", c.name(), strings.ReplaceAll(err.Error(), "\n", "\n\t"))
			default:
				s.print(r.out, c.name())
			}
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of the cells failed", failed)
	}
	return nil
}

// printConfiguration also prints defaults, because a value holds until it is replaced, also in a run that is appended.
func (r *run) printConfiguration() {
	revision, _ := exec.Command("git", "describe", "--always", "--dirty").Output() // empty outside a clone
	for _, line := range [][2]any{
		{"goos", runtime.GOOS},
		{"goarch", runtime.GOARCH},
		{"cpus", runtime.NumCPU()},
		{"go", runtime.Version()},
		{"revision", cmp.Or(strings.TrimSpace(string(revision)), "unknown")},
		{"date", time.Now().UTC().Format(time.DateOnly)},
		{"gogc", cmp.Or(os.Getenv("GOGC"), "100")},
		{"ours", strings.Join(strings.Fields(r.ours), " ")},
	} {
		fmt.Fprintf(r.out, "%s: %v\n", line[0], line[1])
	}
}

// cellLimit is how long a cell may take. A move of the largest state at the default SnapshotRate needs a third of it.
const cellLimit = 10 * time.Minute

// measure measures a cell, in its own process and directory.
func (r *run) measure(ctx context.Context, c cell) (s samples, err error) {
	t := task{cell: c, Ours: r.ours}
	if c.Row.StateBytes > 0 {
		if t.Prepared, err = r.states.of(ctx, r.dir, c.Row.StateBytes); err != nil {
			return nil, err
		}
	}
	if t, err = t.in(r.dir); err != nil {
		return nil, err
	}
	defer func() { cleanUp(ctx, t.Dir, s) }()
	limited, cancel := context.WithTimeout(ctx, cellLimit)
	defer cancel()
	return t.run(limited)
}
